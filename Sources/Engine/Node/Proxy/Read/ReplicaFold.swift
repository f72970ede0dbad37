// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Reads one range of a `FoldListRequest` from this node's store.
final class ReplicaFold: CellSink, @unchecked Sendable {  // Owner: the shard that reads the current page.
    typealias Completion = @Sendable (Result<FoldAnswer, RequestFailure>) -> Void

    /// A range with fewer rows is not worth a visit of its own to an interleaved shard.
    private static let sparseRowCount: Int = 512
    private static let turnRowCount: Int = 4096
    /// About the rows of one turn of a leader and its followers together.
    private static let spanRowCount: Int = 64 << 10

    private let range: KeyBounds
    private let request: FoldListRequest
    private let terms: RequestTerms
    private let service: ReplicaService
    private let node: Node
    private let program: (any ScanProgram)?
    private let outputMax: Int
    private var sweep: ShardSweep
    /// For how many shards the output so far counts: all while one leads.
    private var weight: Int = 1
    /// By how many bytes a follower may exceed `outputMax`, rather than start over.
    private var excess: Int = 0
    private var answer: FoldAnswer = FoldAnswer()
    /// The `rowCount` of the answer when the visit and the program's turn began.
    private var (rowsBeforeVisit, rowsBeforeTurn): (Int, Int) = (0, 0)
    private var leaderRowCount: Int = 0
    /// Set while a turn reads only the rest of a partition, up to this key.
    private var partitionEnd: [UInt8]?
    /// Nil with `digestsRows`. Without that, nobody compares the digest of a table's rows.
    private lazy var narrow: (any NarrowProgram)? = request.digestsRows ? nil : program as? any NarrowProgram

    /// - Parameters:
    ///   - outputMax: the page ends when the program's output has so many bytes.
    ///   - shards: the interleaved shards that have rows, if that is known and the rows are few.
    init(
        _ range: KeyBounds,
        of request: FoldListRequest,
        _ terms: RequestTerms,
        _ service: ReplicaService,
        on node: Node,
        outputMax: Int,
        shards: [Int]? = nil
    ) {
        self.range = range
        self.outputMax = outputMax
        self.request = request
        self.terms = terms
        self.service = service
        self.node = node
        program = request.program.isEmpty ? nil : node.scanPrograms.load(request.program)
        let isWhole: Bool = request.program.isEmpty || shards != nil
        sweep = isWhole ? ShardSweep(whole: range, node.shardMap, shards: shards) : ShardSweep(range, node.shardMap)
    }

    func start(_ done: @escaping Completion) {
        guard program != nil || request.program.isEmpty else {
            return done(.failure(RequestFailure(.unknown, "this node cannot run the program of the scan")))
        }
        guard let visit = sweep.visit else {
            return node.homeShard.executor.execute { [self] in finish(before: nil, done) }
        }
        read(visit.bounds, of: visit, done)
    }

    func take(key: ByteView, fragment: ByteView) -> Bool {
        let hash: UInt64 =
            request.digestsRows
            ? Checksum.xxh3(key) &+ (CellDigest.ofRow(fragment) ?? 0) : FoldDigest.hash(ofDocument: key, fragment, now: request.now)
        answer.digest &+= FoldDigest.term(of: hash)
        answer.rowCount += 1
        guard let program else { return true }
        return program.take(key: key, fragment: fragment) && hasRoom(program)
    }

    var cellScan: CellScan? { narrow?.cellScan }

    func take(_ cells: BlockCells) -> CellScan.Verdict {
        guard let narrow, case let verdict = narrow.take(cells), verdict != .declined else { return .declined }
        answer.rowCount += cells.rowCount
        return hasRoom(narrow) ? verdict : .last
    }

    func note(lastKey: ByteView) -> Bool { narrow.map { $0.note(lastKey: lastKey) && hasRoom($0) } ?? true }

    @inline(__always)
    private func hasRoom(_ program: any ScanProgram) -> Bool {
        guard weight > 1 else { return program.outputSize - excess < outputMax }
        // A leader leaves a quarter for followers that have more rows than it has.
        return program.outputSize * weight < outputMax / 4 * 3 && program.load * Double(weight) < 0.75
    }

    /// Reads a page of a visit in a later turn of its shard.
    private func read(_ bounds: KeyBounds, of visit: ShardSweep.Visit, view: ReadView? = nil, _ done: @escaping Completion) {
        let shard: Shard = node.shards[visit.shard]
        weight = visit.role == .leader ? node.shards.count : 1
        excess = visit.role == .follower ? min(outputMax, 512 << 10) : 0
        let turn: @Sendable () -> Void = { [self] in
            if let failure = service.staleness(of: terms) { return done(.failure(failure)) }
            if service.isExpired(terms) { return }
            guard let table = shard.store.table(storageID: request.storageID) else {
                return done(.failure(.unknownTable(request.storageID)))
            }
            var scan: ScanRequest = ScanRequest(table.schema, at: .one, bounds: bounds)
            scan.sink = self
            scan.view = view
            scan.examinedMax = min(Self.turnRowCount, max(Self.spanRowCount / weight, Self.sparseRowCount))
            let page: RangeScan = RangeScan(scan, proxy: node.proxy, now: request.now) { [self] in finishPage($0, of: visit, done) }
            if table.schema.collection == nil, let narrow { (page.columns, page.cellSink) = (narrow.columns, self) }
            page.start(on: shard)
        }
        shard.executor.yield(to: turn)
    }

    /// Whether three quarters of the request's time will be left when the followers are done.
    private var isEarly: Bool { hasUsed(lessThan: request.timeout / 4 / UInt64(weight)) }

    private func hasUsed(lessThan microseconds: UInt64) -> Bool {
        guard terms.deadline < .max else { return true }
        let now: UInt64 = node.environment.clock.monotonicNanoseconds()
        return now < terms.deadline && (terms.deadline - now) / 1000 > request.timeout - microseconds
    }

    /// What is left of a visit after a page.
    private func rest(after page: ScanPage, of visit: ShardSweep.Visit) -> KeyBounds? {
        guard let end = partitionEnd.take() else { return page.remaining }
        return KeyBounds(lower: page.remaining?.lower ?? end + [0], upper: visit.bounds.upper)
    }

    /// The keys that a page takes before it ends, since the next page could have the other half of a batch; nil for none.
    private func restOfPartition(in rest: KeyBounds, _ program: any ScanProgram) -> KeyBounds? {
        guard program.finishesPartition, rest.lower.count > 8, hasRoom(program), hasUsed(lessThan: request.timeout / 2),
            case let end = rest.lower.withView({ Key.partition(of: $0).array }) + [Key.clustered + 1],
            rest.lower.lexicographicallyPrecedes(end)
        else { return nil }
        guard rest.upper.isEmpty || (end + [0]).lexicographicallyPrecedes(rest.upper) else { return rest }
        partitionEnd = end
        return KeyBounds(lower: rest.lower, upper: end)
    }

    private func finishPage(_ result: Result<ScanPage, ProxyError>, of visit: ShardSweep.Visit, _ done: @escaping Completion) {
        if let failure = service.staleness(of: terms) { return done(.failure(failure)) }
        let rowCount: Int = answer.rowCount - rowsBeforeVisit
        if visit.role == .leader { leaderRowCount = rowCount }
        switch result {
        case .failure(let error): return done(.failure(RequestFailure(.unknown, error.description)))
        case .success(let page):
            guard let rest = rest(after: page, of: visit) else {
                let isSmall: Bool = (program?.outputSize ?? 0) * node.shards.count < outputMax / 4
                sweep.advance(isSparse: rowCount < Self.sparseRowCount && isSmall)
                break
            }
            guard let program, !mayGoOn(program, in: visit, rowCount: rowCount) else {
                return read(rest, of: visit, view: page.view, done)
            }
            if visit.role != .follower, let bounds = restOfPartition(in: rest, program) {
                return read(bounds, of: visit, view: page.view, done)
            }
            switch visit.role {
            case .inOrder: return finish(before: rest.lower, done)
            case .leader: sweep.stopLeader(before: rest.lower)
            case .follower: return startOver(upTo: rest.lower, program, done)
            }
        }
        beginVisit(done)
    }

    /// Whether a visit gets another turn.
    private func mayGoOn(_ program: any ScanProgram, in visit: ShardSweep.Visit, rowCount: Int) -> Bool {
        guard visit.role == .follower else { return beginTurn(program) }
        return program.resume() && hasRoom(program) && rowCount < 4 * leaderRowCount + Self.spanRowCount
    }

    private func beginTurn(_ program: any ScanProgram) -> Bool {
        rowsBeforeTurn = answer.rowCount
        return hasRoom(program) && isEarly && program.beginTurn()
    }

    private func beginVisit(_ done: @escaping Completion) {
        guard let visit = sweep.visit else { return finish(before: sweep.end, done) }
        (rowsBeforeVisit, weight, excess) = (answer.rowCount, 1, 0)
        if let program {
            // Short ranges share a turn of the program.
            let isInTurn: Bool =
                program.resume() && hasRoom(program) && isEarly && answer.rowCount - rowsBeforeTurn < Self.turnRowCount
            guard visit.role == .follower || isInTurn || beginTurn(program) else { return finish(before: visit.bounds.lower, done) }
        }
        read(visit.bounds, of: visit, done)
    }

    /// A follower has too many rows. The program cannot forget those of the other shards behind its last one.
    private func startOver(upTo end: [UInt8], _ program: any ScanProgram, _ done: @escaping Completion) {
        guard program.finish() != nil else { return done(.failure(Self.programFailure)) }
        let shorter: KeyBounds = KeyBounds(lower: range.lower, upper: end)
        ReplicaFold(shorter, of: request, terms, service, on: node, outputMax: outputMax).start { result in
            done(
                result.map { answer in
                    var answer: FoldAnswer = answer
                    if answer.next.isEmpty { answer.next = end }
                    return answer
                }
            )
        }
    }

    private static let programFailure: RequestFailure = RequestFailure(.invalid, "the program of the scan failed")

    private func finish(before next: [UInt8]?, _ done: Completion) {
        guard let program else { return done(.success(answer)) }
        guard let output = program.finish() else { return done(.failure(Self.programFailure)) }
        (answer.output, answer.next) = (output, next ?? [])
        done(.success(answer))
    }
}
