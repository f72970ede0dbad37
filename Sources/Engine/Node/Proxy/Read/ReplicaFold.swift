// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Answers a `FoldRequest` from this node's store.
final class ReplicaFold: RowSink, @unchecked Sendable {  // Owner: the shard that reads the current page.
    typealias Completion = @Sendable (Result<FoldAnswer, RequestFailure>) -> Void

    private let request: FoldRequest
    private let terms: RequestTerms
    private let service: ReplicaService
    private let node: Node
    private let program: (any ScanProgram)?
    private let digestsRows: Bool
    private let outputMax: Int
    private var answer: FoldAnswer = FoldAnswer()

    /// - Parameters:
    ///   - digestsRows: whether the digest covers all of each row.
    ///   - outputMax: the page ends when the program's output has so many bytes.
    init(
        _ request: FoldRequest,
        _ terms: RequestTerms,
        _ service: ReplicaService,
        on node: Node,
        digestsRows: Bool = false,
        outputMax: Int = .max
    ) {
        self.digestsRows = digestsRows
        self.outputMax = outputMax
        self.request = request
        self.terms = terms
        self.service = service
        self.node = node
        program = request.program.isEmpty ? nil : node.scanPrograms.load(request.program)
    }

    func start(_ done: @escaping Completion) {
        guard program != nil || request.program.isEmpty else {
            return done(.failure(RequestFailure(.unknown, "this node cannot run the program of the scan")))
        }
        read(request.bounds, done)
    }

    func take(key: ByteView, fragment: ByteView) -> Bool {
        answer.digest =
            digestsRows
            ? Checksum.xxh3(key, seed: answer.digest) &+ (CellDigest.ofRow(fragment) ?? 0) : digest(ofDocument: key, fragment)
        answer.rowCount += 1
        guard let program else { return true }
        return program.take(key: key, fragment: fragment) && program.outputSize < outputMax
    }

    /// Cells are hashed rather than the fragment, whose form depends on how the replica has merged it.
    private func digest(ofDocument key: ByteView, _ fragment: ByteView) -> UInt64 {
        var digest: UInt64 =
            request.digestsVersions ? answer.digest ^ Key.token(of: key).biased : Checksum.xxh3(key, seed: answer.digest)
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

    private func read(_ bounds: KeyBounds, _ done: @escaping Completion) {
        service.run(on: bounds.lower.withView { Key.token(of: $0) }, terms, refused: { done(.failure($0)) }) { [self] shard in
            guard let table = shard.store.table(storageID: request.storageID) else {
                return done(.failure(.unknownTable(request.storageID)))
            }
            var scan: ScanRequest = ScanRequest(table.schema, at: .one, bounds: bounds)
            scan.sink = self
            RangeScan(scan, proxy: node.proxy, now: request.now) { [self] in finishPage($0, done) }.startLocally()
        }
    }

    /// Whether three quarters of the request's time are left.
    private var isEarly: Bool {
        let now: UInt64 = node.environment.clock.monotonicNanoseconds()
        return now < terms.deadline && (terms.deadline - now) / 1000 > request.timeout / 4 * 3
    }

    private func finishPage(_ result: Result<ScanPage, ProxyError>, _ done: @escaping Completion) {
        if let failure = service.staleness(of: terms) { return done(.failure(failure)) }
        switch result {
        case .failure(let error): done(.failure(RequestFailure(.unknown, error.description)))
        case .success(let page):
            guard let program else { return page.remaining.map { read($0, done) } ?? done(.success(answer)) }
            if let remaining = page.remaining, program.outputSize < outputMax, isEarly, program.beginTurn() {
                return read(remaining, done)
            }
            guard let output = program.finish() else {
                return done(.failure(RequestFailure(.invalid, "the program of the scan failed")))
            }
            (answer.output, answer.next) = (output, page.remaining?.lower ?? [])
            done(.success(answer))
        }
    }
}
