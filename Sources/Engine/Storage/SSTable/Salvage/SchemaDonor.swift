// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Supplies the schema for salvaging an SSTable that has lost its own.
package struct SchemaDonor {
    /// The file or folder that the schema was read from.
    package let source: String
    package let table: TableSchema
    /// The compression dictionaries of sibling files.
    ///
    /// The outputs of one compaction share a dictionary.
    let dictionaries: [ZstdDictionary]

    package init(source: String, table: TableSchema, dictionaries: [ZstdDictionary] = []) {
        self.source = source
        self.table = table
        self.dictionaries = dictionaries
    }

    /// Refuses an entry that cannot belong to the table: with a wrong schema it would be misread.
    func check(key: ByteView, value: ByteView, of path: String, at place: Range<Int>) throws(StorageError) {
        guard (try? fits(key: key, value: value)) != true else { return }
        throw .corruption(
            CorruptionError(
                path: path,
                offset: place.lowerBound,
                length: place.count,
                expected: "rows of \(table.keyspace).\(table.name), whose schema was taken from \(source)",
                found: "a row that does not fit that schema",
                advice: "name an intact SSTable of the same table with --schema-from"
            )
        )
    }

    private func fits(key: ByteView, value: ByteView) throws(MalformedBytes) -> Bool {
        let decoded: KeyText.Decoded = try KeyText(table: table).decode(key)
        let parts: [KeyText.Part] = decoded.partition + decoded.clustering
        guard parts.allSatisfy({ part in part.value.withView { part.type.validate($0) == nil } }) else { return false }
        guard value[0] & (EntryHeader.marker | EntryHeader.partitionDeletion) == 0 else { return true }
        let isComplete: Bool = decoded.end == Key.endRow && decoded.clustering.count == table.clustering.count
        guard isComplete || decoded.kind == Key.staticRow else { return false }
        var row: RowFragment = try RowFragment(value)
        while let cell = try row.nextCell() {
            // Other columns were dropped, or added after the donor was written.
            guard let column = table.column(id: cell.column) else { continue }
            if cell.flags.hasValue, !cell.flags.contains(.path), column.type.validate(cell.value) != nil { return false }
        }
        return true
    }
}
