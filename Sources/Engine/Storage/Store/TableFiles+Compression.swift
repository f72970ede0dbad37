// SPDX-License-Identifier: Apache-2.0

internal import Model

/// What a new file's blocks get beyond the codec that the table's options name.
enum FileCompression {
    case plain
    /// For a file that is about to be merged: blocks are compressed only if that saves much.
    case brief
    case dictionary(TrainedDictionary)
    case columns(ColumnOptions)
}

extension TableFiles {
    /// How a file of a level is compressed; nil is the last one.
    ///
    /// Flushes and their first merges are soon merged again, and keep LZ4. But the first merge of documents already pays,
    /// and so does that of `FreshFiles`.
    /// A merge of columns has columns too, or it would outgrow the room that was planned for it.
    ///
    /// - Parameters:
    ///   - inputs: the files that it is made of.
    ///   - train: makes a dictionary, if the file has no columns.
    func compression(
        of table: TableSchema,
        level: Int?,
        from inputs: [SSTableReader] = [],
        train: () -> TrainedDictionary? = { nil }
    ) -> FileCompression {
        let mergesColumns: Bool = inputs.contains { $0.statistics.columns.blockCount > 0 }
        let staysLong: Bool = table.collection != nil || FreshFiles.areMost(of: inputs)
        let isLasting: Bool = mergesColumns || level ?? .max >= (staysLong ? 1 : 2)
        let columns: ColumnOptions? =
            ColumnOptions(table, level: level, isLasting: isLasting)
            ?? (mergesColumns ? ColumnOptions(table, level: nil, isLasting: true) : nil)
        if let columns { return .columns(columns) }
        return train().map { .dictionary($0) } ?? .plain
    }
}
