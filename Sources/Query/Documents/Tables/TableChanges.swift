// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Model
internal import Node
internal import Synchronization

/// Records the changes of CQL tables with `cdc` as changes of their rows' documents.
final class TableChanges: ChangeRecorder {
    /// A row as `find` shows it, and the field `expiry` of its event.
    private struct Image {
        let document: Document
        let expiry: Document?

        var id: [UInt8]? { withExtendedLifetime(document) { document.first?.bytes.array } }
    }

    private let feeds: ChangeFeeds
    /// The keyspaces whose events are being written for a waiting write.
    private let finishing: Mutex<Set<String>> = Mutex([])

    init(_ feeds: ChangeFeeds) { self.feeds = feeds }

    func historyRows(of change: PartitionChange, in history: TableSchema) throws(MalformedBytes) -> [UInt8] {
        let (before, after) = (try Self.images(of: change.before, in: change), try Self.images(of: change.after, in: change))
        var mutation: RowMutation = RowMutation(timestamp: change.timestamp)
        let keys: [[UInt8]] = Set(before.keys).union(after.keys).sorted { $0.lexicographicallyPrecedes($1) }
        var changes: [(old: Image?, new: Image?)] = []
        for key in keys {
            let (old, new): (Image?, Image?) = (before[key], after[key])
            guard old?.document.array != new?.document.array || old?.expiry?.array != new?.expiry?.array else { continue }
            // A decimal in the key takes the scale that was written last, and consumers rely on an `_id` that never changes.
            let hasNewID: Bool = old != nil && new != nil && old?.id != new?.id
            changes += hasNewID ? [(old, nil), (nil, new)] : [(old, new)]
        }
        for (index, (old, new)) in changes.enumerated() {
            mutation.record(
                old == nil ? .insert : new == nil ? .delete : .update,
                before: old?.document,
                after: new?.document,
                details: new?.expiry.map { ["expiry": .document($0)] },
                group: (change.group ?? change.table.id.bytes, index),
                wallTime: change.wallTime,
                besides: change.partition + [Key.clustered, Key.endRow],
                of: change.table,
                in: history
            )
        }
        return mutation.bytes
    }

    /// By row key. Static columns without rows have the key of the static row.
    private static func images(
        of rows: [PartitionChange.Row],
        in change: PartitionChange
    ) throws(MalformedBytes) -> [[UInt8]: Image] {
        var maker: RowDocuments = RowDocuments(change.table, now: change.now)
        let staticKey: [UInt8] = change.partition + [Key.staticRow]
        var (images, documents): ([[UInt8]: Image], [Document]) = ([:], [])
        var statics: RowExpiry?
        for (key, fragment) in rows {
            let expiry: RowExpiry = try fragment.withView { (view) throws(MalformedBytes) in
                try key.withView { (key) throws(MalformedBytes) in try maker.add(key: key, fragment: view, to: &documents) }
                return try RowExpiry(view, of: change.table, now: change.now)
            }
            if key == staticKey { statics = expiry }
            if let document = documents.popLast() {
                images[key] = Image(document: document, expiry: expiry.document(with: statics))
            }
        }
        try maker.endPartition(&documents)
        if let document = documents.last { images[staticKey] = Image(document: document, expiry: statics?.document(with: nil)) }
        return images
    }

    func noteWrite(in keyspace: String) { feeds.noteWrite(in: keyspace) }

    // MARK: Schema changes

    func delaysWrites(to table: TableSchema, in schema: Schema, of node: Node) -> Bool {
        guard CatalogEvents.precede(table, in: schema) else { return false }
        guard finishing.withLock({ $0.insert(table.keyspace).inserted }) else { return true }
        Task(executorPreference: node.shards[0].executor) { [self] in
            await writeEvents(in: table.keyspace, of: node)
            finishing.withLock { _ = $0.remove(table.keyspace) }
        }
        return true
    }

    func hasHistory(_ keyspace: String, in schema: Schema) -> Bool { History(keyspace, in: schema) != nil }

    func startHistory(_ keyspace: String, of node: Node) async -> String? {
        guard node.schema.keyspaces[keyspace] != nil else { return "the keyspace was dropped" }
        do throws(DocumentError) { _ = try await History.start(keyspace, Catalog(node: node), node.proxy) } catch {
            return error.message
        }
        return nil
    }

    func addingEvents(to edits: [SchemaEdit], in schema: Schema, of node: Node) -> [SchemaEdit] {
        CatalogEvents.addingTableEvents(to: edits, in: schema, newID: Catalog(node: node).newID)
    }

    func writeEvents(in keyspace: String, of node: Node) async {
        try? await CatalogEvents.finish(in: keyspace, Catalog(node: node))
        feeds.noteWrite(in: keyspace)
    }
}

/// When a row and its values expire. Times are seconds since 1970, and `Int64.max` is never.
private struct RowExpiry {
    private var row: Int64 = .min
    /// The columns that have an expiring cell.
    private var fields: [(String, Value)] = []

    init(_ fragment: ByteView, of table: TableSchema, now: Int64) throws(MalformedBytes) {
        var reader: RowFragment = try RowFragment(fragment)
        if let liveness = reader.liveness, liveness.isLive(at: now) { row = liveness.ttl == 0 ? .max : liveness.expiry }
        var columns: [(column: ColumnSchema, times: [Int64])] = []
        while let cell = try reader.nextCell() {
            guard cell.isLive(at: now), !table.dropTimes.hides(cell), let column = table.column(id: cell.column) else { continue }
            let time: Int64 = cell.flags.contains(.expiring) ? cell.localTime : .max
            row = max(row, time)
            if columns.last?.column.id != column.id { columns.append((column, [])) }
            columns[columns.count - 1].times.append(time)
        }
        for (column, times) in columns where times.contains(where: { $0 != .max }) {
            let value: Value = times.allSatisfy { $0 == times[0] } ? Self.date(times[0]) : .array(times.map(Self.date))
            fields.append((RowDocuments.fieldName(of: column, in: table), value))
        }
    }

    private static func date(_ time: Int64) -> Value {
        time == .max ? .null : .date(min(max(time, 0), .max / 1000) * 1000)
    }

    /// Nil if nothing expires.
    func document(with statics: RowExpiry?) -> Document? {
        let all: [(String, Value)] = (statics?.fields ?? []) + fields
        return row == .max && all.isEmpty ? nil : ["document": Self.date(row), "fields": .document(Document(all))]
    }
}
