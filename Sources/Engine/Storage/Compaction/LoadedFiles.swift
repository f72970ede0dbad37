// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

/// The sorted runs of a bulk load all overlap, and are small beside the load. Merging each few of them would cost more than
/// the load itself, so they gather until it ends, or until one merge can take as many as it may.
package enum LoadedFiles {
    /// The key in a collection's `extensions` while it is loaded.
    package static let mark: String = "bulk_load"

    /// The key that says that a load may have stopped within a unit.
    package static let brokenMark: String = "bulk_load.broken"

    /// A load without a mark counts as ended when no unit has come for so many nanoseconds.
    static let pause: UInt64 = 10_000_000_000

    static func areExpected(in table: TableSchema) -> Bool { table.options.extensions[mark] != nil }

    /// The facts of a table that is being loaded, in which the files that should wait are busy.
    static func holding(
        _ facts: [SSTableFacts],
        _ settings: CompactionSettings,
        _ conditions: CompactionConditions
    ) -> [SSTableFacts] {
        let loaded = facts.filter { $0.isStreamed && !$0.isBusy }
        guard loaded.count < Levels.neighboursMin, Levels(settings, conditions).overlapMax(loaded) < settings.runsMax else {
            return facts
        }
        return facts.map { file in
            var file = file
            file.isBusy = file.isBusy || file.isStreamed
            return file
        }
    }
}

extension ShardStore {
    /// Takes note that a unit of a load has come.
    func expectLoadedFiles(of table: TableStore) {
        guard !LoadedFiles.areExpected(in: table.schema) else { return }
        table.recentUnitCount += 1
        executor.schedule(after: LoadedFiles.pause) { [self, id = table.schema.storageID] in
            guard let table = self.table(storageID: id), table.recentUnitCount > 0 else { return }
            table.recentUnitCount -= 1
            if table.recentUnitCount == 0 { startCompaction(table) }
        }
    }

    /// The facts by which compactions are chosen now.
    func factsBesideLoad(_ table: TableStore, _ settings: CompactionSettings, _ conditions: CompactionConditions) -> [SSTableFacts]
    {
        let all = facts(table)
        guard table.recentUnitCount > 0 || LoadedFiles.areExpected(in: table.schema) else { return all }
        // Tools count a merge that is only put off as pending. A mark may stay for long after a killed import.
        if table.recentUnitCount > 0, !CompactionStrategy(settings, conditions).choose(all).isEmpty {
            tablesToCompact.insert(table.schema.storageID)
        }
        return LoadedFiles.holding(all, settings, conditions)
    }
}
