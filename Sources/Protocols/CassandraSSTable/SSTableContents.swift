// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Environment
package import Model

/// Reads one SSTable without a table to load it into, as the entries that an SSTable of Tholos would have.
package final class SSTableContents {
    /// What an SSTable does not say about its table.
    package struct Declaration {
        package var partitionKey: [String] = []
        package var clustering: [String] = []
        /// The columns of user-defined types that are not frozen. Before Cassandra 4.0, those look the same either way.
        package var unfrozenColumns: Set<String> = []

        package init() {}
    }

    /// The columns that the file names. Key columns that are not declared are called `key1` and `clustering1`, and so on.
    package let table: TableSchema
    package let scanner: SSTableScanner
    package private(set) var counts: SSTableMerge.Counts = SSTableMerge.Counts()
    private var value: ByteWriter = ByteWriter()
    private var counterValue: ByteWriter = ByteWriter()
    private var openRange: Deletion?

    package init(_ sstable: SSTableDescriptor, declared: Declaration, fileSystem: any FileSystem) throws(CassandraError) {
        let header = try SerializationHeader.read(sstable, fileSystem)
        var columns: [ColumnSchema] = []
        let taken = Set((header.statics + header.regulars).map(\.name))
        func addKey(_ types: [CassandraType], _ kind: ColumnKind, names: [String], stem: String) {
            for (index, type) in types.enumerated() {
                var name = names.count == types.count ? names[index] : "\(stem)\(index + 1)"
                while taken.contains(name) { name += "_" }
                let id = UInt32(columns.count)
                columns.append(
                    ColumnSchema(id: id, name: name, type: type.type, kind: kind, position: index, isDescending: type.isDescending)
                )
            }
        }
        addKey(header.partitionKey, .partitionKey, names: declared.partitionKey, stem: "key")
        addKey(header.clustering, .clustering, names: declared.clustering, stem: "clustering")
        for (kind, listed) in [(ColumnKind.static, header.statics), (.regular, header.regulars)] {
            for column in listed where !column.type.isEmptyType {
                let type = column.type.type
                let isFrozen = sstable.isBeforeCassandra4 && type.isUserDefined && !declared.unfrozenColumns.contains(column.name)
                columns.append(
                    ColumnSchema(id: UInt32(columns.count), name: column.name, type: isFrozen ? type.frozen : type, kind: kind)
                )
            }
        }
        guard Set(columns.map(\.name)).count == columns.count else {
            throw .damaged(sstable.path("Statistics.db"), at: 0, "two columns have the same name")
        }
        let name = FilePath.name(of: sstable.dataPath)
        table = TableSchema(
            id: UUID(high: 0, low: 0),
            keyspace: "cassandra",
            name: name,
            columns: columns,
            nextColumnID: UInt32(columns.count)
        )
        scanner = try SSTableScanner(sstable, into: LoadDestination(table: table), fileSystem: fileSystem)
    }

    package var partitioner: String { scanner.partitioner.rawValue }

    /// The next entry, which is valid until the next call. Nil at the end, once the file's digest is checked.
    package func next() throws(CassandraError) -> (key: ByteView, value: ByteView)? {
        value.removeAll()
        while try scanner.advance() {
            switch scanner.entry {
            case .partition:
                counts.partitions += 1
                guard let deletion = scanner.deletion else { continue }
                counts.partitionDeletions += 1
                EntryHeader.appendPartitionDeletion(deletion, to: &value)
            case .marker:
                if openRange != nil { counts.rangeDeletions += 1 }
                RangeMarker(before: openRange, after: scanner.deletion).append(to: &value)
                openRange = scanner.deletion
            case .row:
                guard !RowMerge.isEmpty(scanner.value.view) else { continue }
                counts.rows += 1
                guard table.isCounter else { return (scanner.key.view, scanner.value.view) }
                do {
                    try CounterShards.resolve(scanner.value.view, shadow: nil, value: &counterValue, into: &value)
                } catch {
                    throw scanner.refusal(error.description)
                }
            }
            return (scanner.key.view, value.view)
        }
        try scanner.verifyEnd()
        return nil
    }
}
