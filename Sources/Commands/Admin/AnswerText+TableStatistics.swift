// SPDX-License-Identifier: Apache-2.0

import AdminProtocol

/// What `tablestats` prints.
extension AnswerText {
    /// Which tables, in what order.
    struct TableOrder {
        /// What they are ordered by, the largest first: one of `tableFactNames`.
        let name: String
        /// How many there are at most.
        let limit: Int?
    }

    /// By the names and titles that nodetool has for them, as far as it tells them.
    private struct TableFact {
        let title: String
        let name: String
        let value: NodetoolValue

        init(_ title: String, _ name: String, _ value: NodetoolValue) {
            self.title = title
            self.name = name
            self.value = value
        }

        func line(_ isHuman: Bool) -> String {
            switch value {
            case .count(let number): "\(title): \(number)"
            case .bytes(let number): "\(title): \(AnswerText.bytes(number, isHuman))"
            case .number(let number): "\(title): \(number.map { AnswerText.decimal($0, places: 5) } ?? "NaN")"
            case .milliseconds(let time): "\(title): \(NodetoolValue.text(milliseconds: time)) ms"
            case .group: title
            }
        }
    }

    private static func facts(_ table: TableStatistics.Table) -> [TableFact] {
        [
            TableFact("SSTable count", "sstable_count", .count(table.sstableCount)),
            TableFact("Max SSTable size", "max_sstable_size", .bytes(table.largestSstable)),
            TableFact("Space used (live)", "space_used_live", .bytes(table.spaceLive)),
            // What compactions have replaced goes at once, so that there is no more.
            TableFact("Space used (total)", "space_used_total", .bytes(table.spaceLive)),
            TableFact("Space used by snapshots (total)", "space_used_by_snapshots_total", .bytes(table.spaceSnapshots)),
            TableFact("SSTable Compression Ratio", "sstable_compression_ratio", .number(table.compressionRatio)),
            TableFact("Number of partitions (estimate)", "number_of_partitions_estimate", .count(table.partitions)),
            TableFact("Number of rows (estimate)", "number_of_rows_estimate", .count(table.rows)),
            TableFact("Number of cells (estimate)", "number_of_cells_estimate", .count(table.cells)),
            TableFact("Number of tombstones", "number_of_tombstones", .count(table.tombstones)),
            TableFact("Memtable data size", "memtable_data_size", .bytes(table.memtableBytes)),
            TableFact("Local read count", "local_read_count", .count(table.reads)),
            TableFact("Local read latency", "local_read_latency_ms", .milliseconds(milliseconds(table.readMicroseconds))),
            TableFact("Local write count", "local_write_count", .count(table.writes)),
            TableFact("Local write latency", "local_write_latency_ms", .milliseconds(milliseconds(table.writeMicroseconds))),
            TableFact("Pending flushes", "pending_flushes", .count(table.pendingFlushes)),
            TableFact("Pending compactions", "pending_compactions", .count(table.pendingCompactions)),
            TableFact(
                "Compacted partition maximum bytes",
                "compacted_partition_maximum_bytes",
                .bytes(table.partitionBytesMax)
            ),
            TableFact("Compacted partition mean bytes", "compacted_partition_mean_bytes", .bytes(table.partitionBytesMean)),
            TableFact("Unreadable SSTables", "unreadable_sstables", .count(table.unreadableSstables)),
        ]
    }

    /// What tables may be ordered by.
    static var tableFactNames: [String] { facts(TableStatistics.Table(name: "")).map(\.name) }

    private static func milliseconds(_ microseconds: Double?) -> Double? { microseconds.map { $0 / 1000 } }

    // MARK: Text

    static func tablestats(_ answer: TableStatistics, isHuman: Bool) -> String {
        let total = answer.keyspaces.reduce(0) { $0 + $1.tables.count }
        var lines = ["Total number of tables: \(total)", "----------------"]
        for keyspace in answer.keyspaces {
            let sums = Sums(keyspace.tables)
            lines += [
                "Keyspace: \(keyspace.name)", "\tRead Count: \(sums.reads)",
                "\tRead Latency: \(NodetoolValue.text(milliseconds: sums.readMilliseconds)) ms",
                "\tWrite Count: \(sums.writes)",
                "\tWrite Latency: \(NodetoolValue.text(milliseconds: sums.writeMilliseconds)) ms",
                "\tPending Flushes: \(sums.pendingFlushes)",
            ]
            for table in keyspace.tables { lines += block(table, table.name, indent: "\t\t", isHuman) }
            lines.append("----------------")
        }
        return lines.joined(separator: "\n") + "\n"
    }

    /// The same without the keyspaces, in an order.
    static func tablestats(_ answer: TableStatistics, by order: TableOrder, isHuman: Bool) -> String {
        let total = answer.keyspaces.reduce(0) { $0 + $1.tables.count }
        let tables = ordered(answer, order)
        let part = order.limit == nil ? "" : " (showing top \(tables.count) by \(order.name))"
        var lines = ["Total number of tables: \(total)\(part)", "----------------"]
        for (name, table) in tables { lines += block(table, name, indent: "\t", isHuman) }
        lines.append("----------------")
        return lines.joined(separator: "\n") + "\n"
    }

    private static func block(
        _ table: TableStatistics.Table,
        _ name: String,
        indent: String,
        _ isHuman: Bool
    ) -> [String] {
        ["\(indent)Table: \(name)"] + facts(table).map { indent + $0.line(isHuman) } + [""]
    }

    private static func ordered(
        _ answer: TableStatistics,
        _ order: TableOrder
    ) -> [(name: String, table: TableStatistics.Table)] {
        let all = answer.keyspaces.flatMap { keyspace in
            keyspace.tables.map { table -> (name: String, table: TableStatistics.Table, size: Double) in
                let size = facts(table).first { $0.name == order.name }?.value.size ?? 0
                return ("\(keyspace.name).\(table.name)", table, size)
            }
        }
        // Those of the same size by their names.
        let sorted = all.sorted { $0.size != $1.size ? $0.size > $1.size : $0.name < $1.name }
        return sorted.prefix(order.limit ?? sorted.count).map { (name: $0.name, table: $0.table) }
    }

    // MARK: JSON

    /// What nodetool's `-F json` prints.
    static func tablestatsJSON(_ answer: TableStatistics, by order: TableOrder?) -> String {
        let total = answer.keyspaces.reduce(0) { $0 + $1.tables.count }
        var values = ["total_number_of_tables": NodetoolValue.count(total)]
        if let order {
            for (name, table) in ordered(answer, order) { values[name] = group(table) }
            return NodetoolValue.json(values)
        }
        for keyspace in answer.keyspaces {
            let sums = Sums(keyspace.tables)
            var tables: [String: NodetoolValue] = [:]
            for table in keyspace.tables { tables[table.name] = group(table) }
            values[keyspace.name] = .group([
                "read_count": .count(sums.reads), "read_latency_ms": .number(sums.readMilliseconds),
                "write_count": .count(sums.writes), "write_latency_ms": .number(sums.writeMilliseconds),
                "pending_flushes": .count(sums.pendingFlushes), "tables": .group(tables),
            ])
        }
        return NodetoolValue.json(values)
    }

    private static func group(_ table: TableStatistics.Table) -> NodetoolValue {
        var values: [String: NodetoolValue] = [:]
        for fact in facts(table) { values[fact.name] = fact.value }
        return .group(values)
    }

    // MARK: Keyspaces

    /// What the tables of a keyspace have together.
    private struct Sums {
        let reads: Int
        let writes: Int
        let pendingFlushes: Int
        /// On average, tables with more requests counting more.
        let readMilliseconds: Double?
        let writeMilliseconds: Double?

        init(_ tables: [TableStatistics.Table]) {
            reads = tables.reduce(0) { $0 + $1.reads }
            writes = tables.reduce(0) { $0 + $1.writes }
            pendingFlushes = tables.reduce(0) { $0 + $1.pendingFlushes }
            readMilliseconds = Self.average(\.readMicroseconds, by: \.reads, of: tables)
            writeMilliseconds = Self.average(\.writeMicroseconds, by: \.writes, of: tables)
        }

        private static func average(
            _ time: KeyPath<TableStatistics.Table, Double?>,
            by count: KeyPath<TableStatistics.Table, Int>,
            of tables: [TableStatistics.Table]
        ) -> Double? {
            var (sum, requests) = (0.0, 0.0)
            for table in tables {
                guard let time = table[keyPath: time] else { continue }
                sum += time * Double(table[keyPath: count])
                requests += Double(table[keyPath: count])
            }
            return requests > 0 ? sum / requests / 1000 : nil
        }
    }
}
