// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment

/// Gives the later batches of a cursor the writes that its transaction has made since the query began.
///
/// It drops the written documents from its input, and merges in those that now match ahead of its position. None comes twice.
final class OwnWritesStream: DocumentStream {
    private typealias Match = (key: [UInt8], id: [UInt8])

    private let input: any DocumentStream
    private let plan: QueryPlan
    private let query: Query
    private let writes: Overlay
    private let operation: Operation
    /// How much of the log of writes it has taken.
    private var logCount: Int
    /// The documents that were written since the query began, each with whether it may still take the place of its old version.
    private var written: [[UInt8]: Bool] = [:]
    /// The matches among `written` that are still to come, the next one last.
    private var pending: [Match] = []
    private var unread: ArraySlice<Document> = []
    private var isInputOver: Bool = false
    /// The documents that were returned last. Most queries end with one page, so they join `returned` only if need be.
    private var lastPage: [Document] = []
    /// Hashes of `_id`.
    private var returned: Set<UInt128> = []
    /// The sort key of the last document in `returned`.
    private var position: [UInt8] = []
    /// About the bytes of `written` and `pending`.
    private var keySize: Int = 0
    private var heldSize: Int = 0 {
        didSet { operation.notePending(heldSize - oldValue) }
    }
    private lazy var seed: UInt64 = operation.runtime.random.next()
    private lazy var lease: MemoryLease = MemoryLease("the cursor of a transaction", query.context)

    /// Nil if the query gives its result at once. As in MongoDB, that holds for a sort without an index too.
    init?(_ input: any DocumentStream, of plan: QueryPlan, _ query: Query, writes: Overlay, _ operation: Operation) {
        let isBlocking = input is SortStream && query.sort.map { $0.natural == nil && $0.source.first?.name != "_id" } == true
        guard operation.transaction != nil, !operation.isWrite, query.needsOrder, query.limit != 1, !isBlocking else { return nil }
        self.input = input
        self.plan = plan
        self.query = query
        self.writes = writes
        self.operation = operation
        logCount = writes.log.count
    }

    deinit { operation.notePending(-heldSize) }

    var spills: SpillCounts? { input.spills }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        if unread.isEmpty, !isInputOver {
            if let page = try await input.next(wanted: wanted) { unread = page[...] } else { isInputOver = true }
        }
        if unread.isEmpty, pending.isEmpty, logCount == writes.log.count { return isInputOver ? nil : [] }
        if !lastPage.isEmpty { try await recordLastPage() }
        if logCount < writes.log.count { try await takeWrites() }
        if !returned.isEmpty || keySize > 0 { try await lease.wait(for: 48 * returned.count + keySize) }
        if written.isEmpty {
            lastPage = Array(unread.prefix(max(wanted, 1)))
            unread.removeFirst(lastPage.count)
        } else {
            try await operation.run { () throws(DocumentError) in try merge(count: min(max(wanted, 1), 1024)) }
        }
        // A slice keeps its whole array.
        if unread.isEmpty { unread = [] }
        heldSize = max(unread.isEmpty ? 0 : heldSize, lastPage.reduce(0) { $0 + $1.size + 64 })
        return lastPage
    }

    func rewind(by count: Int) -> Bool {
        guard count <= lastPage.count else { return false }
        let unsent = lastPage.suffix(count)
        lastPage.removeLast(count)
        unread.insert(contentsOf: unsent, at: unread.startIndex)
        for document in unsent where !written.isEmpty { written[DocumentRow.id(of: document)]? = true }
        heldSize = (lastPage + unread).reduce(0) { $0 + $1.size + 64 }
        return true
    }

    private func recordLastPage() async throws(DocumentError) {
        try await operation.run { () throws(DocumentError) in
            try charge(32 * lastPage.count)
            if let last = lastPage.last { position = try plan.position(of: last, DocumentRow.id(of: last)) }
            for document in lastPage { returned.insert(UInt128(hashing: DocumentRow.id(of: document), seed: seed)) }
        }
        lastPage = []
    }

    /// Finds the places of the documents that were written since the last batch.
    private func takeWrites() async throws(DocumentError) {
        let (ids, oldKeys) = try await operation.run { () throws(DocumentError) in
            try charge(32 * (writes.log.count - logCount + pending.count))
            return (Set(writes.log[logCount...]), Dictionary(pending.map { ($0.id, $0.key) }) { first, _ in first })
        }
        let matches = try await operation.compactMap(Array(ids), size: { writes.entries[$0]?.document?.size ?? 0 }) {
            (id) throws(DocumentError) -> Match? in
            if written.updateValue(true, forKey: id) == nil { keySize += id.count + 64 }
            // A search by distance has no sort keys, so its documents keep their places.
            guard plan.nearest == nil, let document = try match(id) else { return nil }
            let key = try plan.position(of: document, id)
            let staysPending = oldKeys[id].map { query.sort == nil || $0 == key } == true
            guard plan.order == nil || staysPending || position.lexicographicallyPrecedes(key) else { return nil }
            written[id] = false
            return (key, id)
        }
        logCount = writes.log.count
        try await operation.run { () throws(DocumentError) in
            try charge(32 * (pending.count + matches.count))
            keySize -= pending.reduce(0) { $0 + $1.key.count + 64 }
            pending = (pending.filter { !ids.contains($0.id) } + matches).sorted { $1.key.lexicographicallyPrecedes($0.key) }
            keySize += pending.reduce(0) { $0 + $1.key.count + 64 }
        }
    }

    /// A written document, if it matches and has not been returned.
    private func match(_ id: [UInt8]) throws(DocumentError) -> Document? {
        guard !returned.contains(UInt128(hashing: id, seed: seed)), let document = writes.entries[id]?.document,
            try query.filter.matches(document)
        else { return nil }
        if query.hint != nil, plan.nearest == nil, try !plan.reaches(document) { return nil }
        return document
    }

    /// Fills `lastPage` as far as the input has been read. If `Work` stops it, it can be repeated.
    private func merge(count: Int) throws(DocumentError) {
        while lastPage.count < count {
            try charge(64)
            let stored = unread.first.map { (id: DocumentRow.id(of: $0), document: $0) }
            if let (id, old) = stored, let keepsPlace = written[id] {
                // An index of arrays does not follow the sort keys, so a document may be due although its key has been passed.
                var new = keepsPlace ? try match(id) : nil
                if let sort = plan.order?.sort, let moved = new, try sort.key(of: moved) != sort.key(of: old) { new = nil }
                try charge(0)
                if let new { lastPage.append(new) }
                written[id] = false
                unread.removeFirst()
                continue
            }
            var isPendingNext = stored == nil && isInputOver
            if let stored, let next = pending.last {
                isPendingNext = try next.key.lexicographicallyPrecedes(plan.position(of: stored.document, stored.id))
                try charge(0)
            }
            if isPendingNext, let next = pending.popLast() {
                if let document = writes.entries[next.id]?.document { lastPage.append(document) }
            } else if let document = unread.popFirst() {
                lastPage.append(document)
            } else {
                return
            }
        }
    }
}
