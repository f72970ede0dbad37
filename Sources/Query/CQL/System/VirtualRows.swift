// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Storage

/// Collects rows of a system table: those of a virtual one in a memtable, so that the way of every SELECT leads over
/// them: keys, filters, paging; those of a stored one in a mutation.
struct VirtualRows {
    /// One row: serialized values by column; columns that aren't named are null.
    typealias Row = [String: [UInt8]]

    /// With more runs of keys all rows are made: to compare them with each run would take longer.
    private static let boundsMax = 64

    private let table: TableSchema
    private let liveness: Liveness
    /// The columns beside the key, in the order of their ids.
    private let columns: [ColumnSchema]
    /// The keys that are asked for; nil for all.
    private let bounds: [KeyBounds]?
    private var entries: [(key: [UInt8], value: [UInt8])] = []

    /// - Parameters:
    ///   - liveness: since when the rows are there, and how long they stay.
    ///   - bounds: the keys that are asked for; nil for all.
    init(_ table: TableSchema, liveness: Liveness = Liveness(timestamp: 1), within bounds: [KeyBounds]? = nil) {
        self.table = table
        self.liveness = liveness
        self.bounds = bounds.flatMap { $0.count <= Self.boundsMax ? $0 : nil }
        columns = (table.statics + table.regulars).sorted { $0.id < $1.id }
    }

    /// Whether rows may be asked for whose keys begin with these texts: one for the partition, then one for each clustering column.
    /// Others needn't be made.
    func wants(_ texts: String...) -> Bool {
        guard let bounds else { return true }
        var key = ByteWriter()
        for (place, text) in texts.enumerated() {
            Array(text.utf8).withView { view in
                if place == 0 {
                    Key.appendPartition(view, to: &key)
                    key.append(Key.clustered)
                } else {
                    Key.appendComponent(view, type: .text, descending: false, to: &key)
                }
            }
        }
        let start = key.array
        return bounds.contains { $0.mayHaveKeys(beginningWith: start) }
    }

    /// Adds a row, which has a value for every column of the primary key.
    mutating func append(_ row: Row) {
        var writer = ByteWriter()
        appendKey(row, to: &writer)
        let key = writer.array
        writer.removeAll()
        RowEncoder.begin(liveness: liveness, to: &writer)
        for column in columns {
            guard let value = row[column.name] else { continue }
            if column.type.isMultiCell {
                appendElements(value, column, to: &writer)
            } else {
                value.withView { append($0, of: column, to: &writer) }
            }
        }
        entries.append((key, writer.array))
    }

    /// Adds the rows to a mutation.
    func append(to mutation: inout MutationWriter) {
        mutation.begin(table: table.storageID)
        for entry in entries {
            entry.key.withView { key in
                entry.value.withView { mutation.add(key: key, value: $0) }
            }
        }
    }

    /// The rows in a memtable of their own.
    func memtable() -> Memtable {
        let size = entries.reduce(0) { $0 + 3 * $1.key.count + 2 * $1.value.count + 512 }
        let memtable = Memtable(capacity: size + (64 << 10))
        for entry in entries {
            entry.key.withView { key in
                entry.value.withView { value in
                    do {
                        let fits = try memtable.apply(key: key, value: value)
                        invariant(fits, "the rows of a system table were counted too small")
                    } catch {
                        invariantFailure("a row of \(table.keyspace).\(table.name): \(error)")
                    }
                }
            }
        }
        return memtable
    }

    /// Appends a cell: of a column, or of an element of one, which `path` names.
    private func append(
        _ value: ByteView,
        at path: ByteView? = nil,
        of column: ColumnSchema,
        to writer: inout ByteWriter
    ) {
        var flags: Cell.Flags = path == nil ? [] : .path
        if liveness.ttl > 0 { flags.add(.expiring) }
        let cell = Cell(
            column: column.id,
            flags: flags,
            timestamp: liveness.timestamp,
            ttl: liveness.ttl,
            localTime: liveness.expiry,
            path: path ?? .empty,
            value: value
        )
        RowEncoder.append(cell, base: liveness.timestamp, to: &writer)
    }

    private func appendKey(_ row: Row, to writer: inout ByteWriter) {
        var partitionKey = ByteWriter()
        for column in table.partitionKey {
            (row[column.name] ?? []).withView { value in
                if table.partitionKey.count == 1 {
                    partitionKey.append(value)
                } else {
                    Key.appendCompositePart(value, to: &partitionKey)
                }
            }
        }
        Key.appendPartition(partitionKey.view, to: &writer)
        writer.append(Key.clustered)
        for column in table.clustering {
            (row[column.name] ?? []).withView {
                Key.appendComponent($0, type: column.type, descending: column.isDescending, to: &writer)
            }
        }
        writer.append(Key.endRow)
    }

    /// Appends the elements of a set, or the entries of a map, as cells in the order of their paths.
    private func appendElements(
        _ value: [UInt8],
        _ column: ColumnSchema,
        to writer: inout ByteWriter
    ) {
        let key: CQLType
        let isMap: Bool
        switch column.type {
        case .set(let element, _):
            key = element
            isMap = false
        case .map(let name, _, _):
            key = name
            isMap = true
        default: invariantFailure("\(column.name): virtual tables have no lists")
        }
        var cells: [(path: [UInt8], value: [UInt8])] = []
        value.withView { view in
            guard var reader = try? isMap ? ElementReader(map: view) : ElementReader(collection: view)
            else { return }
            while !reader.isAtEnd, let element = try? reader.next() {
                var path = ByteWriter()
                OrderedEncoding.appendPath(element, type: key, to: &path)
                var mapped: [UInt8] = []
                if isMap, let value = try? reader.next() { mapped = value.array }
                cells.append((path.array, mapped))
            }
        }
        for cell in cells.sorted(by: { $0.path.lexicographicallyPrecedes($1.path) }) {
            cell.path.withView { path in
                cell.value.withView { append($0, at: path, of: column, to: &writer) }
            }
        }
    }
}

extension KeyBounds {
    fileprivate func mayHaveKeys(beginningWith start: [UInt8]) -> Bool {
        guard lower.starts(with: start) || !start.lexicographicallyPrecedes(lower) else { return false }
        return upper.isEmpty || start.lexicographicallyPrecedes(upper)
    }
}
