// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import ToolSupport

/// `--undo` for one table: restores its rows in batches, and notes the progress after each.
final class TableUndo {
    /// What has become of one row.
    private struct Outcome: Sendable {
        let key: ComparedTable.RowKey
        var isRestored: Bool = false
        /// Why it is not wholly as it was before the repair.
        var reason: String?
        var hasFutureTime: Bool = false
    }

    private static let batchCount: Int = 256
    private static let batchBytes: Int = 16 << 20
    /// After a crash, so many rows of counters may have to be judged by their totals.
    private static let counterBatchCount: Int = 32

    private(set) var restoredCount: Int = 0
    private(set) var state: UndoProgress.Table
    private let section: UndoFile.Section
    private let place: UndoProgress.Place
    private let table: ComparedTable
    /// The columns that are still as the repair knew them.
    private let columns: Set<String>
    private let job: RepairUndo

    init(
        _ section: UndoFile.Section,
        _ table: ComparedTable,
        columns: Set<String>,
        from state: UndoProgress.Table,
        at place: UndoProgress.Place,
        _ job: RepairUndo
    ) {
        self.place = place
        (self.section, self.table, self.columns, self.state, self.job) = (section, table, columns, state, job)
    }

    func run() async throws {
        do {
            if table.hasCounters { try await restoreCounters() } else { try await restoreRows() }
        } catch {
            try? save()
            throw error
        }
        try save()
    }

    private func restoreRows() async throws {
        let later = try job.laterParts(of: section.table, substitute: place.substitute)
        var histories = RowHistories(of: section, in: job.file, from: state.position, later: later)
        while true {
            var batch: [RowHistory] = []
            while batch.count < Self.batchCount, histories.position - state.position < Self.batchBytes,
                let next = try histories.next()
            {
                batch.append(next)
            }
            guard !batch.isEmpty else { return advance(to: section.range.upperBound) }
            // Rows of this batch may be restored before a crash, which the undo of an earlier repair must know.
            state.reached = max(state.reached, histories.position)
            try save()
            let outcomes = try await job.pace.map(batch) { [table, columns, target = job.target, isDryRun = job.options.dryRun] in
                try await Self.restore($0, of: table, columns: columns, in: target, isDryRun: isDryRun)
            }
            outcomes.forEach(report)
            advance(to: histories.position)
        }
    }

    private static func restore(
        _ history: RowHistory,
        of table: ComparedTable,
        columns: Set<String>,
        in target: ComparedCluster,
        isDryRun: Bool
    ) async throws -> Outcome {
        func makePlan() async throws -> UndoPlan {
            let current = try await RowVersion(at: history.key, of: table, in: target, isTarget: true)
            return UndoPlan(history, current: current, of: table, columns: columns, second: target.clock.secondsSinceEpoch())
        }
        let plan = try await makePlan()
        var outcome = Outcome(key: history.key, isRestored: !plan.writes.isEmpty)
        outcome.hasFutureTime = plan.latestTime > target.clock.microsecondsSinceEpoch() + RepairPlan.clockSkew
        var kept = plan.kept
        if !plan.writes.isEmpty, !isDryRun {
            if let failure = try await plan.writes.send(to: target) { return Outcome(key: history.key, reason: failure) }
            // CQL does not show tombstones, so only a second read tells of a later deletion.
            let rest = try await makePlan()
            kept = rest.kept.union(rest.restored)
            outcome.isRestored = !plan.restored.isSubset(of: kept)
        }
        outcome.reason = reason(keeping: Array(kept))
        return outcome
    }

    private func restoreCounters() async throws {
        var cursor = UndoFile.Cursor(job.file.file, min(state.position, section.range.upperBound)..<section.range.upperBound)
        while true {
            var batch: [CounterUndo] = []
            while batch.count < Self.counterBatchCount, let (offset, _, row) = try cursor.nextRow(of: section.range.lowerBound) {
                if case .done? = state.steps[offset] { continue }
                let isConfirmed = !job.file.unconfirmed.contains(offset)
                batch.append(CounterUndo(row, at: offset, isConfirmed: isConfirmed, of: table, columns: columns))
            }
            guard !batch.isEmpty else { return advance(to: section.range.upperBound) }
            let begun = Set(state.steps.keys)
            let totals = try await job.pace.map(batch) { [target = job.target, isForced = job.isForced] in
                try await $0.totalsToJudge(in: target, hasBegun: begun.contains($0.offset), isForced: isForced)
            }
            let due = zip(batch, totals).filter { isDue($0, $1) }
            try save()
            try await write(due)
            advance(to: cursor.offset)
        }
    }

    /// Decides whether a row of counters needs its write, and notes that in the state.
    private func isDue(_ row: CounterUndo, _ totals: CounterUndo.Totals) -> Bool {
        let begun: CounterUndo.Totals? = if case .begun(let earlier)? = state.steps[row.offset] { earlier } else { nil }
        let (verdict, isInferred) = row.judge(totals, begun: begun)
        state.steps[row.offset] = verdict == .restore ? .begun(totals: totals) : .done
        let doubt = "the \(begun == nil ? "repair" : "last undo") was not confirmed for the change of \(row.description)"
        if verdict == .undecidable {
            report(Outcome(key: row.key, reason: "\(doubt), and the row has changed since; correct it yourself"))
        } else if isInferred {
            job.migration.say(
                "warning: \(table.name): \(table.text(of: row.key)): \(doubt), so the present total decides. "
                    + "Check the row if clients have incremented it since"
            )
        }
        return verdict == .restore
    }

    private func write(_ rows: [(CounterUndo, CounterUndo.Totals)]) async throws {
        // No error may cancel the other rows, whose outcome would then be unknown.
        let results = try await job.pace.map(rows) { [target = job.target, isDryRun = job.options.dryRun] row, seen in
            var result: (outcome: Outcome, isSent: Bool, error: (any Error)?) = (Outcome(key: row.key), false, nil)
            do {
                // A deletion hides the increments before it, so it follows its read as closely as it can.
                let totals = row.deletes(seen) ? try await row.totals(in: target) : seen
                let writes = row.writes(totals)
                result.outcome.isRestored = !writes.isEmpty
                result.outcome.reason = Self.reason(keeping: row.droppedColumns + row.deletedColumns(totals))
                result.isSent = true
                if !isDryRun, let failure = try await writes.send(to: target) {
                    result.error = ImportError.failure("\(failure); the same command resumes")
                }
            } catch {
                result.error = error
            }
            return result
        }
        for ((row, _), result) in zip(rows, results) {
            if result.error == nil {
                state.steps[row.offset] = .done
                report(result.outcome)
            } else if !result.isSent {
                state.steps[row.offset] = nil
            }
        }
        if let error = results.lazy.compactMap(\.error).first { throw error }
    }

    private static func reason(keeping columns: [String]) -> String? {
        let names = columns.sorted().map { $0.isEmpty ? "the row" : $0 }
        return names.isEmpty ? nil : "a later change of \(FieldName.list(names)) stays"
    }

    private func report(_ outcome: Outcome) {
        let row = "\(table.name): \(table.text(of: outcome.key))"
        if outcome.isRestored {
            restoredCount += 1
            if job.options.dryRun { job.migration.say("plan: \(row): restore") }
        }
        if let reason = outcome.reason {
            state.skippedCount += 1
            job.migration.say("\(row): \(reason)")
        }
        if outcome.hasFutureTime {
            job.migration.say("warning: \(row): the repair's write time is in the future, so the undo hides writes until then")
        }
    }

    private func advance(to position: Int) {
        (state.position, state.reached) = (position, max(state.reached, position))
        state.steps = state.steps.filter { $0.key >= position }
        job.migration.show("restored \(Migration.count(restoredCount, "row")) of \(table.name)")
    }

    private func save() throws { try job.save(state, at: place) }
}
