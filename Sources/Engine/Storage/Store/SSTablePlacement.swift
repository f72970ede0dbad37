// SPDX-License-Identifier: Apache-2.0

/// An SSTable with the level that compaction puts it in.
package struct SSTablePlacement: Sendable {
    package let shard: Int
    package let level: Int
    package let facts: SSTableFacts

    /// The SSTables of a table in one shard.
    ///
    /// Call it on the shard's executor.
    package static func all(of table: TableStore, in store: ShardStore) -> [SSTablePlacement] {
        let files: [SSTableFacts] = store.facts(table)
        let levels: Levels = Levels(table.compaction, store.conditions(table))
        let flushSize: Double = levels.flushSize(files)
        return files.map { file in
            SSTablePlacement(shard: store.index, level: levels.level(levels.density(file), flushSize: flushSize), facts: file)
        }
    }
}
