// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Cluster
internal import DocumentQuery
internal import Environment
internal import Node
internal import Synchronization

/// Turns the matches of an ordinary plan into those of a snapshot.
///
/// After each page it learns which of the documents that it depends on have changed. It drops those from the page, and merges in their states in the
/// snapshot. Of the transaction's own writes it has those that were made before its first page; `OwnWritesStream` adds the rest.
final class SnapshotStream: DocumentStream {
    /// The document is nil if the overlay has evicted it.
    private typealias Match = (key: [UInt8], id: [UInt8], document: Document?)

    private var input: (any DocumentStream)?
    private let view: CollectionSnapshot
    private let plan: QueryPlan
    private let isOrdered: Bool
    private let query: Query
    private let collection: Collection
    private let scan: ScanContext
    private var operation: Operation { scan.operation }
    /// The matches from the overlays that have not been given yet, the next one last.
    private var pending: [Match] = []
    /// The matches that come next, in their order.
    private var ready: ArraySlice<Match> = []
    /// How much of the overlays' logs it has taken; nil before the first page.
    private var taken: (writes: Int, changes: Int)?
    /// The hashed `_id` of the stored documents that were given, since they may yet change and turn up in the overlay.
    private var given: Set<UInt128> = []
    /// About the bytes of the overlays' matches, without their documents.
    private var keySize: Int = 0
    private var droppedCount: Int = 0
    private let seed: UInt64
    private let lease: MemoryLease

    /// - Parameter isOrdered: whether `input` has the plan's order, and the result must keep it.
    init(
        _ input: any DocumentStream,
        of plan: QueryPlan,
        isOrdered: Bool,
        _ query: Query,
        in collection: Collection,
        _ view: CollectionSnapshot,
        _ scan: ScanContext
    ) {
        (self.input, self.plan, self.isOrdered, self.query) = (input, plan, isOrdered, query)
        (self.collection, self.view, self.scan) = (collection, view, scan)
        (seed, lease) = (scan.operation.runtime.random.next(), MemoryLease("the snapshot read", query.context))
    }

    /// Whether all pages so far have come from this node's replica. Only ordinary indexes are read there.
    private var isOwn: Bool {
        scan.hasReadOnlyOwnReplica && plan.nearest == nil && plan.scans.allSatisfy { $0.indexScan?.index.isText == false }
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        if ready.isEmpty, let input {
            // Pages grow while their documents are dropped.
            let page = try await input.next(wanted: max(wanted, droppedCount))
            let isLast = page == nil || (input as? any PlanStream)?.isAtEnd == true
            let isUnchanged = try view.isUnchanged(isOwn: isOwn, operation)
            if isLast, isUnchanged, view.writes.entries.isEmpty, view.changes.entries.isEmpty {
                self.input = nil
                given = []
                return page
            }
            ready = try await merge(page ?? [], isLast: isLast, isUnchanged: isUnchanged, wanted: wanted)[...]
        } else if ready.isEmpty {
            guard !pending.isEmpty else { return nil }
            ready = (0..<min(max(wanted, 1), pending.count, 1024)).map { _ in pending.removeLast() }[...]
        }
        let missing: [[UInt8]] = ready.prefix(1024).compactMap { $0.document == nil ? $0.id : nil }
        let evicted: [[UInt8]: Document] = missing.isEmpty ? [:] : try await view.rebuildEvicted(among: missing[...], operation)
        var documents: [Document] = []
        documents.reserveCapacity(ready.count)
        while let match = ready.first, let document = match.document ?? evicted[match.id] {
            documents.append(document)
            ready.removeFirst()
        }
        // A slice keeps its whole array.
        if ready.isEmpty { ready = [] }
        return documents
    }

    /// Returns the matches of the snapshot up to the end of a page of the stored ones.
    private func merge(_ page: [Document], isLast: Bool, isUnchanged: Bool, wanted: Int) async throws(DocumentError) -> [Match] {
        let found: [(id: [UInt8], document: Document)] = try await operation.compactMap(page, size: \.size) {
            (DocumentRow.id(of: $0), $0)
        }
        if !isUnchanged, !operation.runtime.planted.contains(.scanWithoutOverlay) {
            try await view.findChanges(
                of: decidingPaths(isLast: isLast),
                among: found.map(\.id).filter { !isWritten($0) },
                reported: scan.takeWriteTimes(),
                isOwn: isOwn,
                operation
            )
        }
        try await takeOverlays()
        let stored: [(match: Match, hash: UInt128)] = try await operation.compactMap(found, size: \.document.size) {
            (each) throws(DocumentError) in
            let (id, document) = each
            guard view.changes.entries[id] == nil, !isWritten(id) else { return nil }
            return ((pending.isEmpty ? [] : try key(of: document, id), id, document), hash(id))
        }
        droppedCount += page.count - stored.count
        var matches: [Match] = []
        matches.reserveCapacity(stored.count)
        for (match, hash) in stored where isLast || given.insert(hash).inserted {
            while isOrdered, let next = pending.last, next.key.lexicographicallyPrecedes(match.key) {
                matches.append(pending.removeLast())
            }
            matches.append(match)
        }
        // A query with a limit should not need another page because the last document of this one has changed.
        if !isLast, !pending.isEmpty, let (id, document) = found.last, stored.last?.hash != hash(id) {
            let end: [UInt8] = try await operation.run { () throws(DocumentError) in try key(of: document, id) }
            while matches.count < wanted, let next = pending.last, !isOrdered || !end.lexicographicallyPrecedes(next.key) {
                matches.append(pending.removeLast())
            }
        }
        if isLast { (self.input, given) = (nil, []) }
        try await lease.wait(for: 48 * given.count + keySize)
        return matches
    }

    /// The fields whose changes can hide a match of the snapshot from the plan, or delay it; nil if those of any can.
    private func decidingPaths(isLast: Bool) -> [String]? {
        guard query.filter.testsOnlyPaths else { return nil }
        var paths = query.filter.paths
        let mayMiss = scan.isPiecemeal.load(ordering: .relaxed)
        guard mayMiss || query.hint != nil || isOrdered && !isLast else { return paths }
        if plan.breaksTies { paths += plan.order?.tiePaths ?? [] }
        for case let index? in plan.scans.map(\.indexScan?.index) {
            guard !index.isWildcard, !index.isText, index.partialFilter?.testsOnlyPaths != false else { return nil }
            paths += index.keyPattern.map(\.name) + (index.partialFilter?.paths ?? [])
        }
        return paths
    }

    private func isWritten(_ id: [UInt8]) -> Bool { view.writes.entries[id].map { $0.sequence < taken?.writes ?? .max } ?? false }

    /// Adds the matches among the overlays' new documents to `pending`.
    private func takeOverlays() async throws(DocumentError) {
        let (known, now): (Int?, Int) = (taken?.changes, view.changes.log.count)
        taken = (taken?.writes ?? view.writes.log.count, now)
        guard known.map({ $0 < now }) ?? (now + view.writes.log.count > 0) else { return }
        let candidates: (own: [Document], others: [[UInt8]]) = try await operation.run { () throws(DocumentError) in
            let own: [[UInt8]] = known == nil ? try view.writes.candidates(for: plan, in: collection) : []
            let others: [[UInt8]] =
                if let known { Array(view.changes.log[known...]) } else { try view.changes.candidates(for: plan, in: collection) }
            try charge(16 * others.count)
            return (
                own.compactMap { view.writes.entries[$0]?.document }, others.filter { !isWritten($0) && !given.contains(hash($0)) }
            )
        }
        try view.reserve()
        var matches: [Match] = try await self.matches(among: candidates.own, in: view.writes)
        try await view.forEachPage(ofChanged: candidates.others, operation) { (documents) async throws(DocumentError) in
            matches += try await self.matches(among: documents, in: view.changes)
            try await lease.wait(for: 48 * given.count + keySize)
        }
        guard !matches.isEmpty else { return }
        pending = try await operation.run { () throws(DocumentError) in
            try charge(32 * (pending.count + matches.count))
            return (pending + matches).sorted { $1.key.lexicographicallyPrecedes($0.key) }
        }
    }

    private func matches(among documents: [Document], in overlay: Overlay) async throws(DocumentError) -> [Match] {
        let found: [Match] = try await operation.compactMap(documents, size: \.size) { (document) throws(DocumentError) in
            // A hinted index decides too, since it may lack matches.
            guard try query.filter.matches(document) else { return nil }
            if query.hint != nil, try !plan.reaches(document) { return nil }
            let id: [UInt8] = DocumentRow.id(of: document)
            return (try key(of: document, id), id, overlay.entries[id]?.isEvicted == true ? nil : document)
        }
        keySize += found.reduce(0) { $0 + $1.key.count + 128 }
        return found
    }

    private func key(of document: Document, _ id: [UInt8]) throws(DocumentError) -> [UInt8] {
        isOrdered ? try plan.position(of: document, id) : id
    }

    private func hash(_ id: [UInt8]) -> UInt128 { UInt128(hashing: id, seed: seed) }
}

extension QueryPlan {
    /// Bytes that sort as a match does in the answer.
    func position(of document: Document, _ id: [UInt8]) throws(DocumentError) -> [UInt8] { try order?.key(of: document) ?? id }
}

extension UInt128 {
    init(hashing id: [UInt8], seed: UInt64) {
        self = id.withView { UInt128(Checksum.xxh3($0, seed: seed)) << 64 | UInt128(Checksum.xxh3($0, seed: ~seed)) }
    }
}

/// Reads documents of a snapshot by `_id`. Their versions tell whether the history is needed.
final class SnapshotLookup: DocumentStream {
    private var ids: ArraySlice<[UInt8]>
    private let view: CollectionSnapshot
    private let scan: ScanContext

    init(_ ids: [[UInt8]], _ view: CollectionSnapshot, _ scan: ScanContext) {
        (self.ids, self.view, self.scan) = (ids[...], view, scan)
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        guard !ids.isEmpty else { return nil }
        let rows =
            ids.count == 1
            ? [try await view.read(ids[ids.startIndex], scan.operation)] : try await view.read(leading: ids, scan.operation)
        ids = ids.dropFirst(rows.count)
        let documents: [Document] = rows.compactMap(\.document)
        let matches: [Document] = try await scan.matches(among: documents)
        try scan.note(keys: documents.count, documents: documents.count, matches: matches.count)
        return matches
    }
}
