// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Storage
internal import Words

@testable internal import Cluster

extension InternodeFuzz {
    /// Messages of all kinds, each by itself and all over one connection.
    static func seeds() -> [[UInt8]] {
        let messages = [requests, answers, recordMessages, gossipMessages, metadataMessages].joined().map(\.bytes)
        let connection = ClusterSeeds.bytes { writer in
            let shard = InternodeHello.Shard(index: 1, count: 4)
            let hello = InternodeHello(cluster: "c", address: ClusterSeeds.peerAddress, shard: shard)
            hello.bytes.withView { InternodeFrame.append(.hello, $0, to: &writer) }
            let challenge = InternodeChallenge(listener: ClusterSeeds.peerAddress) { 7 }
            challenge.bytes.withView { InternodeFrame.append(.challenge, $0, to: &writer) }
            let proof = InternodeProof(publicKey: [1], signature: [2], user: "u")
            proof.bytes.withView { InternodeFrame.append(.proof, $0, to: &writer) }
            InternodeWelcome(payloadMax: 1 << 20).bytes.withView { InternodeFrame.append(.welcome, $0, to: &writer) }
            for message in messages { message.withView { InternodeFrame.append(message: $0, to: &writer) } }
        }
        var inputs = messages.map { [0] + $0 }
        inputs.append([1] + connection)
        return inputs
    }

    private static func message(_ kind: MessageKind, _ body: some MessageBody) -> InternodeMessage {
        message(kind, bytes: body.bytes)
    }

    private static func message(_ kind: MessageKind, bytes: [UInt8]) -> InternodeMessage {
        InternodeMessage(kind, request: 1, epoch: 2, body: bytes)
    }

    private static let mutation = MutationFuzz.seeds().last ?? []
    private static let ballot = Ballot(micros: 1_700_000_000_000_000, tag: 5)
    private static let vote = PaxosVote(ballot: ballot, value: PaxosValue(origin: ballot, bytes: mutation))

    // MARK: Requests and answers

    private static var requests: [InternodeMessage] {
        let table = ClusterSeeds.table
        let range = TokenRange(Token(-9), Token(9))
        var read = ReadRequest(
            storageID: table.storageID,
            bounds: KeyBounds(range),
            wantsStatic: true,
            rowsMax: 10,
            now: 1_700_000_000,
            timeout: 5_000_000
        )
        read.conditions = [RowCondition(table.indexes[0], terms: [[1, 2]], ranges: [KeyBounds(lower: [1], upper: [2])])]
        read.parts = [KeyBounds(range)]
        read.omittedColumns = ColumnSet(of: table, except: [])
        read.timestampsFrom = 7
        // One row: it is answered from where the request stands.
        let partition = [UInt8](0..<12) + [0]
        let key = partition + [Key.clustered, 0, 0, 0, 7, Key.endRow]
        let row = ReadRequest(
            storageID: table.storageID,
            bounds: KeyBounds(lower: key, upper: key + [0]),
            rowsMax: 1,
            now: 1_700_000_000,
            timeout: 5_000_000
        )
        let steps: [PaxosRequest] = [.prepare(ballot, isRead: false), .propose(vote), .commit(vote)]
        let paxos = steps.map { step in
            PaxosMessage(
                timeout: 5_000_000,
                storageID: table.storageID,
                partition: partition,
                reads: [read],
                request: step
            )
        }
        let repair = RepairMessage(
            .begin,
            repair: 5,
            timeout: 5_000_000,
            table: table,
            range: range,
            begun: 9_000_000,
            settled: 5_000_000
        )
        let streams: [StreamRequest] = [
            .flush(table: table.storageID, timeout: 5_000_000), .end(session: 1),
            .read(session: 1, file: 0, offset: 5, count: 9, timeout: 5_000_000),
            .plan(table: table.storageID, ranges: [range], timeout: 5_000_000),
            .open(table: table.storageID, ranges: [range], timeout: 5_000_000, rewritesAll: true),
            .load(UnitLoad(id: 1, source: NodeID(table.id), table: table.storageID, ranges: [range]), timeout: 5_000_000),
            .openStaged(id: 1, ranges: [range]),
        ]
        let leaf = DigestRequest.Leaf(storageID: table.storageID, bounds: KeyBounds(range), proof: 3, size: 9, digest: .init(high: 1, low: 2))
        let write = InternodeMessage(.write, epoch: 0, body: WriteRequest(timeout: 5_000_000, mutation: mutation).bytes)
        let question: ClockMessage.MissedQuestion = ClockMessage.MissedQuestion(asker: NodeID(table.id), after: 7)
        let single = [
            message(.forward, ForwardedRequest(coordinator: NodeID(table.id), targets: [NodeID(table.id)], message: write)),
            message(.write, WriteRequest(timeout: 5_000_000, mutation: mutation)), message(.read, read), message(.read, row),
            message(.counter, IncrementRequest(timeout: 5_000_000, level: .quorum, mutation: mutation)),
            message(.survey, PaxosSurvey(timeout: 5_000_000, storageIDs: [table.storageID], start: key)),
            message(.survey, PaxosSurvey(timeout: 5_000_000, storageIDs: [table.storageID], wantsUnconfirmed: true)),
            message(.clock, ClockMessage.closePresent(atLeast: 9, keyspace: table.keyspace)),
            message(.clock, ClockMessage.closePresent(atLeast: 9, keyspace: table.keyspace, missed: question)),
            message(.clock, ClockMessage.keepMissed(question, keyspace: table.keyspace)),
            message(.clockAnswer, ClockAnswer(clock: 9, oldestStart: 8, epoch: 0, missed: [table.id])),
            message(.clock, ClockMessage.releaseScans([1, 2])),
            message(.clock, ClockMessage.raise(to: 9)),
            message(.clock, ClockMessage.awaitWrites(storageID: table.storageID, partition: partition)),
            message(.lease, LeaseMessage(.diskFull)),
            message(.clock, ClockMessage.findEndedScans([1, 2])),
            message(.clock, ClockMessage.holdWrites(table.keyspace)),
            message(.surveyAnswer, PaxosSurveyAnswer(findings: [.init(TablePartition(table.storageID, partition), isOpen: true)])),
            message(.intent, IntentMessage.announce(sender: NodeID(table.id), time: 9, [(IntentOwner(session: 1, number: 2), [3, 4])])),
            message(.intent, IntentMessage.wait(IntentOwner(session: 1, number: 2), milliseconds: 100)),
            message(.intent, IntentMessage.writers(collection: 1)),
            message(.read, DigestRequest(timeout: 5_000_000, now: 9, leaves: [leaf])),
            message(.fragment, Fragment(message: 1, size: 9, offset: 2, content: [1, 2])),
            message(.repair, repair), message(.transfer, TransferMessage.fetch(movement: 7)),
            message(.orderedRead, OrderedReadRequest(storageID: table.storageID, index: 1, ranges: read.parts, tokens: [range])),
            message(.nearest, NearestRequest(storageID: table.storageID, index: 1, vector: [63, 128, 0, 0], limit: 3, now: 0)),
            message(.words, WordRequest(.rank(wordQuery, limit: 3, after: nil), storageID: table.storageID, index: 1)),
            message(.words, WordRequest(.count([[1, 2]]), storageID: table.storageID, index: 1)),
            message(.words, WordRequest(.tally(wordTally), storageID: table.storageID, index: 1)),
            message(.words, WordRequest(.sort(wordSort), storageID: table.storageID, index: 1)),
        ]
        return single + paxos.map { message(.paxos, $0) } + streams.map { message(.stream, $0) }
    }

    private static var wordTally: WordTally {
        WordTally(wordQuery, facets: [WordTally.Facet(WordColumn(field: [4]), boundaries: [[0, 5], [0, 9]])], enough: 9)
    }

    private static var wordSort: WordSort {
        WordSort(wordQuery, by: WordColumn(field: [4]), isDescending: true, isReversed: false, from: [0, 5])
    }

    private static var wordQuery: WordQuery {
        var query = WordQuery()
        query.add(.term([1, 0, 97]), scoredIn: [1])
        query.add(phrase: [([1, 0, 98], 0), ([1, 0, 99], 1)], slop: 1, in: [1], of: .second)
        query.combine(2, matching: 1)
        return query
    }

    private static var answers: [InternodeMessage] {
        let data = ReadAnswer.Data(horizon: [UInt8](0..<9), rowCount: 2, mutation: mutation, work: 5)
        // Long enough to be compressed.
        let failure = RequestFailure(.diskFull, String(repeating: "the disk is full; ", count: 100))
        let failures = [ReplicaFailure(ClusterSeeds.peer, failure)]
        let outcome = ReplicaOutcome.failure(received: 1, required: 2, failures: failures, hasData: true)
        let promise = PaxosPromise(accepted: vote, committed: vote, promisedWrite: ballot, read: [1, 2, 3])
        let ranges = [TokenRange(.min, Token(-9)), TokenRange(Token(9), .max)]
        var repair = RepairAnswer()
        repair.size = 5
        repair.unchanged = ranges.map { RepairedRange($0, by: 3) }
        repair.marks = RepairAnswer.Marks(proof: 3, fullAt: 9)
        var digests = DigestAnswer()
        digests.verdicts = [.equal, .differs([TokenDigest(Token(9), hash: 1)]), .unknown]
        let file = StreamOffer.File(number: 3, size: 9, isDamaged: true, ranges: ranges)
        let offer = StreamOffer(session: 1, files: [file])
        let fetched = TransferMessage.fetched(movement: 7, isDone: true, TransferProgress())
        let steps: [PaxosAnswer] = [
            .promised(ballot, promise), .rejected(ballot, by: ballot), .declined(ballot, by: ballot),
            .accepted(ballot), .committed(ballot),
        ]
        let others = [
            message(.writeAnswer, bytes: []), message(.failure, failure), message(.counterAnswer, outcome),
            message(.readAnswer, ReadAnswer(digest: ReadAnswer.Digest(high: 1, low: 2), data: data)),
            message(.readAnswer, ReadAnswer(digest: ReadAnswer.Digest(high: 1, low: 2), data: data, usage: ReadUsage())),
            message(.readAnswer, digests), message(.streamAnswer, UnitList([TransferUnit(ranges: ranges, size: 9)])),
            message(.fragmentAnswer, Fragment(message: 1, size: 9, offset: 2)),
            message(.repairAnswer, repair), message(.streamAnswer, offer), message(.transfer, fetched),
            message(.orderedReadAnswer, OrderedReadAnswer(.page)),
            message(.wordsAnswer, WordAnswer()), message(.nearestAnswer, NearestAnswer(hits: [])),
            message(.proofs, bytes: ClusterSeeds.bytes { ClusterSeeds.repairs.encode(to: &$0) }),
            message(.lease, bytes: LeaseMessage(.request, time: 1).bytes),
            message(.schemaTurn, SchemaTurnMessage(SchemaTurns.Claim(ticket: 1))),
            message(.founding, bytes: FoundingMessage.isNew(round: 1, seedDigest: 2).bytes),
            message(.adopted, bytes: ClusterSeeds.peer.uuid.bytes + ClusterSeeds.identity.bytes),
        ]
        return others + steps.map { message(.paxosAnswer, $0) }
    }

    // MARK: Records

    private static var recordMessages: [InternodeMessage] {
        let (id, peer): (NodeID, NodeID) = (ClusterSeeds.id, ClusterSeeds.peer)
        let table: UUID = ClusterSeeds.table.storageID
        let partition: [UInt8] = [1, 2, 3, 4, 5, 6, 7, 8, 9, 0]
        let key: [UInt8] = partition + [Key.clustered, Key.endRow]
        let header: RecordHeader = RecordHeader(
            unique: ClusterSeeds.identity,
            home: partition,
            coordinator: peer,
            time: 9,
            age: 7,
            isTransaction: true,
            deciders: [[id, peer]],
            voters: [id, peer],
            tables: [table]
        )
        var tests: ByteWriter = ByteWriter()
        RecordTests.beginPart(fence: 1, to: &tests)
        for version in [RowVersion.absent, RowVersion(latest: 5, base: 3)] {
            key.withView { RecordTests.append((table, $0, version), to: &tests) }
        }
        RecordTests.endPart(to: &tests)
        let decision: RecordDecision = .commit(shift: 2, latest: 11)
        let steps: [RecordMessage] = [
            .vote(RecordMessage.Vote(header, options: .isLast, number: 0, tests: tests.array, mutation: mutation)),
            .prepare(header, ballot), .accept(header, ballot, decision, concludes: true), .commit(header.id, decision),
            .write(RecordMessage.Write(header, decision, isAwaited: true, isDeletion: false, mutation: mutation)),
            .notices([RecordMessage.Notice(.release, of: header.id), RecordMessage.Notice(.end, of: header.id)]),
            .isRunning(header.id), .isUndecided(header.id),
        ]
        var state: RecordAcceptor = RecordAcceptor()
        _ = state.accept(decision, under: ballot)
        let replies: [RecordAnswer] = [
            .voted(floor: 9, behind: [0, 2], isContended: true),
            .refused([RecordAnswer.Refusal(part: 1, .laterRows, rows: [[1, 2], []])]),
            .decider(state), .applied, .truth(false), .truth(true),
        ]
        return steps.map { message(.record, $0) } + replies.map { message(.recordAnswer, $0) }
    }

    // MARK: Gossip and the metadata log

    private static var gossipMessages: [InternodeMessage] {
        let (id, peer) = (ClusterSeeds.id, ClusterSeeds.peer)
        let digests = [
            GossipDigest(id: id, generation: 5, version: 0), GossipDigest(id: peer, generation: 4, version: 9),
        ]
        let values = [
            StateValue(key: .status, version: 3, text: "NORMAL"), StateValue(key: .load, version: 8, text: "1000"),
        ]
        let whole = StateDelta(
            id: peer,
            generation: 4,
            since: 0,
            address: ClusterSeeds.peerAddress,
            heartbeat: 9,
            values: values
        )
        let bodies: [GossipMessage.Body] = [
            .syn(DigestRun(lower: id, upper: nil, digests: digests)), .ack(requests: digests, deltas: [whole]),
            .ack2(deltas: [whole]), .shutdown(whole),
        ]
        return bodies.map { body in
            let gossip = GossipMessage(cluster: "c", sender: peer, generation: 4, heartbeat: 9, body: body)
            return message(.gossip, bytes: ClusterSeeds.bytes { gossip.encode(to: &$0) })
        }
    }

    private static var metadataMessages: [InternodeMessage] {
        let (peer, ballot, entries) = (ClusterSeeds.peer, ClusterSeeds.ballot, ClusterSeeds.entries)
        let vote = MetadataVote(ballot: ballot, entry: entries[0])
        var bodies: [MetadataMessage.Body] = entries.map { .entries(first: 2, [$0], latest: 2) }
        bodies += [
            .prepare(slot: 2, ballot), .promise(slot: 2, ballot, accepted: vote), .accept(slot: 2, vote),
            .accepted(slot: 2, ballot), .rejected(slot: 2, ballot, promised: ballot), .fetch(after: 0),
        ]
        if let snapshot = ClusterSeeds.snapshot { bodies.append(.snapshot(snapshot)) }
        return bodies.map { body in
            let metadata = MetadataMessage(identity: ClusterSeeds.identity, body)
            let bytes = ClusterSeeds.bytes { metadata.encode(to: &$0) }
            return message(.metadata, bytes: peer.uuid.bytes + bytes)
        }
    }
}
