// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Words

/// Feeds arbitrary bytes to what reads connections of other nodes, and to the machines of gossip and the metadata log.
enum InternodeFuzz {
    /// The first byte says whether the rest is a message, or what comes over a connection.
    static func run(_ input: ByteView) {
        guard input.count > 1 else { return }
        let rest = input.dropFirst(1)
        guard input[0] & 1 == 1 else { return read(rest) }
        var decoder = InternodeDecoder(payloadMax: 1 << 20)
        decoder.append(rest)
        while let frame = try? decoder.next() {
            switch frame.kind {
            case .message, .compressed: read(frame.payload)
            case .welcome: _ = try? InternodeWelcome(decoding: frame.payload)
            case .challenge: _ = try? InternodeChallenge(decoding: frame.payload)
            case .proof, .password: _ = try? InternodeProof(decoding: frame.payload)
            case .hello, .refusal: _ = try? InternodeHello(decoding: frame.payload)
            }
        }
    }

    private static func read(_ view: ByteView) {
        guard let message = try? InternodeMessage(decoding: view) else { return }
        let body = message.body
        switch message.kind {
        case .gossip: body.withView { gossip($0) }
        case .metadata: body.withView { metadata($0) }
        case .forward: read(body, as: ForwardedRequest.self)
        case .write: read(body, as: WriteRequest.self)
        case .read where body.first == FoldListRequest.flag: read(body, as: FoldListRequest.self)
        case .read where body.first == ReadListRequest.flag: read(body, as: ReadListRequest.self)
        case .read where body.first == DigestRequest.flag: read(body, as: DigestRequest.self)
        case .read:
            read(body, as: ReadRequest.self)
            let isRow = body.withView { RowRequest(decoding: $0) != nil }
            invariant(!isRow || (try? ReadRequest(decoding: body)) != nil, "a request for a row that is none for a read")
        case .readAnswer:
            read(body, as: ReadAnswer.self)
            read(body, as: FoldListAnswer.self)
            read(body, as: ReadListAnswer.self)
            read(body, as: DigestAnswer.self)
        case .orderedRead: read(body, as: OrderedReadRequest.self)
        case .orderedReadAnswer: read(body, as: OrderedReadAnswer.self)
        case .words: read(body, as: WordRequest.self)
        case .wordsAnswer: read(body, as: WordAnswer.self)
        case .nearest: read(body, as: NearestRequest.self)
        case .nearestAnswer: read(body, as: NearestAnswer.self)
        case .survey: read(body, as: PaxosSurvey.self)
        case .surveyAnswer: read(body, as: PaxosSurveyAnswer.self)
        case .clock: read(body, as: ClockMessage.self)
        case .clockAnswer: read(body, as: ClockAnswer.self)
        case .intent: read(body, as: IntentMessage.self)
        case .intentAnswer: read(body, as: IntentAnswer.self)
        case .failure: read(body, as: RequestFailure.self)
        case .paxos: read(body, as: PaxosMessage.self)
        case .paxosBatch: read(body, as: PaxosBatch.self)
        case .paxosAnswer: read(body, as: PaxosAnswer.self)
        case .record:
            read(body, as: RecordMessage.self)
            if case .vote(let vote)? = try? RecordMessage(decoding: body) { vote.tests.withView { readTests($0) } }
        case .recordAnswer: read(body, as: RecordAnswer.self)
        case .counter: read(body, as: IncrementRequest.self)
        case .counterAnswer: read(body, as: ReplicaOutcome.self)
        case .repair: read(body, as: RepairMessage.self)
        case .repairAnswer:
            read(body, as: RepairAnswer.self)
            read(body, as: RepairTurnAnswer.self)
        case .stream: read(body, as: StreamRequest.self)
        case .streamAnswer:
            read(body, as: StreamOffer.self)
            read(body, as: UnitList.self)
        case .fragment, .fragmentAnswer: read(body, as: Fragment.self)
        case .lease: read(body, as: LeaseMessage.self)
        case .schemaTurn: read(body, as: SchemaTurnMessage.self)
        case .founding: read(body, as: FoundingMessage.self)
        case .transfer: read(body, as: TransferMessage.self)
        case .proofs: body.withView { RecordFuzz.read($0, RepairSchedule.init(from:)) { $0.encode(to: &$1) } }
        // Foundation decodes these.
        case .report, .reportAnswer: break
        // These are BSON, which has a fuzz target of its own.
        case .reservation, .reservationAnswer: break
        // These have no body, or two ids.
        case .writeAnswer, .adopted: break
        }
    }

    private static func read<Body: MessageBody>(_ bytes: [UInt8], as type: Body.Type) {
        guard let body = try? Body(decoding: bytes) else { return }
        let written = body.bytes
        let again = try? Body(decoding: written)
        invariant(again?.bytes == written, "a \(type) is read as another one than was written")
    }

    /// A vote carries its tests as plain bytes, which only the replica reads.
    private static func readTests(_ view: ByteView) {
        var tests: RecordTests = RecordTests(view)
        do throws(MalformedBytes) {
            while try tests.nextPart() != nil {
                while let row = try tests.nextRow() { invariant(Key.isPartition(Key.partition(of: row.key)), "a key is no row's") }
            }
        } catch {}
    }

    // MARK: Machines

    /// What a node answers to a message of gossip can be read by others.
    private static func gossip(_ view: ByteView) {
        guard let message = try? GossipMessage(decoding: view) else { return }
        var gossiper = Gossiper(
            id: ClusterSeeds.id,
            address: ClusterSeeds.address,
            generation: 5,
            seeds: [],
            configuration: Gossiper.Configuration(cluster: message.cluster)
        )
        var generator = SplitMix64(seed: 1)
        for now in [1, 3_000_000_000, 60_000_000_000] as [UInt64] {
            let answers = gossiper.receive(message, from: ClusterSeeds.peerAddress, now: now, using: &generator)
            let round = gossiper.tick(now, using: &generator)
            for envelope in answers.messages + round.messages {
                var writer = ByteWriter()
                envelope.message.encode(to: &writer)
                let again = try? GossipMessage(decoding: writer.view)
                invariant(again == envelope.message, "a message of gossip is read as another one than was written")
            }
        }
    }

    /// A node that is the only voter takes a message of the metadata log, and goes by what comes of it.
    private static func metadata(_ view: ByteView) {
        var reader = ByteReader(view)
        guard let sender = try? reader.readView(16), let uuid = UUID(sender) else { return }
        let start = reader.offset
        guard let message = try? MetadataMessage(from: &reader) else { return }
        RecordFuzz.read(view.dropFirst(start), MetadataMessage.init(from:)) { $0.encode(to: &$1) }
        var recovery = MetadataRecovery()
        if let identity = message.identity, let founded = try? ClusterSeeds.founded(identity) {
            try? recovery.replay(.snapshot(founded))
        }
        var group = MetadataGroup(id: ClusterSeeds.id, recovery: recovery, seed: 1)
        var actions = group.receive(message, from: NodeID(uuid), now: 1)
        while let action = actions.popLast() {
            switch action {
            case .persist(let token, _): actions += group.persisted(token, now: 2)
            case .applied(_, let metadata), .installed(let metadata): place(metadata)
            case .send, .decided, .failed, .stopped: break
            }
        }
        _ = group.tick(now: 10_000_000)
    }

    /// Works out who has the rows of each keyspace.
    private static func place(_ metadata: ClusterMetadata) {
        for keyspace in metadata.schema.keyspaces.values {
            guard let strategy = ReplicationStrategy(options: keyspace.replication) else { continue }
            let map = ReplicaMap(strategy, nodes: metadata.nodes, local: ClusterSeeds.id)
            _ = map.replicas(of: Token(7))
        }
    }
}
