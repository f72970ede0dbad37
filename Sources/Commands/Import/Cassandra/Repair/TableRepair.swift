// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import ToolSupport

/// `--repair` for one table: prints the plan for a batch of rows, repairs those that stay unchanged, and compares them again.
struct TableRepair {
    /// A write that only one side has reaches the other within so many nanoseconds, or is taken for lost.
    private static let settleTime: UInt64 = 2_000_000_000

    private(set) var repairedCount: Int = 0
    private let table: ComparedTable
    private let rows: RowRepair
    private let job: CassandraVerification
    /// Nil once the user has confirmed the losses, or has been warned of them.
    private var losses: LossGuard?
    private var isSaving: Bool = false
    private var lacksReplicas: Bool = false

    init(_ table: ComparedTable, keepsEmptyRows: Bool, _ job: CassandraVerification) {
        self.table = table
        self.job = job
        let rules = RepairPlan.Rules(table: table, keepsEmptyRows: keepsEmptyRows, writesStopped: job.arguments.writesStopped)
        rows = RowRepair(rules: rules, source: job.source, target: job.target, undo: job.undo)
        losses = job.arguments.force ? nil : LossGuard()
    }

    /// Returns the rows that still differ.
    ///
    /// - Parameter survey: nil if the file of keys does not tell what its scan has found, so that losses cannot be judged.
    mutating func mend(_ suspects: [ComparedTable.RowKey], _ survey: SourceSurvey?) async throws -> [ComparedTable.Difference] {
        let differing = try await job.differences(at: table.withStaticKeys(suspects), of: table)
        guard !differing.isEmpty else { return [] }
        let keys = differing.map(\.key)
        if table.hasCounters, !lacksReplicas { try await spreadIncrements(at: keys) }
        let sightings = try await job.pace.map(keys, rows.inspect)
        let planned = sightings.filter(\.isRepairable)
        if let survey { try checkLosses(of: planned, survey) }
        printPlan(planned)
        guard !job.options.dryRun else {
            return zip(differing, sightings).map { row, seen in (row.key, row.text + (seen.obstacle.map { ": \($0)" } ?? "")) }
        }
        if !planned.isEmpty, !isSaving { try await beginSaving() }
        if job.expectsWrites { try job.savedKeys?.add(deleted: planned.filter(\.deletes).map(\.key), of: table) }
        await job.migration.environment.background.pause(nanoseconds: Self.settleTime)
        let obstacles = try await job.pace.map(sightings, rows.apply)
        // A write that crossed the repair shows only once it has reached both sides.
        if !rows.rules.writesStopped, obstacles.contains(nil) {
            await job.migration.environment.background.pause(nanoseconds: Self.settleTime)
        }
        let left = try await job.differences(at: keys, of: table)
        let reasons = Dictionary(zip(keys, obstacles)) { $1 }.compactMapValues(\.self)
        repairedCount += keys.count - reasons.count - left.count { reasons[$0.key] == nil }
        let overruled =
            "a later write or deletion has overruled the repair"
            + (rows.rules.raisesTimes ? "" : "; \(RepairPlan.lastRun) --ignore-write-times")
        return left.map { ($0.key, "\($0.text): \(reasons[$0.key] ?? overruled)") }
    }

    /// A failed increment may be on a single replica, and would be sent twice. A read of all replicas gives it to the others.
    private mutating func spreadIncrements(at keys: [ComparedTable.RowKey]) async throws {
        var replicas = job.target
        replicas.consistency = .all
        do {
            _ = try await job.pace.map(keys) { [table, replicas] in
                try await RowVersion(at: $0, of: table, in: replicas, isTarget: true)
            }
        } catch ImportError.failure(let problem) {
            lacksReplicas = true
            job.migration.say(
                "warning: \(problem); an increment that only a missing replica has will count twice. "
                    + "Before the move ends, repair \(table.name) again with all nodes up, with --consistency ALL and without --keys"
            )
        }
    }

    private mutating func checkLosses(of planned: [RowRepair.Sighting], _ survey: SourceSurvey) throws {
        losses?.add(planned.compactMap { seen in seen.loss.map { (table.partitionKey(of: seen.key), $0) } })
        guard let objection = losses?.objection(given: survey) else { return }
        guard job.options.dryRun else {
            throw RepairStop(
                description:
                    "stopped at \(table.name), where \(objection). Check that --from names the right cluster and keyspace, "
                    + "and that the application has not moved to Tholos already. "
                    + "--dry-run shows the plan, and --force carries it out"
            )
        }
        job.migration.say("warning: \(table.name): \(objection); without --force, it stops here")
        losses = nil
    }

    private mutating func beginSaving() async throws {
        let saved = SavedTable(table, try await BulkConnection.schema(of: table.name, job.target.connection))
        // The command comes before the first change, since a killed run prints nothing at its end.
        if let created = try await job.undo.begin(saved) { job.migration.say(job.migration.command.undoAdvice(for: created)) }
        if let warning = await job.undo.warning { job.migration.remark(warning) }
        isSaving = true
    }

    private func printPlan(_ planned: [RowRepair.Sighting]) {
        if !table.untimedColumns.isEmpty {
            job.migration.remark(
                "warning: \(table.name): missing values of \(FieldName.list(table.untimedColumns)) get the longest TTL of their "
                    + "row's other values, or else the table's default"
            )
        }
        for seen in planned {
            let row = "\(table.name): \(table.text(of: seen.key))"
            job.migration.say("plan: \(row): \(seen.actions)")
            guard seen.outlivesValues else { continue }
            job.migration.say(
                "warning: \(row): the key stays after its values expire. If the source got them from an INSERT with a TTL, "
                    + "repeat that INSERT in the target"
            )
        }
    }
}
