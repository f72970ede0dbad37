// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import ControlPlane
internal import DocumentQuery
internal import Model
internal import Node

/// Sorts the terms of stored documents, and loads their claims as files (docs/internals/documents.md#unique-indexes).
///
/// Writers take claims meanwhile. So a loaded claim has a timestamp below that of any other, and counts only once it is read back.
/// Whatever does not count, and all terms that are equal to their neighbours, are left to the caller's compare-and-sets.
final class ClaimLoad {
    typealias Fallback = ([Claims.Request]) async throws(DocumentError) -> Void

    /// Gives the claims of a scan as documents, up to about some bytes.
    private final class Input: DocumentStream {
        private(set) var scan: TermScan
        private var room: Int

        init(_ scan: TermScan, sizeMax: Int) { (self.scan, room) = (scan, sizeMax) }

        func next(wanted: Int) async throws(DocumentError) -> [Document]? {
            guard room > 0, !scan.isAtEnd else { return nil }
            return try await scan.next().map { request in
                var builder = DocumentBuilder(capacity: request.claim.term.count + request.owner.count + 32)
                builder.append("t", .binary(subtype: 0, request.claim.term))
                builder.append("o", .binary(subtype: 0, request.owner))
                builder.append("v", .int64(request.version))
                room -= ClaimLoad.size(of: request)
                return builder.finish()
            }
        }
    }

    /// The claims of each sort are read again with those of all later ones, which would cost more than it saves after so many.
    private static let sortsMax: Int = 16
    /// A time in 1971, in microseconds. The timestamps of loaded claims descend from it.
    private static let timestampMax: Int64 = 1 << 45

    private let index: Collection.Index
    private let table: TableSchema
    private let operation: Operation
    private var timestamp: Int64 = ClaimLoad.timestampMax
    private var sortCount: Int = 0
    /// The claims for the next file, and their bytes.
    private var unit: [Claims.Request] = []
    private var unitSize: Int = 0
    /// The claims whose terms several documents have.
    private var shared: [Claims.Request] = []
    /// The last claim of the sort, which is in neither list until its next neighbour is known.
    private var last: (request: Claims.Request, isShared: Bool)?

    /// Nil if the claims' replicas take no files now.
    init?(_ index: Collection.Index, _ operation: Operation) {
        guard let table = index.claims, operation.node.ingest.obstacle(toNewRowsOf: table) == nil,
            !operation.runtime.planted.contains(.skipUniqueClaim)
        else { return nil }
        (self.index, self.table, self.operation) = (index, table, operation)
    }

    /// Advances the scan as far as one sort has room, and claims those terms.
    ///
    /// - Returns: false, with the scan where it was, if it lacks the memory or disk space for that.
    func advance(_ scan: inout TermScan, else claim: Fallback) async throws(DocumentError) -> Bool {
        guard sortCount < Self.sortsMax else { return false }
        sortCount += 1
        let context = operation.context
        // A merge of temporary files holds some of them twice.
        let input = Input(scan, sizeMax: max(operation.runtime.workspace.spareDisk, context.memoryMax) / 2)
        let sorted = KeySortStream("the build of a unique index", input, context: context) { [self] in request(in: $0).claim.key }
        let unitSizeMax = operation.node.ingest.documentUnitSize / 2
        let memory = MemoryLease("the build of a unique index", context)
        do throws(DocumentError) {
            while let documents = try await sorted.next(wanted: Claims.batchMax) {
                for document in documents { add(request(in: document)) }
                try await memory.wait(for: unitSize)
                if shared.count >= Claims.batchMax { try await claim(exchange(&shared, with: [])) }
                if unitSize >= unitSizeMax { try await loadUnit(else: claim) }
            }
        } catch {
            let shortages: [ErrorCode] = [
                .outOfDiskSpace, .exceededMemoryLimit, .temporarilyUnavailable, .queryExceededMemoryLimitNoDiskUseAllowed,
            ]
            guard shortages.contains(error.code) else { throw error }
            return false
        }
        add(nil)
        try await claim(exchange(&shared, with: []))
        try await loadUnit(else: claim)
        scan = input.scan
        return true
    }

    /// About the bytes of a claim, in the sort and in memory.
    private static func size(of request: Claims.Request) -> Int { 2 * request.claim.term.count + request.owner.count + 128 }

    private func request(in document: Document) -> Claims.Request {
        guard case .binary(_, let term)? = document["t"], case .binary(_, let owner)? = document["o"],
            case .int64(let version)? = document["v"]
        else { invariantFailure("a sort gives back the documents that it got") }
        return Claims.Request(claim: Claim(index: index, term: term), owner: owner, version: version)
    }

    /// - Parameter next: nil at the end of a sort.
    private func add(_ next: Claims.Request?) {
        let isEqual = next != nil && next?.claim == last?.request.claim
        if let last, isEqual || last.isShared {
            shared.append(last.request)
        } else if let last {
            unit.append(last.request)
            unitSize += Self.size(of: last.request)
        }
        last = next.map { ($0, isEqual) }
    }

    private func loadUnit(else claim: Fallback) async throws(DocumentError) {
        let (requests, size) = (exchange(&unit, with: []), exchange(&unitSize, with: 0))
        guard requests.count >= operation.runtime.settings.loadedClaimCountMin, case .live = await ingest(requests, size: size)
        else {
            return try await claim(requests)
        }
        // A writer that has found a term free before the files came must have taken it by the time it is read.
        try await operation.settleWrites(to: table)
        try await claim(unconfirmed(among: requests))
    }

    /// Reads the keys of a unit again, and returns the requests whose rows are not their claims.
    private func unconfirmed(among requests: [Claims.Request]) async throws(DocumentError) -> [Claims.Request] {
        var (open, lost) = (requests[...], [Claims.Request]())
        var bounds: KeyBounds? = KeyBounds(lower: requests[0].claim.key, upper: requests[requests.count - 1].claim.key + [0])
        while let rest = bounds {
            try operation.checkDeadline()
            let (proxy, scan) = (operation.proxy, ScanRequest(table, at: .quorum, bounds: rest))
            let page = try await DocumentError.translating { () throws(ProxyError) in try await proxy.scan(scan) }
            for row in page.rows {
                while let request = open.first, case let key = request.claim.key, !row.key.lexicographicallyPrecedes(key) {
                    let holder = key == row.key ? Claim.Holder(try DocumentRow(row.fragment)) : nil
                    if holder?.owner != request.owner || holder?.version ?? 0 < request.version { lost.append(request) }
                    open.removeFirst()
                    if key == row.key { break }
                }
            }
            bounds = page.remaining
        }
        return lost + open
    }

    private func ingest(_ requests: [Claims.Request], size: Int) async -> IngestOutcome {
        assert(zip(requests, requests.dropFirst()).allSatisfy { $0.claim != $1.claim }, "a shared term is never loaded")
        // A later file must not replace a claim that counts already, also if another build has loaded it.
        timestamp = min(timestamp - 1, Self.timestampMax - operation.now)
        let wins: Bool = operation.runtime.planted.contains(.loadWinningClaim)
        let stride = Claims.batchMax
        let mutations = UnitMutations(count: (requests.count + stride - 1) / stride, size: size) {
            [timestamp = wins ? operation.node.wallTime + 1000 : timestamp, table] part in
            var mutation = RowMutation(timestamp: timestamp, capacity: 128 * stride)
            for request in requests[(part * stride)...].prefix(stride) {
                mutation.put(
                    Claim.Holder.document(owner: request.owner, version: request.version),
                    at: request.claim.key,
                    in: table
                )
            }
            return mutation.bytes
        }
        return await operation.node.ingest.ingest(mutations, into: table)
    }
}
