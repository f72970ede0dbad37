// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Cluster
internal import Environment
package import Model
package import Storage
import Synchronization

/// What a replica holds a coordinator's request to.
package struct RequestTerms: Sendable {
    /// Where rows were at this epoch is where the coordinator looks for them.
    var epoch: UInt64
    /// When the coordinator gives up, in the monotonic clock's nanoseconds: later, nobody needs the work.
    var deadline = UInt64.max
    /// What is asked for, which those are counted by that come too late.
    var kind = MessageKind.read
    /// Whether a write waits at the `ClearingGate`. One that the clearing itself waits for must not.
    var waitsForClearing = true
    /// Whether the answer stays on this node.
    var isLocal: Bool = false
    /// What a read sees instead of the table.
    var views: AnswerViews?

    /// What this node does of its own accord.
    package static let own = RequestTerms(epoch: .max, waitsForClearing: false)
}

/// What this node does as a replica: reads and writes of its own store that a coordinator asks for, this node
/// or another.
package final class ReplicaService: Sendable {
    let node: NodeContext
    package let clearing = ClearingGate()
    /// The most bytes that a shard writes at once.
    private let writeSizeMax: Int
    /// The first epoch since which rows have been where they are.
    private let placementEpoch = Atomic<UInt64>(0)
    private let expired = Mutex<[MessageKind: Int]>([:])
    let repairTurns: Mutex<RepairTurns> = Mutex(RepairTurns())
    /// By shard.
    let counterFences: [CounterFence]
    let keptViews: KeptViews
    /// Takes the requests that higher layers answer.
    private let serveOther: Handler
    /// The first bytes of the reads among those.
    private static let queryFlags: [UInt8?] = [FoldListRequest.flag, RowCountMessage.flag]

    init(_ node: NodeContext, writeTimeout: UInt64 = CoordinatorOptions().writeTimeout, serveOther: @escaping Handler) {
        self.serveOther = serveOther
        counterFences = node.shards.map { _ in CounterFence(clock: node.environment.clock, writeTimeout: writeTimeout) }
        self.node = node
        keptViews = KeptViews(node)
        writeSizeMax = node.options.writeSizeMax
    }

    package typealias Handler = @Sendable (InternodeMessage, ReplicaService, @escaping Answer) -> Void
    package typealias Answer = @Sendable (MessageKind, [UInt8]) -> Void

    /// Requests of earlier epochs are refused from now on.
    func fence(_ epoch: UInt64) {
        guard placementEpoch.exchange(epoch, ordering: .releasing) != epoch else { return }
        for fence in counterFences { fence.assumeDeletions() }
    }

    /// How many requests were dropped since they came to their turn when nobody waited for them any more, by what they asked
    /// for.
    var expiredCounts: [MessageKind: Int] { expired.withLock { $0 } }

    /// Runs `body` on the shard of a token if the request is still to be done: told by the shard's turn, since what
    /// has the turn before the shard comes to an epoch is seen by whoever takes over from it.
    func run(
        on token: Token,
        _ terms: RequestTerms,
        refused: @escaping @Sendable (RequestFailure) -> Void,
        _ body: @escaping @Sendable (Shard) -> Void
    ) {
        run(on: node.shard(of: token), terms, refused: refused, body)
    }

    func run(
        on shard: Shard,
        _ terms: RequestTerms,
        refused: @escaping @Sendable (RequestFailure) -> Void,
        _ body: @escaping @Sendable (Shard) -> Void
    ) {
        shard.run { [self] shard in
            if let failure = staleness(of: terms) { return refused(failure) }
            if !isExpired(terms) { body(shard) }
        }
    }

    /// Whether nobody waits for a request any more, which is counted then.
    func isExpired(_ terms: RequestTerms) -> Bool {
        guard terms.deadline < .max, node.environment.clock.monotonicNanoseconds() >= terms.deadline else { return false }
        expired.withLock { $0[terms.kind, default: 0] += 1 }
        return true
    }

    /// Why a request isn't served if rows have moved since its epoch; nil if they haven't. To be asked again where a block
    /// had to come from the disk.
    func staleness(of terms: RequestTerms) -> RequestFailure? {
        let moved = placementEpoch.load(ordering: .acquiring)
        guard terms.epoch < moved else { return nil }
        return RequestFailure(
            .staleEpoch,
            "the request has epoch \(terms.epoch), but the replicas changed at epoch \(moved)"
        )
    }

    /// The terms of a request that has come now.
    ///
    /// - Parameter timeout: in microseconds.
    func terms(of message: InternodeMessage, _ timeout: UInt64) -> RequestTerms {
        let now = node.environment.clock.monotonicNanoseconds()
        let wait = timeout.multipliedReportingOverflow(by: 1000)
        let end = now.addingReportingOverflow(wait.partialValue)
        let isEndless = wait.overflow || end.overflow
        return RequestTerms(epoch: message.epoch, deadline: isEndless ? .max : end.partialValue, kind: message.kind)
    }

    /// Does what a message asks for and answers it; nothing if that comes too late.
    func handle(_ message: InternodeMessage, answer: @escaping Answer) {
        let terms = { (timeout: UInt64) in self.terms(of: message, timeout) }
        do throws(MalformedBytes) {
            switch message.kind {
            case .write:
                let request = try WriteRequest(decoding: message.body)
                write(parts: request.mutation, terms(request.timeout)) { failure in
                    guard let failure else { return answer(.writeAnswer, []) }
                    answer(.failure, failure.bytes)
                }
            case .read where message.body.first == ReadListRequest.flag:
                let list = try ReadListRequest(decoding: message.body)
                read(list, terms(list.read.timeout)) { $0.tell(as: .readAnswer, answer) }
            case .read where message.body.first == DigestRequest.flag:
                let request = try DigestRequest(decoding: message.body)
                Task(executorPreference: node.shards[0].executor) { [self, terms = terms(request.timeout / 2)] in
                    await compare(request, terms).tell(as: .readAnswer, answer)
                }
            case .read where !Self.queryFlags.contains(message.body.first):
                let request = try ReadRequest(decoding: message.body)
                read(request, terms(request.timeout), wasLookedUp: !request.isTrimmed) { $0.tell(as: .readAnswer, answer) }
            case .paxos:
                let step = try PaxosMessage(decoding: message.body)
                guard step.reads.allSatisfy(\.hasStart) else {
                    throw MalformedBytes(offset: 0, expected: "runs of keys that begin with a token")
                }
                paxos(step, terms(step.timeout)) { $0.tell(as: .paxosAnswer, answer) }
            case .paxosBatch:
                let batch: PaxosBatch = try PaxosBatch(decoding: message.body)
                var terms: RequestTerms = terms(batch.timeout)
                terms.kind = .paxos
                PaxosBatchStep(batch, terms, self).start { result in
                    switch result {
                    case .success(let votes): answer(.paxosAnswer, votes.bytes)
                    case .failure(let failure): answer(.failure, failure.bytes)
                    }
                }
            case .record: serve(try RecordMessage(decoding: message.body), terms(.max)) { $0.tell(as: .recordAnswer, answer) }
            case .survey:
                let survey = try PaxosSurvey(decoding: message.body)
                serve(survey, terms(survey.timeout)) { $0.tell(as: .surveyAnswer, answer) }
            case .repair:
                let step = try RepairMessage(decoding: message.body)
                if let turn = takeTurn(step) { return answer(.repairAnswer, turn.bytes) }
                repair(step, terms(step.timeout)) { $0.tell(as: .repairAnswer, answer) }
            default: serveOther(message, self, answer)
            }
        } catch {
            answer(.failure, RequestFailure(.unknown, error.description).bytes)
        }
    }

    // MARK: Writes

    enum WriteObstacle {
        case refused(RequestFailure)
        /// The write must wait at the `ClearingGate`.
        case clearing
    }

    /// Checks the epoch and the clearing gate, and writes in the same turn of the shard, so that no new owner misses the write.
    ///
    /// `done` is not called if an obstacle is returned, or the request has expired.
    func fencedWrite(
        _ mutation: ByteView,
        on shard: Shard,
        _ terms: RequestTerms,
        isForeign: Bool = false,
        done: @escaping @Sendable (WriteError?) -> Void
    ) -> WriteObstacle? {
        if let failure = staleness(of: terms) { return .refused(failure) }
        if isExpired(terms) { return nil }
        if isForeign, let failure = ReplicaService.refusal(of: mutation, on: shard) { return .refused(failure) }
        if terms.waitsForClearing, clearing.covers(mutation, on: shard) { return .clearing }
        if terms.kind == .write { shard.store.noteReplicatedWrite() }
        if !shard.trackedKeyspaces.isEmpty { node.ownReplicas.notePlainWrite(mutation, on: shard) }
        shard.store.write(mutation, completion: done)
        return nil
    }

    /// Writes the body of a `WriteRequest` that has come now, from the message's own bytes, if this is the turn of the shard
    /// that has all of it.
    ///
    /// - Returns: false if it is for another turn, or to be refused: `handle` does both. `done` isn't called then.
    func writesAtOnce(_ body: ByteView, under epoch: UInt64, done: @escaping @Sendable (WriteError?) -> Void) -> Bool {
        var reader = ByteReader(body)
        guard (try? reader.readVarint()) != nil else { return false }
        let mutation = body.dropFirst(reader.offset)
        guard mutation.count <= writeSizeMax, let owner = try? shard(ofAll: mutation), owner.executor.isCurrent
        else { return false }
        return fencedWrite(mutation, on: owner, RequestTerms(epoch: epoch, kind: .write), isForeign: true, done: done) == nil
    }

    /// The shard that has all that a mutation writes, as one shard nearly always does; nil if several do, or it is empty.
    private func shard(ofAll mutation: ByteView) throws(MalformedBytes) -> Shard? {
        var reader = MutationReader(mutation)
        var only: Int?
        while let group = try reader.nextGroup() {
            for _ in 0..<group.count {
                let index = node.shardMap.shard(of: Key.token(of: try reader.nextEntry().key))
                guard index == only ?? index else { return nil }
                only = index
            }
        }
        return only.map { node.shards[$0] }
    }

    /// Writes a mutation of one partition; `done` is called when it is durable. On any thread.
    ///
    /// - Parameter isForeign: whether what is in it comes from other nodes.
    func write(
        _ mutation: [UInt8],
        token: Token,
        _ terms: RequestTerms,
        isForeign: Bool = false,
        done: @escaping @Sendable (RequestFailure?) -> Void
    ) {
        node.shard(of: token).run { [self] shard in
            let obstacle = mutation.withView { view in
                fencedWrite(view, on: shard, terms, isForeign: isForeign) { done($0.map { RequestFailure($0) }) }
            }
            if case .refused(let failure) = obstacle { return done(failure) }
            guard case .clearing = obstacle else { return }
            clearing.hold(size: mutation.count, on: shard, refused: done) { [self] in
                write(mutation, token: token, terms, isForeign: isForeign, done: done)
            }
        }
    }

    /// Why a mutation that comes from another node can't be written on a shard; nil if it can.
    static func refusal(of mutation: [UInt8], on shard: Shard) -> RequestFailure? {
        mutation.withView { refusal(of: $0, on: shard) }
    }

    static func refusal(of mutation: ByteView, on shard: Shard) -> RequestFailure? {
        do throws(MalformedBytes) {
            try shard.store.check(mutation)
            return nil
        } catch {
            return RequestFailure(.unknown, error.description)
        }
    }

    /// Writes a mutation that comes from other nodes and may be of several partitions, and so of several shards. What is larger
    /// than a shard writes at once is written in parts.
    package func write(
        parts mutation: [UInt8],
        _ terms: RequestTerms,
        done: @escaping @Sendable (RequestFailure?) -> Void
    ) {
        let parts: [(token: Token, mutation: [UInt8])]
        do throws(MalformedBytes) {
            parts = try split(mutation)
        } catch {
            return done(RequestFailure(.unknown, error.description))
        }
        guard parts.count != 1 else {
            return write(parts[0].mutation, token: parts[0].token, terms, isForeign: true, done: done)
        }
        guard !parts.isEmpty else { return done(nil) }
        let gate = Countdown<RequestFailure>(parts.count, done: done)
        for part in parts { write(part.mutation, token: part.token, terms, isForeign: true) { gate.finish($0) } }
    }

    /// A mutation by shards, in parts that can be written at once: most are one.
    private func split(
        _ mutation: [UInt8]
    ) throws(MalformedBytes) -> [(token: Token, mutation: [UInt8])] {
        var last: (token: Token, shard: Int)?
        var tokens: [Int: Token] = [:]
        try MutationReader.forEachEntry(of: mutation) { (_, key, _) in
            let token = Key.token(of: key)
            guard token != last?.token else { return }
            let shard = node.shardMap.shard(of: token)
            if let last, last.shard != shard { tokens[last.shard] = last.token }
            last = (token, shard)
        }
        guard let last else { return [] }
        if tokens.isEmpty { return try divide(mutation, last.token) }
        tokens[last.shard] = last.token
        var parts: [Int: [UInt8]] = [:]
        try MutationReader.forEachEntry(of: mutation) { (table, key, value) in
            var writer = MutationWriter(capacity: key.count + value.count + 32)
            writer.begin(table: table)
            writer.add(key: key, value: value)
            parts[node.shardMap.shard(of: Key.token(of: key)), default: []] += writer.bytes.array
        }
        var all: [(token: Token, mutation: [UInt8])] = []
        for (shard, bytes) in parts.sorted(by: { $0.key < $1.key }) {
            if let token = tokens[shard] { all += try divide(bytes, token) }
        }
        return all
    }

    /// Divides what is too large for a shard to write at once, as all that a replica lacks of a large row.
    private func divide(
        _ mutation: [UInt8],
        _ token: Token
    ) throws(MalformedBytes) -> [(token: Token, mutation: [UInt8])] {
        guard mutation.count > writeSizeMax else { return [(token, mutation)] }
        let parts = try mutation.withView { (view) throws(MalformedBytes) in
            try MutationReader.parts(of: view, sizeMax: writeSizeMax)
        }
        return parts.map { (token, $0) }
    }

    // MARK: Reads

    /// Reads a run of keys as far as one shard has it, or from all if they are interleaved. On any thread.
    ///
    /// - Parameter wasLookedUp: whether the short way was tried already if this is the turn of the row's shard, and couldn't
    ///   tell.
    package func read(
        _ request: ReadRequest,
        _ terms: RequestTerms,
        wasLookedUp: Bool = false,
        done: @escaping @Sendable (Result<ReadAnswer, RequestFailure>) -> Void
    ) {
        guard request.hasStart else {
            return done(.failure(RequestFailure(.unknown, "a run of keys that begins without a token")))
        }
        let token = request.bounds.lower.withView { Key.token(of: $0) }
        guard request.conditions.isEmpty || !request.isReversed && !request.wantsDigest else {
            return done(.failure(RequestFailure(.unknown, "a read by conditions, backward or of a digest")))
        }
        var terms: RequestTerms = terms
        do throws(RequestFailure) {
            if request.view != nil { terms.views = try keptViews.views(for: request) }
        } catch {
            return done(.failure(error))
        }
        let shard = node.shard(of: token)
        // As `run` does, but what is there already needs no closure.
        if shard.executor.isCurrent { return read(request, token, terms, on: shard, looksUp: !wasLookedUp, done: done) }
        shard.executor.execute { [self, terms] in read(request, token, terms, on: shard, looksUp: true, done: done) }
    }

    /// The same in the shard's turn.
    ///
    /// - Parameter looksUp: whether the short way is tried.
    func read(
        _ request: ReadRequest,
        _ token: Token,
        _ terms: RequestTerms,
        on shard: Shard,
        looksUp: Bool,
        occupancy: ShardOccupancy? = nil,
        done: @escaping @Sendable (Result<ReadAnswer, RequestFailure>) -> Void
    ) {
        if let failure = staleness(of: terms) { return done(.failure(failure)) }
        if isExpired(terms) { return }
        if request.awaitsWrites { return readAfterWrites(request, token, terms, on: shard, done: done) }
        if isMerged(request) { return readMerged(request, terms, on: shard, occupancy, done: done) }
        guard request.conditions.isEmpty else { return readCandidates(request, token, terms, on: shard, done: done) }
        if looksUp, let answer = ReplicaService.readRow(request, on: shard) {
            if request.wantsCounterLimit { return done(.success(counterFences[shard.index].stamp(answer, to: request))) }
            return done(.success(answer.omitting(request.omittedColumns)))
        }
        if request.storageID == OpenWriteStore.table.storageID, !shard.openWrites.prepareForStreaming(shard, node) {
            return done(.failure(RequestFailure(.overloaded, "the open writes cannot be read or stored yet")))
        }
        let measured = shard.store.beginRead(of: shard.store.table(storageID: request.storageID))
        // Only a slice of one partition is likely to need no block from the disk.
        if request.omitsTombstones, let answer = shard.store.readAtOnce({ try read(request, token, terms, on: shard) }) {
            shard.store.endRead(measured)
            return done(staleness(of: terms).map { .failure($0) } ?? .success(answer))
        }
        shard.store.read { () throws(RequestFailure) -> ReadAnswer? in
            // It may have waited for one block of the disk after the other.
            guard !self.isExpired(terms) else { return nil }
            return try self.read(request, token, terms, on: shard)
        } done: { [self] result in
            shard.store.endRead(measured)
            if let failure = staleness(of: terms) { return done(.failure(failure)) }
            switch result {
            case .success(nil): break
            case .success(let answer?) where request.storageID == PaxosStore.table.storageID:
                // A new owner must not get a proposal whose promise this node could still lose (`ThriftyRounds`).
                shard.store.whenDurable { done($0.map { .failure(RequestFailure($0)) } ?? .success(answer)) }
            case .success(let answer?) where request.timestampsFrom != nil:
                done(.success(counterFences[shard.index].stamp(answer, to: request)))
            case .success(let answer?): done(.success(answer))
            case .failure(let failure): done(.failure(failure))
            }
        }
    }

    private func read(
        _ request: ReadRequest,
        _ token: Token,
        _ terms: RequestTerms,
        on shard: Shard
    ) throws(RequestFailure) -> ReadAnswer {
        guard let table = shard.store.table(storageID: request.storageID) else {
            throw RequestFailure.unknownTable(request.storageID)
        }
        if let start = request.timestampsFrom, !request.wantsCounterLimit {
            var answer = ReadAnswer(digest: .init(high: 0, low: 0), data: .init(horizon: nil, rowCount: 0, mutation: []))
            do throws(StorageError) {
                answer.latestTimestamp = try table.timestampBound(from: start, in: request.bounds)
            } catch {
                throw RequestFailure(error)
            }
            return answer
        }
        var run = plainRun(for: request, of: table.schema)
        let border = Self.cut(&run, at: token, to: shard)
        var result: ReplicaRead.Result
        do throws(StorageError) {
            let contents: TableStore = try terms.contents(of: table, for: run, on: shard)
            result =
                try request.parts.isEmpty
                ? ReplicaRead.read(run, of: contents, columns: request.isProjected ? request.narrowedColumns(of: table.schema, terms) : nil)
                : ReplicaRead.read(request.parts, in: run, of: contents)
            result.keepView(for: run, of: table)
        } catch {
            throw RequestFailure(error)
        }
        return self.answer(to: request, with: result, border: border, terms)
    }

    /// What is read for a request without conditions.
    func plainRun(for request: ReadRequest, of table: TableSchema) -> ReplicaRead.Run {
        var run = ReplicaRead.Run(request).forOneTurn()
        // One row must have the digest of `replicaRow`.
        run.hashesMutation = request.rowsMax > 1 && table.view == nil && node.isInCluster
        run.wantsDigest = request.wantsDigest
        run.omitsTombstones = request.omitsTombstones
        return run
    }

    func answer(to request: ReadRequest, with result: ReplicaRead.Result, border: [UInt8]?, _ terms: RequestTerms) -> ReadAnswer {
        var answer: ReadAnswer = ReadAnswer(result, border: border, wantsDigest: request.wantsDigest)
        if request.wantsUsage { answer.usage = result.usage }
        if request.omitsTombstones { answer.data?.work = result.usage.tombstones }
        answer.checkpoint = result.checkpoint
        if request.view != nil { answer.view = keptViews.keep(for: result, terms, request.view) }
        if terms.isLocal, result.mutation.count < 16 << 10 { return answer }
        return answer.omitting(request.omittedColumns)
    }

    /// Cuts a run that begins at `token` to what a shard has of it; returns where it was cut, nil if it wasn't.
    package static func cut(_ run: inout ReplicaRead.Run, at token: Token, to shard: Shard) -> [UInt8]? {
        guard let own = shard.store.tokenRanges.first(reaching: token), own.last != .max else {
            return nil
        }
        if run.bounds.upper.count >= 8, run.bounds.upper.withView({ Key.token(of: $0) }) <= own.last { return nil }
        // The pieces of a scan end where their shard's tokens do.
        if run.bounds.upper.count == 8, run.bounds.upper.withView({ Key.token(of: $0) }).biased == own.last.biased + 1 { return nil }
        let end = KeyBounds(own).upper
        let isBeyond =
            run.bounds.upper.isEmpty
            || end.withView { end in run.bounds.upper.withView { end.compare($0) < 0 } }
        guard isBeyond else { return nil }
        run.bounds = KeyBounds(lower: run.bounds.lower, upper: end)
        return end
    }
}

extension Result where Success: MessageBody, Failure == RequestFailure {
    /// Answers a request with what came of it.
    func tell(as kind: MessageKind, _ answer: ReplicaService.Answer) {
        switch self {
        case .success(let reply): answer(kind, reply.bytes)
        case .failure(let failure): answer(.failure, failure.bytes)
        }
    }
}

extension ReadAnswer.Digest {
    /// The digest of entries and of how far they go: answers that go differently far aren't the same.
    init(_ entries: (UInt64, UInt64), _ horizon: [UInt8]?) {
        guard let horizon else {
            self.init(high: entries.0, low: entries.1)
            return
        }
        let digest = horizon.withView { ReadAnswer.Digest(entries, upTo: $0) }
        self.init(high: digest.high, low: digest.low)
    }

    init(_ entries: (UInt64, UInt64), upTo horizon: ByteView) {
        self.init(
            high: Checksum.xxh3(horizon, seed: entries.0),
            low: Checksum.xxh3(horizon, seed: ~entries.1)
        )
    }
}
