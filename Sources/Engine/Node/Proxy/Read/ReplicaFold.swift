// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Answers a `FoldRequest` from this node's store.
final class ReplicaFold: RowSink, @unchecked Sendable {  // Owner: the shard that reads the current page.
    typealias Completion = @Sendable (Result<FoldAnswer, RequestFailure>) -> Void

    /// A range with fewer rows is not worth a visit of its own to an interleaved shard.
    private static let sparseRowCount: Int = 512
    private static let turnRowCount: Int = 4096
    /// About the rows of one turn of a leader and its followers together.
    private static let spanRowCount: Int = 64 << 10

    private let request: FoldRequest
    private let terms: RequestTerms
    private let service: ReplicaService
    private let node: Node
    private let program: (any ScanProgram)?
    private let digestsRows: Bool
    private let outputMax: Int
    /// Whether the digest is a sum over the rows. Otherwise it depends on their order, so they must be read in that of their keys.
    private let addsDigests: Bool
    private var sweep: ShardSweep
    /// For how many shards the output so far counts: all while one leads.
    private var weight: Int = 1
    /// By how many bytes a follower may exceed `outputMax`, rather than start over.
    private var excess: Int = 0
    private var answer: FoldAnswer = FoldAnswer()
    /// The `rowCount` of the answer when the visit and the program's turn began.
    private var (rowsBeforeVisit, rowsBeforeTurn): (Int, Int) = (0, 0)
    private var leaderRowCount: Int = 0

    /// - Parameters:
    ///   - digestsRows: whether the digest covers all of each row.
    ///   - outputMax: the page ends when the program's output has so many bytes.
    ///   - shards: the interleaved shards that have rows, if that is known and the rows are few.
    init(
        _ request: FoldRequest,
        _ terms: RequestTerms,
        _ service: ReplicaService,
        on node: Node,
        digestsRows: Bool = false,
        outputMax: Int = .max,
        shards: [Int]? = nil
    ) {
        self.digestsRows = digestsRows
        self.outputMax = outputMax
        self.request = request
        self.terms = terms
        self.service = service
        self.node = node
        program = request.program.isEmpty ? nil : node.scanPrograms.load(request.program)
        // Replicas that differ about the level only cause a mismatch. Nobody compares what a node reads for itself.
        let addsDigests: Bool = node.isEnabled(.unorderedDigests) || terms.epoch == .max
        self.addsDigests = addsDigests
        let isWhole: Bool = addsDigests && (request.program.isEmpty || shards != nil)
        sweep =
            isWhole ? ShardSweep(whole: request.bounds, node.shardMap, shards: shards) : ShardSweep(request.bounds, node.shardMap)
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
        let seed: UInt64 = addsDigests ? 0 : answer.digest
        let hash: UInt64 =
            digestsRows
            ? Checksum.xxh3(key, seed: seed) &+ (CellDigest.ofRow(fragment) ?? 0) : digest(ofDocument: key, fragment, seed)
        // Without the mixing, two rows could swap their values unnoticed.
        let mixed = (hash ^ 0x9E37_79B9_7F4A_7C15).multipliedFullWidth(by: hash ^ 0xD6E8_FEB8_6659_FD93)
        answer.digest = addsDigests ? answer.digest &+ (mixed.high ^ mixed.low) : hash
        answer.rowCount += 1
        guard let program else { return true }
        return program.take(key: key, fragment: fragment) && hasRoom(program)
    }

    @inline(__always)
    private func hasRoom(_ program: any ScanProgram) -> Bool {
        guard weight > 1 else { return program.outputSize - excess < outputMax }
        // A leader leaves a quarter for followers that have more rows than it has.
        return program.outputSize * weight < outputMax / 4 * 3 && program.load * Double(weight) < 0.75
    }

    /// Cells are hashed rather than the fragment, whose form depends on how the replica has merged it.
    private func digest(ofDocument key: ByteView, _ fragment: ByteView, _ start: UInt64) -> UInt64 {
        var digest: UInt64 = request.digestsVersions ? start ^ Key.token(of: key).biased : Checksum.xxh3(key, seed: start)
        if var row = try? RowFragment(fragment) {
            while let cell = try? row.nextCell() {
                guard cell.isLive(at: request.now), row.deletion?.covers(cell.timestamp) != true else { continue }
                let seed: UInt64 = digest &+ UInt64(bitPattern: cell.timestamp) &+ UInt64(cell.column) << 56
                guard !request.digestsVersions else {
                    // Each write of a document has its own timestamp. Its bytes and later cells would miss the cache.
                    digest = seed &* 0x9E37_79B9_7F4A_7C15 &+ UInt64(cell.value.count)
                    break
                }
                digest = Checksum.xxh3(cell.value, seed: seed)
            }
        }
        return digest
    }

    /// Reads a page of a visit in a later turn of its shard.
    private func read(_ bounds: KeyBounds, of visit: ShardSweep.Visit, pin: PartitionPin? = nil, _ done: @escaping Completion) {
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
            scan.pin = pin
            scan.examinedMax = min(Self.turnRowCount, max(Self.spanRowCount / weight, Self.sparseRowCount))
            RangeScan(scan, proxy: node.proxy, now: request.now) { [self] in finishPage($0, of: visit, done) }.start(on: shard)
        }
        shard.executor.yield(to: turn)
    }

    /// Whether three quarters of the request's time will be left when the followers are done.
    private var isEarly: Bool {
        guard terms.deadline < .max else { return true }
        let now: UInt64 = node.environment.clock.monotonicNanoseconds()
        return now < terms.deadline && (terms.deadline - now) / 1000 > request.timeout - request.timeout / 4 / UInt64(weight)
    }

    private func finishPage(_ result: Result<ScanPage, ProxyError>, of visit: ShardSweep.Visit, _ done: @escaping Completion) {
        if let failure = service.staleness(of: terms) { return done(.failure(failure)) }
        let rowCount: Int = answer.rowCount - rowsBeforeVisit
        if visit.role == .leader { leaderRowCount = rowCount }
        switch result {
        case .failure(let error): return done(.failure(RequestFailure(.unknown, error.description)))
        case .success(let page):
            guard let rest = page.remaining else {
                let isSmall: Bool = (program?.outputSize ?? 0) * node.shards.count < outputMax / 4
                sweep.advance(isSparse: addsDigests && rowCount < Self.sparseRowCount && isSmall)
                break
            }
            guard let program, !mayGoOn(program, in: visit, rowCount: rowCount) else {
                return read(rest, of: visit, pin: page.pin, done)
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
        var shorter: FoldRequest = request
        shorter.bounds = KeyBounds(lower: request.bounds.lower, upper: end)
        ReplicaFold(shorter, terms, service, on: node, digestsRows: digestsRows, outputMax: outputMax).start { result in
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
