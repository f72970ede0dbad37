// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Cluster
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Deletes the documents that a TTL index says have expired, one page at a time.
///
/// Each node deletes those whose first live replica it is. If two nodes disagree about that, one of them finds nothing to delete.
final class ExpiryPass {
    /// Two times that are so many microseconds apart may be from the same clock.
    private static let clockTolerance: Int64 = 60_000_000

    let table: TableSchema
    let index: Collection.Index
    private let operation: Operation
    private let writer: DocumentWriter
    private let path: String
    private let seconds: Int64
    /// The time up to which the clock is beyond doubt, in microseconds.
    private let trusted: Int64
    /// What has expired by the present, and by `trusted`.
    private let expired: Filter
    private let surelyExpired: Filter
    private var scan: OrderedScan

    /// Nil unless documents expire by that index.
    init?(_ index: Collection.Index, of collection: Collection, _ operation: Operation) throws(DocumentError) {
        guard let lifetime = index.definition.expireAfterSeconds, let field = index.definition.keyPattern.first else { return nil }
        // The transaction that has added the index may still abort.
        guard index.schema.id < collection.table.definitionMark?.firstIndex ?? .max else { return nil }
        let seconds = Int64(lifetime)
        let cutoff = Self.date(seconds, before: operation.environment.expiryClock.microseconds(.short))
        let trusted = operation.environment.expiryClock.finalMicroseconds
        expired = try Self.filter(field.name, upTo: cutoff, operation)
        surelyExpired = try Self.filter(field.name, upTo: Self.date(seconds, before: trusted), operation)
        (table, writer, path) = (collection.table, DocumentWriter(collection, operation), field.name)
        (self.index, self.operation, self.seconds, self.trusted) = (index, operation, seconds, trusted)
        scan = OrderedScan(index: index.schema.id, ranges: [Self.dates(upTo: cutoff, isDescending: field.value.compare(0) < 0)])
        scan.rowsMax = 256
    }

    /// Deletes the next documents, and returns whether more may follow.
    func takeTurn() async throws(DocumentError) -> Bool {
        try operation.checkDeadline()
        defer { operation.releaseMemory() }
        guard Self.has(index, in: table, on: operation.node), let page = try await nextPage() else { return false }
        var changes: [DocumentChange] = []
        for found in page.rows {
            let row = try DocumentRow(found.fragment, knownVersion: nil)
            if let document = row.document, try isDue(document, writtenAt: row.version) { changes.append(deletion(of: document)) }
        }
        _ = try await writer.apply(changes, isOrdered: false)
        scan.after = page.next
        return page.next != nil
    }

    private func nextPage() async throws(DocumentError) -> IndexPage? {
        let proxy = operation.proxy
        let tokens = proxy.primaryTokens(of: table.keyspace)
        guard !tokens.isEmpty else { return nil }
        if case .page(let page)? = try? await proxy.scanOwnIndex(scan, of: table, tokens: tokens) { return page }
        // This node has not built the index, or cannot read its copy. Other replicas may.
        var filtered = scan
        filtered.predicate = { key, _ in tokens.contains { $0.contains(Key.token(of: key)) } }
        let result = try await DocumentError.translating { () throws(ProxyError) in
            try await proxy.scanIndex(filtered, of: table, at: .one)
        }
        return if case .page(let page) = result { page } else { nil }
    }

    /// While a jump is in doubt, the new time counts only for documents that were written since, with a date that agrees with it.
    private func isDue(_ document: Document, writtenAt time: Int64) throws(DocumentError) -> Bool {
        if try surelyExpired.matches(document) { return true }
        guard time > trusted + Self.clockTolerance else { return false }
        return try !Self.filter(path, upTo: Self.date(seconds, before: time - Self.clockTolerance), operation).matches(document)
    }

    /// The scan's copy may be out of date, so the write decides again.
    private func deletion(of document: Document) -> DocumentChange {
        let (node, table, index, expired, surelyExpired) = (operation.node, table, index, expired, surelyExpired)
        return DocumentChange(id: DocumentRow.id(of: document), isDeletion: true) { (current) throws(DocumentError) in
            guard Self.has(index, in: table, on: node), let current,
                try (current == document ? expired : surelyExpired).matches(current),
                try index.definition.partialFilter?.matches(current) ?? true
            else { return (.keep, WriteResult()) }
            return (.delete, WriteResult(count: 1))
        }
    }

    /// The index may have been changed since the pass began, or the collection replaced by another of its name.
    private static func has(_ index: Collection.Index, in table: TableSchema, on node: Node) -> Bool {
        node.schema.liveTable(id: table.id)?.indexes.contains(index.schema) == true
    }

    private static func date(_ seconds: Int64, before microseconds: Int64) -> Value { .date(microseconds / 1000 - seconds * 1000) }

    private static func filter(_ path: String, upTo date: Value, _ operation: Operation) throws(DocumentError) -> Filter {
        try Filter([path: ["$lte": date]], context: operation.context)
    }

    /// The terms of all dates up to `cutoff`.
    ///
    /// The `_id` that ends a term never starts with 0xFF.
    private static func dates(upTo cutoff: Value, isDescending: Bool) -> KeyBounds {
        var (oldest, newest) = ([UInt8](), [UInt8]())
        OrderedKey.append(.date(.min), descending: isDescending, to: &oldest)
        OrderedKey.append(cutoff, descending: isDescending, to: &newest)
        return KeyBounds(lower: isDescending ? newest : oldest, upper: (isDescending ? oldest : newest) + [0xFF])
    }
}
