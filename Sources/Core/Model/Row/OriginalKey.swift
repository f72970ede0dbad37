// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// Cells that keep a key as it was written, where its ordered encoding has lost the scale of a decimal.
///
/// 19.9 and 19.90 are one key, which decodes to 19.9. A write of any other form than that adds a cell with the written bytes:
///
///     key column            column = the key column    path = the written value
///     set element, map key  column = the collection    path = the element's path, then the written value
///
/// The cell has the timestamp of its write, so the same deletions remove it. It is flagged as a tombstone, so it never keeps a
/// row alive, and releases that do not know it ignore it.
package enum OriginalKey {
    /// Tombstone, path and `originalKey`.
    private static let flags: Cell.Flags = Cell.Flags(rawValue: 0b10_0101)
    /// The last second that a local time can be, so that earlier releases do not purge the cell.
    private static let localTime: Int64 = Int64(UInt32.max)

    package static func cell(column: UInt32, path: ByteView, timestamp: Int64) -> Cell {
        Cell(column: column, flags: flags, timestamp: timestamp, localTime: localTime, path: path)
    }

    /// Appends the cell that follows the cell of a set element or map key, if `key` needs one.
    package static func append(_ key: ByteView, type: CQLType, after element: Cell, base: Int64, to writer: inout ByteWriter) {
        guard type.hasDecimal, type.canonical(key) != key.array else { return }
        (element.path.array + key.array).withView {
            RowEncoder.append(cell(column: element.column, path: $0, timestamp: element.timestamp), base: base, to: &writer)
        }
    }

    /// Adds the cells for the written values of key columns, by column id, to a row fragment that the caller has encoded.
    package static func add(_ values: [UInt32: [UInt8]], timestamp: Int64, to row: inout ByteWriter) {
        guard !values.isEmpty else { return }
        var cells: ByteWriter = ByteWriter(capacity: 64)
        RowEncoder.begin(liveness: nil, to: &cells)
        for (column, value) in values.sorted(by: { $0.key < $1.key }) {
            value.withView { RowEncoder.append(cell(column: column, path: $0, timestamp: timestamp), base: 0, to: &cells) }
        }
        var merged: ByteWriter = ByteWriter(capacity: row.count + cells.count)
        do throws(MalformedBytes) {
            try RowMerge.mergeRows(row.view, cells.view, shadow: nil, into: &merged)
        } catch {
            invariantFailure("a row of our own is malformed: \(error)")
        }
        row.removeAll()
        row.append(merged.view)
    }
}

extension Cell {
    /// Whether this is a cell of `OriginalKey`, and so no deletion.
    package var isOriginalKey: Bool { flags.contains(.originalKey) }

    /// The written key that this cell holds for a set element or map entry; nil if it belongs to another write or element.
    func originalKey(of element: Cell) -> ByteView? {
        guard isOriginalKey, column == element.column, timestamp == element.timestamp, element.flags.hasValue,
            !element.path.isEmpty, path.hasPrefix(element.path)
        else { return nil }
        return path.dropFirst(element.path.count)
    }
}

extension RowFragment {
    /// The latest written value of a key column among the unread cells; nil if the row's key decodes to it.
    package func originalKey(ofColumn column: UInt32) throws(MalformedBytes) -> ByteView? {
        var rest: RowFragment = self
        var latest: Cell?
        while let cell = try rest.nextCell(), cell.column <= column {
            guard cell.column == column, cell.isOriginalKey else { continue }
            if cell.timestamp >= latest?.timestamp ?? .min { latest = cell }
        }
        return latest?.path
    }

    /// The written key of the set element or map entry that `nextCell` has just returned; nil if its path decodes to it.
    package func originalKey(of element: Cell) throws(MalformedBytes) -> ByteView? {
        var rest: RowFragment = self
        while let cell = try rest.nextCell(), cell.isOriginalKey {
            if let key = cell.originalKey(of: element) { return key }
        }
        return nil
    }
}

extension CQLType {
    /// Whether the type is `decimal` or contains it.
    package var hasDecimal: Bool {
        switch self {
        case .decimal: true
        case .list(let element, _), .set(let element, _), .vector(let element, _): element.hasDecimal
        case .map(let key, let value, _): key.hasDecimal || value.hasDecimal
        case .tuple(let types): types.contains(where: \.hasDecimal)
        case .userDefined(let type, _): type.types.contains(where: \.hasDecimal)
        default: false
        }
    }

    /// The value that the ordered encoding of `value` decodes to: the same for all values that compare equal.
    package func canonical(_ value: ByteView) -> [UInt8] {
        var path: ByteWriter = ByteWriter(capacity: value.count + 16)
        OrderedEncoding.appendPath(value, type: self, to: &path)
        var decoded: ByteWriter = ByteWriter(capacity: value.count + 16)
        guard (try? OrderedEncoding.decodePath(path.view, type: self, into: &decoded)) != nil else { return value.array }
        return decoded.array
    }
}
