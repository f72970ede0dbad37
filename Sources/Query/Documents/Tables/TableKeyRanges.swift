// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment
internal import Model

/// Finds the key ranges of a CQL table outside which no row can match a filter.
///
/// The filter must still be applied.
struct TableKeyRanges {
    /// More combinations of `$in` values than these are not listed.
    private static let countMax = 100_000

    private let table: TableSchema
    /// The equalities and `$in`s that every match satisfies.
    private var conditions: [(path: String, values: [Value])] = []

    /// The ranges in key order; nil if the filter does not name the partition key.
    static func of(_ table: TableSchema, filter: Document) -> [KeyBounds]? {
        var finder = TableKeyRanges(table: table)
        finder.collect(filter)
        return finder.ranges()?.sorted { $0.lower.lexicographicallyPrecedes($1.lower) }
    }

    /// The values of which `_id` must have one; empty if the filter does not name them.
    static func ids(in table: TableSchema, filter: Document) -> [Value] {
        var finder: TableKeyRanges = TableKeyRanges(table: table)
        finder.collect(filter)
        return finder.conditions.first { $0.path == "_id" }?.values ?? []
    }

    private mutating func collect(_ filter: Document) {
        for field in filter {
            guard Work.charge(16 + field.payload.count), Work.hold(Work.held + 4 * field.payload.count) else { return }
            if field.name == "$and" {
                for clause in field.value.asArray ?? [] { collect(clause.asDocument ?? Document()) }
            } else if let operators = field.value.asDocument, operators.first?.nameBytes.buffer.first == UInt8(ascii: "$") {
                if let value = operators["$eq"] { conditions.append((field.name, [value])) }
                if let values = operators["$in"]?.asArray { conditions.append((field.name, values)) }
            } else {
                conditions.append((field.name, [field.value]))
            }
        }
    }

    /// The serialized values that a key column can have; nil if it can have any.
    private func choices(_ column: ColumnSchema) -> Set<[UInt8]>? {
        let name = RowDocuments.fieldName(of: column, in: table)
        let isPlain = RowDocuments.hasPlainID(table)
        return conditions.compactMap { path, values -> Set<[UInt8]>? in
            var values = values
            if path == "_id" {
                if !isPlain { values = values.map { $0.asDocument?[column.name] ?? .null } }
            } else {
                // A path with a dot leads into a value; it cannot name a column with a dot.
                guard !name.utf8.contains(UInt8(ascii: ".")) else { return nil }
                guard path.utf8.elementsEqual(name.utf8) || !isPlain && path.utf8.elementsEqual("_id.\(column.name)".utf8) else {
                    return nil
                }
            }
            var keys: Set<[UInt8]> = []
            for value in values {
                guard Work.charge(64), keys.count <= Self.countMax, let matching = column.type.keys(matching: value) else {
                    return nil
                }
                keys.formUnion(matching.filter { $0.count <= UInt16.max })
            }
            return keys
        }.min { $0.count < $1.count }
    }

    private func ranges() -> Set<KeyBounds>? {
        var keys: [[UInt8]] = [[]]
        for column in table.partitionKey {
            let longer = extend(keys, by: column) { value, key in
                if table.partitionKey.count == 1 { key.append(value) } else { Key.appendCompositePart(value, to: &key) }
            }
            guard let longer else { return nil }
            keys = longer
        }
        let partitions = keys.filter { !$0.isEmpty }.map { key in
            var partition = ByteWriter()
            key.withView { Key.appendPartition($0, to: &partition) }
            return partition.array
        }
        var prefixes: [[UInt8]]?
        for column in table.clustering {
            let longer = extend(prefixes ?? partitions.map { $0 + [Key.clustered] }, by: column) { value, key in
                Key.appendComponent(value, type: column.type, descending: column.isDescending, to: &key)
            }
            guard let longer else { break }
            prefixes = longer
        }
        guard let prefixes else { return Set(partitions.map { $0.withView { KeyBounds(partition: $0) } }) }
        let statics = table.statics.isEmpty ? [] : partitions.map { KeyBounds(lower: $0, upper: $0 + [Key.clustered]) }
        return Set(statics + prefixes.map { KeyBounds(lower: $0, upper: $0 + [Key.endAfter]) })
    }

    /// Each prefix with each value that the column can have; nil if those are unknown or too many.
    private func extend(
        _ prefixes: [[UInt8]],
        by column: ColumnSchema,
        _ append: (ByteView, inout ByteWriter) -> Void
    ) -> [[UInt8]]? {
        guard let values = choices(column), values.count * prefixes.count <= Self.countMax,
            values.reduce(0, { $0 + $1.count }) * prefixes.count + prefixes.reduce(0, { $0 + $1.count }) * values.count
                <= Document.sizeMax
        else { return nil }
        guard Work.charge(256 * values.count * prefixes.count) else { return nil }
        return values.flatMap { value in
            var suffix = ByteWriter()
            value.withView { append($0, &suffix) }
            let bytes = suffix.array
            return prefixes.map { $0 + bytes }
        }
    }
}
