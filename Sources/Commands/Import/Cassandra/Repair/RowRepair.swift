// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import ToolSupport

/// Plans and writes the repair of single rows. It needs no memory of earlier runs, so a killed repair can simply run again.
struct RowRepair: Sendable {
    /// A differing row as it was first seen.
    struct Sighting: Sendable {
        let key: ComparedTable.RowKey
        let actions: String
        let obstacle: String?
        let deletes: Bool
        let outlivesValues: Bool
        let loss: LossGuard.Loss?
        fileprivate let time: Int64
        fileprivate let digests: (source: Int, target: Int)

        var isRepairable: Bool { obstacle == nil && !actions.isEmpty }
    }

    let rules: RepairPlan.Rules
    let source: ComparedCluster
    let target: ComparedCluster
    let undo: UndoWriter

    func inspect(_ key: ComparedTable.RowKey) async throws -> Sighting {
        let now = target.clock.microsecondsSinceEpoch()
        let (original, copy) = try await read(key)
        let plan = RepairPlan(at: key, from: original, to: copy, rules, now: now)
        return Sighting(
            key: key,
            actions: plan.actions.joined(separator: ", "),
            obstacle: plan.obstacle,
            deletes: plan.deletes,
            outlivesValues: plan.outlivesValues,
            loss: copy.loss(to: original),
            time: now,
            digests: (original.digest, copy.digest)
        )
    }

    /// Repairs a row that has not changed since it was seen. Otherwise, it returns why not.
    func apply(_ seen: Sighting) async throws -> String? {
        let isBusy =
            rules.writesStopped ? "it has changed, although the writes should have stopped" : "it is busy; \(RepairPlan.lastRun)"
        var (original, copy) = try await read(seen.key)
        guard (original.digest, copy.digest) == seen.digests else { return isBusy }
        guard seen.isRepairable else { return seen.obstacle ?? "no write can correct that" }
        if let reason = try await repair(seen, from: original, to: copy) { return reason }
        guard rules.raisesTimes, !rules.table.hasCounters else { return nil }
        // CQL does not show tombstones. One that hides the new values is older than the first sighting.
        (original, copy) = try await read(seen.key)
        guard original.digest == seen.digests.source else { return isBusy }
        return try await repair(seen, from: original, to: copy, floor: seen.time)
    }

    private func read(_ key: ComparedTable.RowKey) async throws -> (RowVersion, RowVersion) {
        async let original = RowVersion(at: key, of: rules.table, in: source, isTarget: false)
        let copy = try await RowVersion(at: key, of: rules.table, in: target, isTarget: true)
        return (try await original, copy)
    }

    /// Saves what it changes, and then changes it. Returns why it could not.
    private func repair(
        _ seen: Sighting,
        from original: RowVersion,
        to copy: RowVersion,
        floor: Int64 = .min
    ) async throws -> String? {
        let plan = RepairPlan(at: seen.key, from: original, to: copy, rules, now: seen.time, floor: floor)
        guard plan.obstacle == nil, !plan.writes.isEmpty else { return plan.obstacle }
        let row = SavedRow(key: rules.table.sorted(seen.key), second: target.clock.secondsSinceEpoch(), changes: plan.changes)
        let offset = try await undo.save(row)
        if let failure = try await plan.writes.send(to: target) { return failure }
        try await undo.confirm(rowAt: offset)
        return nil
    }
}
