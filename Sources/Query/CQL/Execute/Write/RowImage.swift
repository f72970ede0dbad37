// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Cluster
internal import Environment
internal import Model

/// What a row's cells hold at one moment: the values of columns by id, collections put together.
///
/// An owned copy, for conditions, filters over few rows and read-before-write. The result path of
/// SELECT uses `RowDecoder`, which copies nothing.
struct RowImage {
    struct Element {
        let path: [UInt8]
        let value: [UInt8]
        /// The set element or map key as it was written, if the path does not decode to it.
        var originalKey: [UInt8]?
        var timestamp: Int64 = 0
    }

    /// Whether the row is there: it was inserted or has a live cell.
    private(set) var exists = false
    /// Of key columns only the values that the row's key does not decode to.
    private var cells: [UInt32: [UInt8]] = [:]
    private var collections: [UInt32: [Element]] = [:]

    /// A row that isn't there.
    init() {}

    /// The image of a fragment at `now` (seconds since 1970); nil as fragment is a row that isn't.
    init(_ fragment: ByteView?, of table: TableSchema, now: Int64, omitting omitted: ColumnSet) throws(MalformedBytes) {
        guard let fragment else { return }
        let holdsColumn = table.droppedColumns.isEmpty ? [] : table.holdsColumn
        var reader = try RowFragment(fragment)
        exists = reader.liveness?.isLive(at: now) ?? false
        for column in table.decimalKeyColumns { cells[column] = try reader.originalKey(ofColumn: column)?.array }
        while let cell = try reader.nextCell() {
            guard cell.isLive(at: now), !table.dropTimes.hides(cell) else { continue }
            let column = Int(cell.column)
            if column < holdsColumn.count, !holdsColumn[column] { continue }
            exists = true
            if omitted.contains(cell.column) { continue }
            if cell.flags.contains(.path) {
                let key = try reader.originalKey(of: cell)?.array
                let element = Element(path: cell.path.array, value: cell.value.array, originalKey: key, timestamp: cell.timestamp)
                collections[cell.column, default: []].append(element)
            } else {
                cells[cell.column] = cell.value.array
            }
        }
    }

    /// The elements of a collection in their order.
    func elements(of column: ColumnSchema) -> [Element] { collections[column.id] ?? [] }

    /// The serialized value of a column; nil for null.
    func value(of column: ColumnSchema) -> [UInt8]? {
        guard column.type.isMultiCell else { return cells[column.id] }
        return Self.assemble(elements(of: column)[...], of: column)
    }

    private static func assemble(_ elements: ArraySlice<Element>, of column: ColumnSchema) -> [UInt8]? {
        guard !elements.isEmpty else { return nil }
        var writer = ByteWriter(capacity: 64)
        var assembler = CollectionAssembler(column.type, at: &writer)
        for element in elements {
            element.path.withView { path in
                element.value.withView { value in
                    guard let key = element.originalKey else { return assembler.add(path: path, value: value, to: &writer) }
                    key.withView { assembler.add(key: $0, value: value, to: &writer) }
                }
            }
        }
        assembler.finish(&writer)
        return writer.array
    }
}

/// Puts a collection, a user-defined type or a counter together from its cells, in the native protocol's form.
struct CollectionAssembler {
    private let type: CQLType
    private let start: Int
    private var count: Int32 = 0
    /// How many fields of a user-defined type there are so far, with those that are null.
    private var fieldCount = 0
    private var sum: Int64 = 0
    private let hasDecimalKeys: Bool

    /// Begins at the writer's end.
    init(_ type: CQLType, at writer: inout ByteWriter) {
        self.type = type
        hasDecimalKeys = type.pathType?.hasDecimal ?? false
        start = writer.count
        if type.isCollection { writer.appendBigEndian(Int32(0)) }
    }

    /// Adds the element that `row` has just returned.
    mutating func add(_ cell: Cell, of row: RowFragment, to writer: inout ByteWriter) throws(MalformedBytes) {
        if hasDecimalKeys {
            if let key = try row.originalKey(of: cell) { return add(key: key, value: cell.value, to: &writer) }
            guard Work.charge(32 + ValueWork.ofDigits(2 * cell.path.count)) else {
                throw MalformedBytes(offset: 0, expected: "time to decode a decimal")
            }
        }
        add(path: cell.path, value: cell.value, to: &writer)
    }

    /// Adds the next element, in the order of paths.
    mutating func add(path: ByteView, value: ByteView, to writer: inout ByteWriter) {
        count += 1
        switch type {
        case .map(let key, _, _):
            appendPath(path, key, to: &writer)
            appendBytes(value, to: &writer)
        case .set(let element, _): appendPath(path, element, to: &writer)
        case .counter: sum &+= Int64(cql: value) ?? 0
        case .userDefined(let definition, _): addField(path, value, definition, to: &writer)
        default: appendBytes(value, to: &writer)
        }
    }

    /// Adds the next element of a set or entry of a map, whose key is known as it was written.
    mutating func add(key: ByteView, value: ByteView, to writer: inout ByteWriter) {
        count += 1
        appendBytes(key, to: &writer)
        if case .map = type { appendBytes(value, to: &writer) }
    }

    /// Adds the field that a path names, after those before it that are null.
    private mutating func addField(
        _ path: ByteView,
        _ value: ByteView,
        _ definition: UserType,
        to writer: inout ByteWriter
    ) {
        // Another node may know of a field that was added since.
        guard let place = definition.place(ofPath: path), place >= fieldCount else { return }
        for _ in fieldCount..<place { writer.appendBigEndian(Int32(-1)) }
        appendBytes(value, to: &writer)
        fieldCount = place + 1
    }

    /// Completes a collection by its count, and a user-defined type by its last fields; a counter is the sum of what each
    /// node has counted.
    func finish(_ writer: inout ByteWriter) {
        switch type {
        case .counter: writer.appendBigEndian(sum)
        case .userDefined(let definition, _):
            for _ in fieldCount..<definition.types.count { writer.appendBigEndian(Int32(-1)) }
        default: writer.putBigEndian(count, at: start)
        }
    }

    private func appendBytes(_ bytes: ByteView, to writer: inout ByteWriter) {
        writer.appendBigEndian(Int32(truncatingIfNeeded: bytes.count))
        writer.append(bytes)
    }

    private func appendPath(_ path: ByteView, _ type: CQLType, to writer: inout ByteWriter) {
        let lengthOffset = writer.count
        writer.appendBigEndian(Int32(0))
        // The path was encoded by this node and its block's checksum has been checked.
        try? OrderedEncoding.decodePath(path, type: type, into: &writer)
        let length = writer.count - lengthOffset - 4
        writer.putBigEndian(Int32(truncatingIfNeeded: length), at: lengthOffset)
    }
}
