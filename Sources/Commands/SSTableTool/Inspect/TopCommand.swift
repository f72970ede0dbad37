// SPDX-License-Identifier: Apache-2.0

internal import Arguments
internal import Bytes
internal import Model
internal import Storage
internal import TextFormat

/// `tholos sstable top`.
struct TopCommand: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "top",
        abstract: "List the largest partitions and those with the most tombstones.",
        discussion: """
            Reads all files and adds up each partition across them. Sizes are uncompressed and include overwritten \
            and deleted data. Expired cells slow reads down as tombstones do, so the second list ranks by both.

            EXAMPLES
              tholos sstable top ./data
              tholos sstable top --json ./data | jq 'select(.list == "tombstones")'
            """
    )

    @OptionGroup var common: SSTableCommand.Common

    @Option(help: ArgumentHelp("The number of partitions in each list.", valueName: "count"))
    var limit: Int = 10

    func validate() throws {
        if limit < 1 { throw ValidationError("--limit must be at least 1, got \(limit)") }
    }

    func run() throws {
        try TableRun.run(common.listedPaths(), isJSON: common.json) { run in
            var largest: PartitionRanking = PartitionRanking(limit: limit) { $0.size }
            var deleted: PartitionRanking = PartitionRanking(limit: limit) { $0.tombstones + $0.expired }
            run.forEachTable { (table) throws(StorageError) in
                try table.forEachPartition(now: run.now) {
                    largest.add($0)
                    deleted.add($0)
                }
                guard table.unreadable.isEmpty else { return }
                try largest.countRows(in: table, now: run.now)
                try deleted.countRows(in: table, now: run.now)
            }
            if run.isJSON {
                for (list, ranking) in [("largest", largest), ("tombstones", deleted)] {
                    for (index, totals) in ranking.partitions.enumerated() { run.output.line(json(totals, list, rank: index + 1)) }
                }
            } else {
                let lines: [String] =
                    ["Largest partitions"] + lines(largest, run.locator) + ["", "Most tombstones"] + lines(deleted, run.locator)
                for line in lines { run.output.line(line) }
            }
        }
    }

    private func lines(_ ranking: PartitionRanking, _ locator: TableLocator) -> [String] {
        guard !ranking.partitions.isEmpty else { return ["  none"] }
        let rows: [[String]] = ranking.partitions.map { totals in
            [
                Text.size(totals.size), totals.liveRows.map(\.grouped) ?? "?", totals.tombstones.grouped,
                totals.expired.grouped, totals.files.grouped, locator.title(of: totals.table),
                KeyText(table: totals.table).show(totals.partition),
            ]
        }
        let heading: [String] = ["SIZE", "LIVE ROWS", "TOMBSTONES", "EXPIRED", "FILES", "TABLE", "PARTITION"]
        return Text.table([heading] + rows, right: [0, 1, 2, 3, 4]).map { "  " + $0 }
    }

    private func json(_ totals: PartitionTotals, _ list: String, rank: Int) -> JSON {
        let keys: KeyText = KeyText(table: totals.table)
        let decoded: KeyText.Decoded? = keys.decode(partition: totals.partition)
        let head: [(String, JSON)] = [
            ("list", .text(list)), ("rank", .count(rank)), ("table", .text(totals.table.qualifiedName)),
            ("key", .text(keys.show(totals.partition))),
        ]
        let counts: [(String, JSON)] = [
            ("bytes", .count(totals.size)), ("rows", totals.liveRows.map(JSON.count) ?? .null),
            ("tombstones", .count(totals.tombstones)), ("expired", .count(totals.expired)), ("files", .count(totals.files)),
        ]
        return .object(head + (decoded.map(keys.partitionMembers) ?? []) + counts)
    }
}
