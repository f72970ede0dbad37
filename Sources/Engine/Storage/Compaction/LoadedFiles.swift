// SPDX-License-Identifier: Apache-2.0

internal import Model

/// The units of a collection's bulk load all overlap, and are smaller than flushes. Merging each few of them would cost more than
/// the load itself, so they gather until one merge can take as many as it may.
package enum LoadedFiles {
    /// The key in a table's `extensions` while it is loaded.
    package static let mark: String = "bulk_load"

    /// The key that says that a load may have stopped within a unit.
    package static let brokenMark: String = "bulk_load.broken"

    static func areExpected(in table: TableSchema) -> Bool { table.options.extensions[mark] != nil }

    /// The same facts, in which the files that should wait are busy.
    static func holding(_ facts: [SSTableFacts], of table: TableSchema, _ settings: CompactionSettings) -> [SSTableFacts] {
        guard areExpected(in: table), facts.count(where: { $0.isStreamed && !$0.isBusy }) < settings.runsMax else { return facts }
        return facts.map { file in
            var file = file
            file.isBusy = file.isBusy || file.isStreamed
            return file
        }
    }
}
