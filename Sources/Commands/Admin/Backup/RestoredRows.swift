// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Bytes
import Environment
import Model

/// The passes of a restore over the chosen rows.
struct RestoredRows {
    let selection: RestoreSelection
    let source: any RestoreSource
    let client: AdminClient
    let progress: ProgressText

    /// Sends all rows, and returns warnings. They are counted only with `--at`, for which no manifest has their number.
    func load(
        _ arguments: AdminClient.Arguments,
        after start: RestoreStep,
        into report: inout BackupReport
    ) async throws -> [String] {
        if report.time != nil { (report.rows, report.bytes) = (0, 0) }
        let sender = UnitSender(arguments, after: start, client)
        var lastRow: (table: UUID, key: [UInt8])?
        let now = SystemClock().secondsSinceEpoch()
        let tables = selection.saved.baseTables
        try await source.forEachBlock(of: tables, "Restoring", progress) { table, block in
            try await sender.add(block, of: selection.source(of: table))
            guard report.time != nil else { return }
            report.bytes += block.count
            for entry in try Entry.all(in: block) where try !entry.isStatic && entry.isLive(at: now) {
                if lastRow?.key != entry.key || lastRow?.table != table.id { report.rows += 1 }
                lastRow = (table.id, entry.key)
            }
        }
        try await sender.finish()
        if sender.skippedSize > 0 { report.skipped = sender.skippedSize }
        if !sender.obstacles.isEmpty { report.obstacles = sender.obstacles }
        return sender.warnings
    }

    /// Reads the tables of a backup that no comparison has read, which verifies their checksums.
    func verify(except compared: Set<String>) async throws {
        let unread = selection.saved.baseTables.filter { !compared.contains(selection.source(of: $0).title) }
        try await source.forEachBlock(of: unread, "Verifying", progress)
    }

    /// Compares some tables with the present ones.
    func compare(_ tables: [TableSchema], isStrict: Bool) async throws -> [RowComparison] {
        var changes: [RowComparison] = []
        let open = source.pass(over: tables, "Comparing", progress)
        for (index, table) in tables.enumerated() where !table.isDocumentView {
            progress.value = "Comparing the rows of \(table.title)"
            // A damaged table, or one that the user may not read, can still be replaced. The plan then says that it has no count.
            do { if let found = try await compare(table, saved: open(index)) { changes.append(found) } } catch {
                if isStrict { throw error }
            }
        }
        return changes
    }

    /// Compares a saved table with the one that it is restored into, or with the namesake of `other`; nil for a view.
    func compare(_ table: TableSchema, with other: TableSchema? = nil, saved: Blocks? = nil) async throws -> RowComparison? {
        guard !table.isDocumentView else { return nil }
        let target = other ?? selection.source(of: table)
        let present = try await client.existingSchema(of: [target.keyspace]).schema.table(target.keyspace, target.name)
        let now = SystemClock().secondsSinceEpoch()
        var comparison = RowComparison(saved: table, present: present ?? target, now: now)
        let savedRows = EntryReader(blocks: try saved ?? source.rows(of: table))
        let presentRows = present.map { client.rows(of: $0) }
        var old = try await savedRows.nextRow(liveAt: now)
        var new = try await presentRows?.nextRow(liveAt: now)
        while let first = old ?? new, let second = new ?? old {
            let order = old == nil ? 1 : new == nil ? -1 : Entry.order(first.key, second.key)
            try (order <= 0 ? first.value : []).withView { saved in
                try (order >= 0 ? second.value : []).withView {
                    try comparison.add(saved: saved, present: $0, isStatic: first.isStatic)
                }
            }
            if order <= 0 { old = try await savedRows.nextRow(liveAt: now) }
            if order >= 0 { new = try await presentRows?.nextRow(liveAt: now) }
        }
        return comparison
    }

    /// Returns the warnings about them. Counters hide nothing, since they add up.
    func countHiddenRows(into report: inout BackupReport) async -> [String] {
        do {
            let comparisons = try await compare(selection.saved.baseTables.filter { !$0.isCounter }, isStrict: true)
            report.hidden = comparisons.reduce(0) { $0 + $1.hidden }
            return comparisons.filter { $0.hidden > 0 }.map {
                "newer writes or deletions hide \(AnswerText.count($0.hidden, "restored row")) of \($0.table); to get them back, "
                    + "pass --replace or --as instead of --merge"
            }
        } catch {
            return ["cannot count the restored rows that newer writes or deletions hide: \(error)"]
        }
    }
}
