// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// The key of one row, each column of which has a bind marker of its own: what most statements name.
///
/// `Restrictions` says the same. This is the form that takes the least time for each request, and that counts no references
/// to what shards share. A class, so that a request holds it by one reference.
final class KeyMarkers: Sendable {
    private struct Part: Sendable {
        let column: ColumnSchema
        /// The marker's index.
        let marker: Int
        /// The type that checks what comes.
        let type: CQLType

        /// Nil for an expression that is more than a marker.
        init?(_ column: ColumnSchema, _ expression: Expression) {
            guard case .marker(let marker, let type) = expression else { return nil }
            self.column = column
            self.marker = marker
            self.type = type
        }
    }

    private let partition: [Part]
    private let clustering: [Part]

    /// Nil if the restrictions don't name one row, or name it in another way.
    init?(_ restrictions: Restrictions, of table: TableSchema) {
        guard restrictions.namesOneRow(of: table) else { return nil }
        var partition: [Part] = []
        for (choice, column) in zip(restrictions.partition, table.partitionKey) {
            guard case .one(let expressions) = choice, let part = Part(column, expressions[0]) else { return nil }
            partition.append(part)
        }
        var clustering: [Part] = []
        for choice in restrictions.clustering {
            guard case .one(let expressions) = choice.choice else { return nil }
            for (expression, column) in zip(expressions, choice.columns) {
                guard let part = Part(column, expression) else { return nil }
                clustering.append(part)
            }
        }
        self.partition = partition
        self.clustering = clustering
    }

    /// The units of `Work` for encoding the clustering columns.
    func work(_ bindings: borrowing Bindings) -> Int {
        var units = 0
        for index in clustering.indices {
            if case .value(let view) = bindings.values[clustering[index].marker] { units += clustering[index].type.work(on: view) }
        }
        return units
    }

    /// What the marker of a part stands for. Not a method of the part, which would copy it with all that it holds.
    private static func value(
        _ parts: [Part],
        _ index: Int,
        _ bindings: borrowing Bindings
    ) throws(CQLError) -> ByteView {
        switch bindings.values[parts[index].marker] {
        case .value(let view):
            if let reason = parts[index].type.validate(view) { throw .invalid(reason) }
            return view
        case .null: throw .invalid("Invalid null value in condition for column \(parts[index].column.name)")
        case .unset: throw .invalid("Invalid unset value for column \(parts[index].column.name)")
        }
    }

    /// Does what `Restrictions.appendPartition` does.
    func appendPartition(
        _ bindings: borrowing Bindings,
        scratch: inout ByteWriter,
        to writer: inout ByteWriter
    ) throws(CQLError) {
        if partition.count == 1 {
            let view = try Self.value(partition, 0, bindings)
            try PartitionKeyEncoding.check(view.count, partition[0].column.name, false)
            return Key.appendPartition(view, to: &writer)
        }
        scratch.removeAll()
        for index in partition.indices {
            let view = try Self.value(partition, index, bindings)
            try PartitionKeyEncoding.check(view.count, partition[index].column.name, true)
            Key.appendCompositePart(view, to: &scratch)
        }
        try PartitionKeyEncoding.check(scratch.count, "of the whole key", true)
        Key.appendPartition(scratch.view, to: &writer)
    }

    /// Does what `Restrictions.appendEnding` does.
    func appendEnding(
        _ bindings: borrowing Bindings,
        to writer: inout ByteWriter
    ) throws(CQLError) {
        var size = 0
        for index in clustering.indices {
            let view = try Self.value(clustering, index, bindings)
            size += view.count
            Key.appendComponent(
                view,
                type: clustering[index].column.type,
                descending: clustering[index].column.isDescending,
                to: &writer
            )
        }
        try PartitionKeyEncoding.checkClustering(size)
        writer.append(Key.endRow)
    }
}
