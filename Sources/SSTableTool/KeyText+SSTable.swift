// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import CQL
internal import Model
internal import Storage

extension KeyText {
    /// By the schema that a file holds.
    init(_ reader: SSTableReader) { self.init(schema: reader.schema) }

    /// The partition part of the keys that have these values in their partition key.
    func partitionPrefix(_ values: [String]) throws -> [UInt8] {
        guard let table else { throw SSTableLocator.Failure(description: "the schema is damaged") }
        let columns = table.partitionKey
        guard values.count == columns.count else {
            let names = columns.map(\.name).joined(separator: ", ")
            throw SSTableLocator.Failure(
                description: "the partition key of \(table.keyspace).\(table.name) is (\(names)): "
                    + "give --key \(columns.count) times, not \(values.count)"
            )
        }
        guard table.collection != nil, !table.isHiddenFromCQL else { return try table.partition(of: values) }
        return try table.partition(of: [OrderedKey.encode(try IDText.parse(values[0])).withView(CQLType.hex)])
    }
}
