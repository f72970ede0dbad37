// SPDX-License-Identifier: Apache-2.0

package import Model
internal import Synchronization

/// What repairs between nodes mean for a shard's tables.
extension ShardStore {
    /// The node is in a cluster: no deletion that waits for a repair is purged until `note(repairHorizon:of:)` says so.
    package func joinCluster() {
        guard repairHorizons == nil else { return }
        repairHorizons = [:]
        files.isInCluster.store(true, ordering: .releasing)
        for table in tables.values { table.repairHorizon = .never }
    }

    /// Takes note of before which moments a table's deletions may be purged, if it leaves that to repairs.
    package func note(repairHorizon: PurgeHorizon, of storageID: UUID) {
        guard let table = table(storageID: storageID) else { return }
        repairHorizons?[storageID] = repairHorizon
        table.repairHorizon = repairHorizon
    }

    /// What hasn't changed in some of the shard's tokens since repairs have proven it: nothing as long as a file of
    /// the table is damaged, since what it had may be lost.
    package func unchanged(in ranges: [TokenRange], of table: TableStore) -> [RepairedRange] {
        isDamaged(table) ? [] : ranges.flatMap { table.changes.unchanged(in: $0) }
    }

    package func isDamaged(_ table: TableStore) -> Bool {
        !table.unreadable.isEmpty || table.sstables.contains { files.quarantine.holds(file: $0.number) }
    }

    /// About how many bytes a table has in some of the shard's tokens, as if they were spread evenly.
    ///
    /// - Parameter proof: the files that it has proven don't count.
    package func size(of table: TableStore, in ranges: [TokenRange], since proof: RepairMarks.Proof? = nil) -> Int {
        let marks = files.manifest.marks(of: table.schema.storageID)
        let counted = table.sstables.filter { marks.vintage(of: $0.number) >= proof?.watermark ?? 0 }
        let bytes = counted.reduce(table.memtableBytes) { $0 + $1.reader.count }
        let share = ranges.reduce(0) { $0 + tokenSpace.share(of: $1) }
        return Int(Double(bytes) * min(share, 1))
    }
}
