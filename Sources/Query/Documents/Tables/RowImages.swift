// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Model
internal import Node

/// Makes the documents of a partition's rows before or after a write, one at a time.
struct RowImages {
    /// A row as `find` shows it, and the field `expiry` of its event.
    struct Image: Equatable {
        let document: Document
        let expiry: Document?

        var id: [UInt8]? { withExtendedLifetime(document) { document.first?.bytes.array } }
        var size: Int { document.size }

        static func == (a: Image, b: Image) -> Bool { a.document.array == b.document.array && a.expiry?.array == b.expiry?.array }
    }

    /// The static columns as a document of their own.
    private(set) var statics: Image?
    private let change: PartitionChange
    private let staticKey: [UInt8]
    private let rows: [PartitionChange.Row]
    private let plainMaker: RowDocuments
    /// It has read the static row.
    private var maker: RowDocuments
    private var staticExpiry: RowExpiry?

    init(_ rows: [PartitionChange.Row], of change: PartitionChange) throws(MalformedBytes) {
        self.change = change
        staticKey = change.partition + [Key.staticRow]
        self.rows = rows
        plainMaker = RowDocuments(change.table, now: change.now)
        maker = plainMaker
        guard let (key, fragment) = rows.first, key == staticKey else { return }
        var documents: [Document] = []
        staticExpiry = try Self.add(fragment, at: staticKey, of: change, to: &maker, &documents)
        var alone = maker
        try alone.endPartition(&documents)
        statics = documents.last.map { Image(document: $0, expiry: staticExpiry?.document(with: nil)) }
    }

    /// Nil if the row has no document. The static row has one only if no other row does.
    func image(of row: PartitionChange.Row?, withStatics: Bool = true) throws(MalformedBytes) -> Image? {
        guard let (key, fragment) = row else { return nil }
        guard key != staticKey else {
            for other in rows.dropFirst() where try image(of: other, withStatics: false) != nil { return nil }
            return statics
        }
        var documents: [Document] = []
        var maker = withStatics ? maker : plainMaker
        let expiry = try Self.add(fragment, at: key, of: change, to: &maker, &documents)
        return documents.last.map { Image(document: $0, expiry: expiry.document(with: withStatics ? staticExpiry : nil)) }
    }

    private static func add(
        _ fragment: [UInt8],
        at key: [UInt8],
        of change: PartitionChange,
        to maker: inout RowDocuments,
        _ documents: inout [Document]
    ) throws(MalformedBytes) -> RowExpiry {
        try fragment.withView { (view) throws(MalformedBytes) in
            try key.withView { (key) throws(MalformedBytes) in try maker.add(key: key, fragment: view, to: &documents) }
            return try RowExpiry(view, of: change.table, now: change.now)
        }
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
