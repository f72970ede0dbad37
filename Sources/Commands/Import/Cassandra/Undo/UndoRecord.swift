// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import ToolSupport

/// What a repair changes in one row, or in its static columns.
struct SavedRow: Sendable {
    /// The change of one cell, one whole list or the row's marker.
    struct Change: Sendable {
        /// Empty for the marker. If that has nothing in `after`, the whole row is deleted.
        var column: String = ""
        /// Tells the cells of one column apart.
        var slot: [UInt8] = []
        var before: [ComparedCell] = []
        var after: [ComparedCell] = []
        /// The latest timestamp of the repair's values and tombstones there.
        var time: Int64
    }

    let key: ComparedTable.RowKey
    /// When the TTLs were read, in seconds since 1970.
    let second: Int64
    let changes: [Change]
}

/// A table as it was when the repair changed it.
struct SavedTable: Sendable {
    struct Column: Sendable {
        let name: String
        /// A column that is dropped and added again gets another one.
        let id: UInt32
        let definition: String
    }

    let name: TableName
    /// It differs in another cluster, and after a TRUNCATE.
    let storageID: UUID
    let keyDefinitions: [String]
    let columns: [Column]
}

extension SavedTable {
    init(_ table: ComparedTable, _ schema: TableSchema) {
        let columns = table.columns.map(\.column).filter { !$0.isKey }.map {
            Column(name: $0.name, id: schema.column($0.name)?.id ?? .max, definition: $0.definition)
        }
        self.init(name: table.name, storageID: schema.storageID, keyDefinitions: table.keys.map(\.definition), columns: columns)
    }

    var hasCounters: Bool { columns.contains { $0.definition.split(separator: " ").first == "counter" } }
}

/// One record of an undo file. docs/internals/formats/tools.md has the format.
enum UndoRecord {
    /// The first record, with the time of the run in microseconds since 1970.
    case run(startTime: Int64)
    case table(SavedTable)
    case row(SavedRow, tableOffset: Int)
    /// The target has acknowledged the change of the row whose record is at this offset.
    case confirmation(rowOffset: Int)
    case end

    private enum Kind: UInt8 {
        case run = 1
        case table, row, confirmation, end
    }

    static let title: [UInt8] = Array("tholos-repair-undo 1\n".utf8)
    static let headerSize: Int = 16

    /// The record with its header.
    var framed: [UInt8] {
        var body = ByteWriter()
        encode(to: &body)
        var frame = ByteWriter(capacity: Self.headerSize + body.count)
        frame.appendLittleEndian(UInt32(body.count))
        let lengthCheck = Self.check(ofLength: frame.view)
        frame.appendLittleEndian(lengthCheck)
        frame.appendLittleEndian(Checksum.xxh3(body.view))
        frame.append(body.view)
        return frame.array
    }

    /// The length and the checksum of a record's body; nil if the header is damaged.
    static func header(_ bytes: ByteView) -> (length: Int, checksum: UInt64)? {
        var reader = ByteReader(bytes)
        guard let length = try? reader.readLittleEndian(UInt32.self), let lengthCheck = try? reader.readLittleEndian(UInt32.self),
            let checksum = try? reader.readLittleEndian(UInt64.self), lengthCheck == check(ofLength: bytes.prefix(4))
        else { return nil }
        return (Int(length), checksum)
    }

    /// A hash of the primary key, without decoding the rest; nil if the body is not that of a row.
    static func keyHash(ofRow body: ByteView) -> UInt64? {
        var reader = ByteReader(body)
        guard (try? reader.readByte()) == Kind.row.rawValue, let key = try? reader.readLengthPrefixed() else { return nil }
        return Checksum.xxh3(key)
    }

    init(_ body: ByteView) throws(MalformedBytes) {
        var reader = ByteReader(body)
        switch Kind(rawValue: try reader.readByte()) {
        case .run: self = .run(startTime: try reader.readSignedVarint())
        case .table:
            let name = TableName(keyspace: try reader.text(), table: try reader.text())
            let storageID = try reader.readUUID()
            let keys = try reader.list { (reader) throws(MalformedBytes) in try reader.text() }
            let columns = try reader.list { (reader) throws(MalformedBytes) in
                SavedTable.Column(
                    name: try reader.text(),
                    id: UInt32(clamping: try reader.readVarint()),
                    definition: try reader.text()
                )
            }
            self = .table(SavedTable(name: name, storageID: storageID, keyDefinitions: keys, columns: columns))
        case .row:
            var parts = ByteReader(try reader.readLengthPrefixed())
            let key = try parts.list { (parts) throws(MalformedBytes) in try parts.bytes() }
            let (tableOffset, second) = (try reader.readCount(), try reader.readSignedVarint())
            let changes = try reader.list { (reader) throws(MalformedBytes) in
                SavedRow.Change(
                    column: try reader.text(),
                    slot: try reader.bytes(),
                    before: try reader.cells(),
                    after: try reader.cells(),
                    time: try reader.readSignedVarint()
                )
            }
            self = .row(SavedRow(key: key, second: second, changes: changes), tableOffset: tableOffset)
        case .confirmation: self = .confirmation(rowOffset: try reader.readCount())
        case .end: self = .end
        case nil: throw MalformedBytes(offset: 0, expected: "the kind of a record")
        }
    }

    private func encode(to body: inout ByteWriter) {
        switch self {
        case .run(let startTime):
            body.append(Kind.run.rawValue)
            body.appendSignedVarint(startTime)
        case .table(let table):
            body.append(Kind.table.rawValue)
            body.put(text: table.name.keyspace)
            body.put(text: table.name.table)
            body.appendUUID(table.storageID)
            body.appendVarint(table.keyDefinitions.count)
            for definition in table.keyDefinitions { body.put(text: definition) }
            body.appendVarint(table.columns.count)
            for column in table.columns {
                body.put(text: column.name)
                body.appendVarint(UInt64(column.id))
                body.put(text: column.definition)
            }
        case .row(let row, let tableOffset):
            var key = ByteWriter()
            key.appendVarint(row.key.count)
            for part in row.key { key.put(bytes: part) }
            body.append(Kind.row.rawValue)
            body.appendLengthPrefixed(key.view)
            body.appendVarint(tableOffset)
            body.appendSignedVarint(row.second)
            body.appendVarint(row.changes.count)
            for change in row.changes {
                body.put(text: change.column)
                body.put(bytes: change.slot)
                body.put(cells: change.before)
                body.put(cells: change.after)
                body.appendSignedVarint(change.time)
            }
        case .confirmation(let rowOffset):
            body.append(Kind.confirmation.rawValue)
            body.appendVarint(rowOffset)
        case .end: body.append(Kind.end.rawValue)
        }
    }

    private static func check(ofLength bytes: ByteView) -> UInt32 { UInt32(truncatingIfNeeded: Checksum.xxh3(bytes)) }
}

extension ByteWriter {
    fileprivate mutating func put(bytes: [UInt8]) {
        appendVarint(bytes.count)
        append(bytes)
    }

    fileprivate mutating func put(text: String) { put(bytes: Array(text.utf8)) }

    fileprivate mutating func put(cells: [ComparedCell]) {
        appendVarint(cells.count)
        for cell in cells {
            put(bytes: cell.path)
            put(bytes: cell.value)
            appendSignedVarint(cell.time ?? 0)
            appendVarint(Int(max(0, cell.timeToLive)))
        }
    }
}

extension ByteReader {
    fileprivate mutating func bytes() throws(MalformedBytes) -> [UInt8] { try readLengthPrefixed().array }

    fileprivate mutating func text() throws(MalformedBytes) -> String { String(decoding: try bytes(), as: UTF8.self) }

    fileprivate mutating func list<Element>(
        _ element: (inout ByteReader) throws(MalformedBytes) -> Element
    ) throws(MalformedBytes) -> [Element] {
        var elements: [Element] = []
        for _ in 0..<(try readCount(max: remaining)) { elements.append(try element(&self)) }
        return elements
    }

    fileprivate mutating func cells() throws(MalformedBytes) -> [ComparedCell] {
        try list { (reader) throws(MalformedBytes) in
            ComparedCell(
                path: try reader.bytes(),
                value: try reader.bytes(),
                time: try reader.readSignedVarint(),
                timeToLive: Int32(clamping: try reader.readVarint())
            )
        }
    }
}
