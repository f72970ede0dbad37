// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// The first byte of a row or a range tombstone marker in Data.db.
struct RowFlags {
    let bits: UInt8

    var isEndOfPartition: Bool { bits == 0x01 }
    var isMarker: Bool { bits == 0x02 }
    var isRow: Bool { bits & 0x03 == 0 }
    var hasTimestamp: Bool { bits & 0x04 != 0 }
    var hasTTL: Bool { bits & 0x08 != 0 }
    var hasDeletion: Bool { bits & 0x10 != 0 }
    var hasAllColumns: Bool { bits & 0x20 != 0 }
    var hasComplexDeletion: Bool { bits & 0x40 != 0 }
    var isExtended: Bool { bits & 0x80 != 0 }
}

/// Converts the body of a row to a Tholos row fragment.
///
///     body    = previous-size [timestamp [ttl expiry]] [deletion] [column-subset] column*
///     column  = cell | [deletion] count cell*                    simple, or complex
///     cell    = flags [timestamp] [local-time] [ttl] [path] [value]
final class RowDecoder {
    private enum CellFlag {
        static let deleted: UInt8 = 0x01
        static let expiring: UInt8 = 0x02
        static let emptyValue: UInt8 = 0x04
        static let rowTimestamp: UInt8 = 0x08
        static let rowTTL: UInt8 = 0x10
    }

    /// Set when a row is well-formed but cannot be stored.
    private(set) var problem: String?
    private let header: SerializationHeader
    private var liveness: Liveness?
    private var deletion: Deletion?
    private var base: Int64 = 0
    /// The row's cells in Cassandra's order, which is by column name.
    private var unsorted: ByteWriter = ByteWriter()
    private var cells: [Cell] = []
    private var path: ByteWriter = ByteWriter()
    private var sortedPath: ByteWriter = ByteWriter()
    private var sortedValue: ByteWriter = ByteWriter()
    private var isPresent: [Bool] = []

    init(_ header: SerializationHeader) { self.header = header }

    func decode(
        _ reader: inout ByteReader,
        _ flags: RowFlags,
        _ columns: [ColumnMapping],
        originalKeys: [UInt32: [UInt8]] = [:],
        into row: inout ByteWriter
    ) throws(MalformedBytes) {
        problem = nil
        liveness = nil
        if flags.hasTimestamp {
            let timestamp = try readTimestamp(&reader)
            let ttl = flags.hasTTL ? try readTTL(&reader) : 0
            liveness = Liveness(timestamp: timestamp, ttl: ttl, expiry: flags.hasTTL ? try readLocalTime(&reader) : 0)
        }
        deletion = flags.hasDeletion ? try readDeletion(&reader) : nil
        base = liveness?.timestamp ?? 0
        unsorted.removeAll()
        RowEncoder.begin(liveness: nil, base: base, to: &unsorted)
        if !flags.hasAllColumns { try readSubset(&reader, of: columns.count) }
        for index in columns.indices where flags.hasAllColumns || isPresent[index] {
            let column = columns[index]
            if column.isComplex, flags.hasComplexDeletion, let deleted = try readDeletion(&reader) {
                let cell = Cell(column: 0, flags: .collectionDeletion, timestamp: deleted.timestamp, localTime: deleted.localTime)
                try add(cell, to: column, reader)
            }
            for _ in 0..<(column.isComplex ? try reader.readVIntCount() : 1) {
                try add(try readCell(&reader, column), to: column, reader)
            }
        }
        cells.removeAll(keepingCapacity: true)
        var fragment = try RowFragment(unsorted.view)
        while let cell = try fragment.nextCell() { cells.append(cell) }
        let base = liveness?.timestamp ?? cells.last?.timestamp
        RowEncoder.begin(liveness: liveness, deletion: deletion, base: base, to: &row)
        RowMerge.mergeCells(&cells, base: base ?? 0, into: &row)
        guard !originalKeys.isEmpty else { return }
        if let latest = cells.reduce(liveness?.timestamp, { max($0 ?? .min, $1.timestamp) }) {
            OriginalKey.add(originalKeys, timestamp: latest, to: &row)
        }
    }

    /// Returns nil for the placeholder that stands for no deletion.
    func readDeletion(_ reader: inout ByteReader) throws(MalformedBytes) -> Deletion? {
        let deletion = Deletion(timestamp: try readTimestamp(&reader), localTime: try readLocalTime(&reader))
        return deletion.timestamp == .min ? nil : deletion
    }

    private func readTimestamp(_ reader: inout ByteReader) throws(MalformedBytes) -> Int64 {
        Int64(truncatingIfNeeded: try reader.readUnsignedVInt()) &+ header.minTimestamp
    }

    private func readLocalTime(_ reader: inout ByteReader) throws(MalformedBytes) -> Int64 {
        Int64(UInt32(truncatingIfNeeded: try reader.readUnsignedVInt()) &+ header.minLocalTime)
    }

    private func readTTL(_ reader: inout ByteReader) throws(MalformedBytes) -> UInt32 {
        UInt32(truncatingIfNeeded: try reader.readUnsignedVInt()) &+ header.minTTL
    }

    /// Below 64 columns, a bitmap of the missing ones; else their number, and the indices of the present or missing, whichever are fewer.
    private func readSubset(_ reader: inout ByteReader, of count: Int) throws(MalformedBytes) {
        let encoded = try reader.readUnsignedVInt()
        guard count < 64 ? encoded >> count == 0 : encoded <= count else { throw reader.failure("a subset of \(count) columns") }
        isPresent.removeAll(keepingCapacity: true)
        guard count >= 64 else {
            for index in 0..<count { isPresent.append(encoded >> index & 1 == 0) }
            return
        }
        let missing = Int(encoded)
        let listsPresent = count - missing < count / 2
        isPresent.append(contentsOf: repeatElement(!listsPresent, count: count))
        for _ in 0..<(listsPresent ? count - missing : missing) {
            let index = try reader.readUnsignedVInt()
            guard index < count else { throw reader.failure("a column index below \(count)") }
            isPresent[Int(index)] = listsPresent
        }
    }

    private func readCell(_ reader: inout ByteReader, _ column: ColumnMapping) throws(MalformedBytes) -> Cell {
        let flags = try reader.readByte()
        let (isDeleted, isExpiring) = (flags & CellFlag.deleted != 0, flags & CellFlag.expiring != 0)
        guard flags < 0x20, !(isDeleted && isExpiring) else { throw reader.failure("the flags of a cell") }
        guard flags & (CellFlag.rowTimestamp | CellFlag.rowTTL) == 0 || liveness != nil else {
            throw reader.failure("a cell with its own timestamp")
        }
        var cell = Cell(
            column: 0,
            flags: isDeleted ? .tombstone : isExpiring ? .expiring : Cell.Flags(rawValue: 0),
            timestamp: base
        )
        if flags & CellFlag.rowTimestamp == 0 { cell.timestamp = try readTimestamp(&reader) }
        if flags & CellFlag.rowTTL != 0, let liveness {
            (cell.localTime, cell.ttl) = (liveness.expiry, liveness.ttl)
        } else {
            if isDeleted || isExpiring { cell.localTime = try readLocalTime(&reader) }
            if isExpiring { cell.ttl = try readTTL(&reader) }
        }
        if column.isComplex {
            cell.flags.add(.path)
            cell.path = try reader.readVIntPrefixed()
        }
        if flags & CellFlag.emptyValue == 0 { cell.value = try reader.readView(try column.fixedLength(orReadFrom: &reader)) }
        return cell
    }

    private func add(_ cell: Cell, to column: ColumnMapping, _ reader: ByteReader) throws(MalformedBytes) {
        var cell = cell
        switch cell.timestamp <= column.dropTime ? .skipped : column.target {
        case .skipped: if cell.flags.hasValue { column.skippedCellCount += 1 }
        case .refused(let reason): problem = reason
        case .rowMarker where cell.flags.hasValue:
            let marker = Liveness(timestamp: cell.timestamp, ttl: cell.ttl, expiry: cell.localTime)
            if liveness.map(marker.supersedes) ?? true { liveness = marker }
        case .rowMarker: deletion = Deletion.stronger(deletion, Deletion(timestamp: cell.timestamp, localTime: cell.localTime))
        case .column(let id):
            cell.column = id
            if case .counter = column.type {
                guard CounterShards.append(cell, base: base, path: &path, to: &unsorted) else {
                    throw reader.failure("a counter context")
                }
                return
            }
            if let sorters = column.sorters { sort(&cell, with: sorters) }
            let key = cell.path
            if cell.flags.contains(.path) {
                try convert(path: cell.path, of: column, reader)
                cell.path = path.view
            }
            RowEncoder.append(cell, base: base, to: &unsorted)
            if cell.flags.contains(.path), cell.flags.hasValue, let type = column.type.pathType {
                OriginalKey.append(key, type: type, after: cell, base: base, to: &unsorted)
            }
        }
    }

    /// The cell is valid until the next call.
    private func sort(_ cell: inout Cell, with sorters: ValueOrder.Column) {
        if cell.flags.hasValue, let sorted = sorters.sorter(ofValueAt: cell.path)?(cell.value) {
            sortedValue.removeAll()
            sortedValue.append(sorted)
            cell.value = sortedValue.view
        }
        if cell.flags.contains(.path), let sorted = sorters.path?(cell.path) {
            sortedPath.removeAll()
            sortedPath.append(sorted)
            cell.path = sortedPath.view
        }
    }

    private func convert(path source: ByteView, of column: ColumnMapping, _ reader: ByteReader) throws(MalformedBytes) {
        path.removeAll()
        switch column.type {
        case .set(let type, _), .map(let type, _, _):
            if let reason = type.validate(source) { problem = "column \(column.name): \(reason)" }
            OrderedEncoding.appendPath(source, type: type, to: &path)
        case .list:
            guard source.count == 16 else { throw reader.failure("a time UUID as the position of a list element") }
            appendListPath(source)
        default: path.append(source)
        }
    }

    /// Keeps the order of time UUIDs, and begins with the time as `ListPath` does, so that later appends and prepends go to the ends.
    private func appendListPath(_ uuid: ByteView) {
        let ticksBefore1970: Int64 = 0x01B2_1DD2_1381_4000
        let high = uuid.loadBigEndian(0, as: UInt64.self)
        let ticks = (high & 0x0FFF) << 48 | (high >> 16 & 0xFFFF) << 32 | high >> 32
        path.appendBigEndian(UInt64(bitPattern: Int64(ticks / 10) - ticksBefore1970 / 10) ^ (1 << 63))
        path.append(UInt8(ticks % 10))
        // Cassandra compares the rest as signed bytes.
        path.appendBigEndian(uuid.loadBigEndian(8, as: UInt64.self) ^ 0x8080_8080_8080_8080)
    }
}

extension ColumnMapping {
    fileprivate func fixedLength(orReadFrom reader: inout ByteReader) throws(MalformedBytes) -> Int {
        if let fixedLength { return fixedLength }
        return try reader.readVIntCount()
    }
}
