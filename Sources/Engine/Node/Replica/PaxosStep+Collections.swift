// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Model
internal import Storage

extension PaxosStep {
    /// Smaller collections are cheap to merge, and stay in the digest.
    private static let omittedSizeMin: Int = 4096

    /// Reads a row for a write, without merging or hashing the collections that the write does not need.
    ///
    /// - Returns: nil if the whole row must be read.
    static func answerWithoutCollections(to read: ReadRequest, of table: TableStore) throws(StorageError) -> ReadAnswer? {
        guard !read.omittedColumns.isEmpty, read.rowsMax == 1, read.timestampsFrom == nil else { return nil }
        let collections = table.schema.regulars.filter { $0.type.isMultiCell && read.omittedColumns.contains($0.id) }
        guard !collections.isEmpty else { return nil }
        var run = ReplicaRead.Run(read).forOneTurn()
        run.keptFrom = Int64(UInt32(clamping: read.now)) * 1_000_000
        run.omittedCollections = collections.map(\.id)
        let result = try ReplicaRead.read(run, of: table)
        var answer = ReadAnswer(result)
        if read.wantsUsage { answer.usage = result.usage }
        guard result.omittedSize > 0 else { return answer }
        // The row's existence must not depend on the omitted elements.
        guard result.omittedSize >= omittedSizeMin, hasLastingRow(result.mutation, of: table.schema) else { return nil }
        answer.lacksColumns = true
        return answer
    }

    /// Whether a row has a liveness or a value without a TTL. The coordinator decides later than the replica reads.
    private static func hasLastingRow(_ mutation: [UInt8], of table: TableSchema) -> Bool {
        var isLasting = false
        try? MutationReader.forEachEntry(of: mutation) { (_, _, value) throws(MalformedBytes) in
            guard value[0] & (EntryHeader.marker | EntryHeader.partitionDeletion) == 0 else { return }
            isLasting = RowFragment.isLasting(value)
            var row = try RowFragment(value)
            while !isLasting, let cell = try row.nextCell() {
                isLasting = !cell.flags.hasLocalTime && table.regulars.contains { $0.id == cell.column }
            }
        }
        return isLasting
    }
}
