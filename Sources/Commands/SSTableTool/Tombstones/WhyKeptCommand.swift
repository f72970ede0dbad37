// SPDX-License-Identifier: Apache-2.0

internal import Arguments
internal import Documents
internal import Environment
internal import Model
internal import Node
internal import Storage
internal import TextFormat

/// `tholos sstable why-kept`.
struct WhyKeptCommand: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "why-kept",
        abstract: "Explain why tombstones and expired files are still on disk, and what would free them.",
        discussion: """
            Checks each tombstone and expired cell against the grace period, older data in other files, and the commit \
            log. A file in a data folder is compared with all live files of its table, under the table's current options.
            Notes name the snapshots, the history and the commit log that can still hold a deleted row.

            EXAMPLES
              tholos sstable why-kept ./data/data/demo
              tholos sstable why-kept --json ./data | jq -r '.reasons[].remedy'
            """
    )

    @OptionGroup var common: SSTableCommand.Common

    func run() throws {
        try TableRun.run(common.allPaths, isJSON: common.json) { run in
            var logs: [String: [UUID: Int64]] = [:]
            run.forEachTable(withSiblings: true) { table in
                var oldestLogged: Int64 = .max
                for folder in table.folders {
                    let writes: [UUID: Int64] = logs[folder.root] ?? Self.loggedWrites(folder, run)
                    logs[folder.root] = writes
                    oldestLogged = min(oldestLogged, writes[table.schema.storageID] ?? .max)
                }
                Self.report(table, oldestLogged: oldestLogged, run)
                Self.noteCopies(of: table, isLogged: oldestLogged != .max, run)
            }
        }
    }

    /// Names the other places that can hold a deleted row. No compaction of the table frees them.
    private static func noteCopies(of table: OpenTable, isLogged: Bool, _ run: TableRun) {
        let folders = table.folders.map { FilePath.join(TableFiles.folder(table.schema, in: $0.root), "snapshots") }
        let names = Set(folders.flatMap { (try? run.fileSystem.list($0)) ?? [] }).sorted()
        run.output.flush()
        if !names.isEmpty {
            run.errors.note(
                "note: the snapshots of \(table.title) keep rows that were deleted later: \(names.joined(separator: ", ")); "
                    + "'tholos admin clearsnapshot -t NAME' deletes one"
            )
        }
        let keyspace = table.schema.keyspace
        let isRecorded = table.schema.collection == nil ? table.schema.options.isTracked : !CollectionTables.isHidden(table.schema)
        if isRecorded, table.folders.contains(where: { $0.schema.table(keyspace, TableSchema.historyName) != nil }) {
            run.errors.note(
                "note: the history of \(keyspace) keeps deleted and overwritten rows of \(table.title) for "
                    + "document_history_retention; 'tholos admin historystats' shows how far back it reaches"
            )
        }
        if table.schema.holdsClaims, table.title.contains("(unique index ") {
            run.errors.note(
                "note: \(table.title) keeps a deleted document's value as a live row if its node crashed or was drained "
                    + "within a second of the delete; dropping and creating the index removes such rows"
            )
        }
        if isLogged {
            run.errors.note(
                "note: the commit log has writes to \(table.title), which may include deleted rows; "
                    + "a restart or 'tholos admin cleanup' releases it"
            )
        }
    }

    private static func loggedWrites(_ folder: FolderContents, _ run: TableRun) -> [UUID: Int64] {
        // A running node may delete a segment or append to it meanwhile, so one failure is tried again.
        if let writes = try? folder.oldestLoggedWrites(run.fileSystem) { return writes }
        do {
            return try folder.oldestLoggedWrites(run.fileSystem)
        } catch {
            run.errors.note("warning: the commit log is not considered: \(error)")
            return [:]
        }
    }

    private static func report(_ table: OpenTable, oldestLogged: Int64, _ run: TableRun) {
        let explainer: KeepReasons = KeepReasons(table, now: run.now)
        if !run.isJSON { run.output.line(table.title) }
        var cleanCount: Int = 0
        for file in table.files where file.isSelected {
            do throws(StorageError) {
                let analysis: PurgeAnalysis = try PurgeAnalysis(file, in: table, oldestLogged: oldestLogged, now: run.now)
                let reasons: [KeepReason] = explainer.reasons(analysis)
                if run.isJSON {
                    run.output.line(json(analysis, reasons, table, now: run.now))
                } else if reasons.isEmpty {
                    cleanCount += 1
                } else {
                    for line in lines(analysis, reasons, now: run.now) { run.output.line(line) }
                }
            } catch {
                run.report(error, in: file.path)
            }
        }
        if cleanCount > 0 { run.output.line("  \(Text.count(cleanCount, "file")) without tombstones or expired cells") }
    }

    private static func isDead(_ file: OpenFile, now: Int64) -> Bool {
        file.statistics.permanentCount == 0 && file.statistics.maxLocalTime <= now
    }

    private static func lines(_ analysis: PurgeAnalysis, _ reasons: [KeepReason], now: Int64) -> [String] {
        let counts: String = "\(Text.count(analysis.tombstones, "tombstone")), \(Text.count(analysis.expired, "expired cell"))"
        let state: String = isDead(analysis.file, now: now) ? ", no live data" : ""
        return ["  \(analysis.file.path)", "    \(Text.size(analysis.file.reader.count)), \(counts)\(state)"]
            + reasons.flatMap { ["    - \($0.message)", "      to free: \($0.remedy)"] }
    }

    private static func json(_ analysis: PurgeAnalysis, _ reasons: [KeepReason], _ table: OpenTable, now: Int64) -> JSON {
        .object([
            ("file", .text(analysis.file.path)), ("table", .text(table.name)), ("size", .count(analysis.file.reader.count)),
            ("tombstones", .count(analysis.tombstones)), ("expired", .count(analysis.expired)),
            ("droppable", .count(analysis.droppable)), ("fullyExpired", .boolean(isDead(analysis.file, now: now))),
            ("reasons", .array(reasons.map(\.json))),
        ])
    }
}
