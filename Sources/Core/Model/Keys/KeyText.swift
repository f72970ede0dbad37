// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// Decodes the keys of a table for people.
package struct KeyText {
    /// Nil when its schema isn't known: that leaves keys as they are.
    package let table: TableSchema?

    package init(table: TableSchema?) { self.table = table }

    /// Of the schema as an SSTable has it (`TableSchema.encode`), or of bytes that are none.
    package init(schema: [UInt8]) {
        table = schema.withView { view in
            var reader = ByteReader(view)
            return try? TableSchema.decode(from: &reader)
        }
    }

    /// A value with the column whose it is.
    package struct Part {
        package let name: String
        package let type: CQLType
        package let value: [UInt8]

        /// As people read it: `id=1`.
        package var text: String { name + "=" + value.withView { type.literal($0) } }
    }

    /// A decoded key.
    package struct Decoded {
        package let token: Token
        package let partition: [Part]
        /// The kind byte.
        package let kind: UInt8
        package let clustering: [Part]
        /// The end byte of a clustered key.
        package let end: UInt8
    }

    /// The parts of a key.
    ///
    /// - Parameter row: the key's row, which may hold decimals as they were written.
    package func decode(_ key: ByteView, row: RowFragment? = nil) throws(MalformedBytes) -> Decoded {
        guard let table else { throw MalformedBytes(offset: 0, expected: "a schema") }
        func part(_ column: ColumnSchema, _ value: ByteView) throws(MalformedBytes) -> Part {
            let original = table.decimalKeyColumns.contains(column.id) ? try row?.originalKey(ofColumn: column.id) : nil
            return Part(name: column.name, type: column.type, value: (original ?? value).array)
        }
        var reader = ByteReader(key)
        var writer = ByteWriter()
        let token = try Key.readPartitionKey(from: &reader, into: &writer)
        let values = try Key.splitPartitionKey(writer.view, count: table.partitionKey.count)
        var partition: [Part] = []
        for (column, value) in zip(table.partitionKey, values) { partition.append(try part(column, value)) }
        let kind = try reader.readByte()
        var clustering: [Part] = []
        var end: UInt8 = 0
        if kind == Key.clustered {
            for column in table.clustering {
                // A range's bound may have the first columns alone.
                guard !reader.isAtEnd, [Key.component, Key.componentEmpty].contains(key[reader.offset])
                else { break }
                writer.removeAll()
                try Key.readComponent(of: column, from: &reader, into: &writer)
                clustering.append(try part(column, writer.view))
            }
            end = try reader.readByte()
        }
        return Decoded(
            token: token,
            partition: partition,
            kind: kind,
            clustering: clustering,
            end: end
        )
    }

    /// A key as people read it; as far as it can be decoded, else its bytes.
    package func describe(_ key: [UInt8]) -> String {
        key.withView { view in
            if let key = try? decode(view) {
                var parts = key.partition.map(\.text)
                switch key.kind {
                case Key.staticRow: parts.append("(static)")
                case Key.partitionDeletion: parts.append("(partition deletion)")
                default: parts += key.clustering.map(\.text)
                }
                if key.end == Key.endBefore { parts.append("(bound before)") }
                if key.end == Key.endAfter { parts.append("(bound after)") }
                return parts.joined(separator: ", ")
            }
            if let partition = partition(view) { return partition }
            guard view.count < 8 else {
                return "token \(Key.token(of: view)), bytes \(CQLType.hex(view.dropFirst(8)))"
            }
            // An index key may be shorter than a token: what follows it begins with zeros at least.
            let padded = view.array + [UInt8](repeating: 0, count: 8 - view.count)
            return "token \(padded.withView { Key.token(of: $0) })"
        }
    }

    /// The partition part of a key alone, or of its beginning (an index key).
    private func partition(_ view: ByteView) -> String? {
        guard let table else { return nil }
        var reader = ByteReader(view)
        var writer = ByteWriter()
        guard (try? Key.readPartitionKey(from: &reader, into: &writer)) != nil,
            let values = try? Key.splitPartitionKey(writer.view, count: table.partitionKey.count)
        else { return nil }
        var parts = zip(table.partitionKey, values).map { column, value in
            column.name + "=" + column.type.literal(value)
        }
        if !reader.isAtEnd { parts.append("…") }
        return parts.joined(separator: ", ")
    }
}
