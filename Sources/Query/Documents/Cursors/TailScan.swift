// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node
internal import Storage
internal import Synchronization

/// The documents of a tailable cursor: those of a capped collection in their order, and then the new ones.
///
/// It fails rather than skip a document. `next` gives an empty batch when there is nothing new, and nil only if the collection is
/// empty at the start.
final class TailScan: DocumentStream {
    /// A waiting `getMore` looks this often whether it should end, in nanoseconds.
    private static let checkInterval: UInt64 = 250_000_000
    /// A member reads the head this often, since it does not hear of the writes through other nodes.
    private static let pollInterval: UInt64 = 25_000_000

    let scan: ScanContext
    private var collection: Collection
    private let capped: CappedCollection
    private let awaitsData: Bool
    private let queue: CappedQueue
    private var operation: Operation { scan.operation }

    /// The documents up to here have been read; nil before the first.
    private var position: Int64?
    /// The head up to which it reads, and the rest of that scan.
    private var pending: (head: CappedHead, request: OrderedScan)?
    private var headVersion: Int64 = 0
    /// Whether the current command has read all that there is.
    private(set) var isCaughtUp: Bool = false
    /// The current `getMore`, if it may wait, and until when on the monotonic clock.
    private var wait: (getMore: Invocation, cursor: Int64, end: UInt64)?

    /// Nil if the collection does not exist.
    init?(_ query: Query, on source: Catalog.Source?, _ invocation: Invocation) throws(DocumentError) {
        let (arguments, operation): (Arguments, Operation) = (invocation.arguments, invocation.operation)
        let natural: Value = ["$natural": 1]
        guard query.sort.map({ $0.natural == 1 }) ?? true, query.hint.map({ $0 == [:] || $0.compare(natural) == 0 }) ?? true else {
            throw DocumentError(
                .badValue,
                "a tailable cursor reads in insertion order; its sort and hint can only be {$natural: 1}"
            )
        }
        guard try arguments.bool("singleBatch") != true else {
            throw DocumentError(.badValue, "a tailable cursor cannot have singleBatch")
        }
        guard operation.transaction == nil else {
            throw DocumentError(.invalidOptions, "a tailable cursor cannot be opened in a transaction")
        }
        guard let source else { return nil }
        guard case .collection(let collection) = source, let capped = collection.capped else {
            let name: Namespace = try invocation.namespace()
            throw DocumentError(.badValue, "tailable cursor requested on non capped collection \(name); use a change stream")
        }
        try collection.checkReadable(by: operation)
        // The planner refuses what needs an index.
        var inOrder: Query = query
        inOrder.hint = natural
        _ = try inOrder.planner(with: [], naturalOrder: collection.naturalOrder).plans()
        (self.collection, self.capped, awaitsData) = (collection, capped, try arguments.bool("awaitData") == true)
        scan = ScanContext(collection.table, filter: query.filter, context: query.context, operation)
        queue = invocation.operation.writeState.cappedQueues.queue(of: capped, on: invocation.runtime.node)
        invocation.operation.writeState.cappedQueues.tailCount.add(1, ordering: .relaxed)
    }

    deinit { operation.writeState.cappedQueues.tailCount.subtract(1, ordering: .relaxed) }

    private var now: UInt64 { operation.runtime.clock.monotonicNanoseconds() }

    /// Prepares for a `getMore`. With `awaitData`, its `maxTimeMS` is how long it waits for a document, and no time limit.
    func begin(_ getMore: Invocation, cursor id: Int64) {
        isCaughtUp = false
        // The command must see the writes that were acknowledged before it.
        pending = nil
        guard awaitsData else { return }
        let end: UInt64 = now + UInt64(getMore.arguments.value("maxTimeMS")?.asExactInt64 ?? 1000) * 1_000_000
        operation.renewDeadline(operation.runtime.admissionControl.documentTimeLimit.map { end + $0 })
        wait = (getMore, id, end)
    }

    /// Call it when the `getMore` has its reply.
    func end() { wait = nil }

    /// Waits until there may be new documents; false if the command is to end without any.
    func awaitMore() async throws(DocumentError) -> Bool {
        guard let (getMore, cursor, end) = wait else { return false }
        operation.releaseMemory()
        let poll: UInt64? = operation.node.proxy.pollInterval(wanted: Self.pollInterval)
        while case let start = now, start < end {
            let timeout: UInt64 = min(end - start, poll ?? Self.checkInterval)
            await queue.wait(after: headVersion, timeout: timeout, on: operation.node.shards[0].executor)
            getMore.connection.noteWait(now - start)
            try operation.checkDeadline()
            try getMore.checkStillWanted(cursor: cursor)
            try checkCollection()
            guard queue.appliedVersion > headVersion || poll.map({ queue.claimPoll(now: now, interval: $0) }) == true else {
                continue
            }
            isCaughtUp = false
            return true
        }
        return false
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        guard !isCaughtUp else { return [] }
        if pending == nil {
            let head: CappedHead = try await currentHead()
            guard position != nil || head.count > 0 else { return nil }
            if let position, head.evicted >= position { throw CappedCollection.positionLost(in: scan.table) }
            pending = (head, CappedCollection.scan(from: (position ?? head.evicted) + 1, through: head.last))
        }
        guard var (head, request) = pending, head.last > position ?? 0 else {
            (pending, isCaughtUp) = (nil, true)
            return []
        }
        request.rowsMax = min(max(wanted, scan.filter.isEmpty ? 1 : 128), 1024)
        request.bytesMax = operation.pageSize
        let result: OrderedScanResult = try await operation.reading { [request] (proxy) throws(ProxyError) in
            try await proxy.scanIndex(request, of: scan.table, at: .quorum)
        }
        var (rows, next): ([DocumentRow], [UInt8]?) = try CappedCollection.rows(of: result)
        let start: Int64 = position ?? head.evicted
        let reached: Int64 = next == nil ? head.last : rows.last?.position ?? start
        if Int64(rows.count) < reached - start {
            // A document is missing. It was deleted, or else evicted by a group that may not have written its head yet.
            try await operation.awaitGroups(in: collection.namespace.database)
            head.evicted = try await capped.head(operation, at: .quorum)?.evicted ?? .max
            if position != nil, head.evicted > start { throw CappedCollection.positionLost(in: scan.table) }
            rows.removeAll { $0.position <= head.evicted }
        }
        if position != nil || reached > head.evicted { position = reached }
        request.after = next
        pending = next == nil ? nil : (head, request)
        isCaughtUp = next == nil && position != nil
        let documents: [Document] = rows.compactMap(\.document)
        if next != nil { operation.notePage(size: documents.reduce(0) { $0 + $1.size }) }
        let matches: [Document] = try await scan.matches(among: documents)
        try scan.note(documents: documents.count, matches: matches.count)
        return matches
    }

    /// The head, once all its documents can be read.
    private func currentHead() async throws(DocumentError) -> CappedHead {
        while true {
            try checkCollection()
            collection = try await operation.catalog.tracked(collection)
            if let head = try await capped.head(operation, at: .quorum) {
                try await queue.awaitApplied(head, in: collection.namespace.database, operation)
                headVersion = head.version
                return head
            }
            if try await !queue.commit([], to: collection, operation) { try await operation.backOff(attempt: 4) }
        }
    }

    private func checkCollection() throws(DocumentError) {
        guard (try? operation.catalog.collection(collection.namespace))?.capped?.headTable.id != capped.headTable.id else {
            return
        }
        throw DocumentError(.queryPlanKilled, "\(collection.namespace) was dropped, renamed or restored; open a new cursor")
    }
}
