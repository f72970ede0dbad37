// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import ToolSupport

/// The statements that make the target's row equal to the source's.
///
/// A value is written with its write time in the source, and deleted with its write time in the target. So any later write wins,
/// whenever it arrives. What that rule cannot do safely is an `obstacle`, unless the writes have stopped.
struct RepairPlan {
    struct Rules: Sendable {
        let table: ComparedTable
        let keepsEmptyRows: Bool
        let writesStopped: Bool

        /// Whether a value may get a later write time than it has in the source.
        var raisesTimes: Bool { writesStopped && !table.comparesWriteTimes }
    }

    private typealias Cell = ComparedCell
    private typealias Column = ClusterCatalog.Column

    static let lastRun: String = "left for a run with --writes-stopped"
    /// By how many microseconds a client's clock may be ahead.
    static let clockSkew: Int64 = 2_000_000
    /// For how many microseconds a write that the target has is usually on its way to the source. `DeletedKeys` covers later ones.
    private static let flightTime: Int64 = 10_000_000

    private(set) var writes: RowWrites
    /// What the statements do, without any values.
    private(set) var actions: [String] = []
    /// What an undo needs to know of the statements.
    private(set) var changes: [SavedRow.Change] = []
    /// Why the statements must not run.
    private(set) var obstacle: String?
    /// Whether the statements write a tombstone.
    private(set) var deletes: Bool = false
    /// Whether the row's key will outlast all its values in the target. The source does not tell if it does there too.
    private(set) var outlivesValues: Bool = false
    private let rules: Rules
    private let now: Int64
    private let floor: Int64
    /// Whether the row's write times are microseconds of a clock, so that later writes exceed any time up to the present.
    private let hasClockTimes: Bool

    private var table: ComparedTable { rules.table }

    /// - Parameter floor: the least write time of new values, to lift them above a tombstone that only the target has.
    init(
        at key: ComparedTable.RowKey,
        from source: RowVersion,
        to target: RowVersion,
        _ rules: Rules,
        now: Int64,
        floor: Int64 = .min
    ) {
        (self.rules, self.now, self.floor) = (rules, now, floor)
        writes = RowWrites(at: key, of: rules.table)
        // The target's times stand in for those that the source does not tell. An earlier repair may have written 0 for them.
        let standIns = target.cells.compactMap(\.time).filter { $0 != 0 }
        let latest = source.cells.compactMap(\.time).max() ?? standIns.max()
        hasClockTimes = latest ?? now > CatchUp.earliestClockTime
        let isRow = key.count == table.keys.count
        guard isRow || table.isStatic(key) else { return }
        if isRow, !source.exists, !table.hasCounters {
            deleteRow(target)
            return
        }
        // Cassandra tells no times of a row itself, nor of collections before 5.0. The row's other values are the best estimate.
        let timed = source.cells.filter { $0.time != nil }
        let times = timed.compactMap(\.time)
        let lifetime = timed.contains { $0.timeToLive == 0 } ? 0 : timed.map(\.timeToLive).max()
        if isRow, rules.keepsEmptyRows, !table.hasCounters, !target.exists || (source.cells.isEmpty && target.marker == nil) {
            let time = max(times.min() ?? 0, floor)
            writes.insertKey(at: time, lifetime: lifetime)
            note("insert the row", SavedRow.Change(after: [Self.written(Cell(), at: time, lifetime)], time: time))
        }
        for ((column, originals), (_, copies)) in zip(source.columns, target.columns) {
            let estimate = Estimate(time: (times + copies.compactMap(\.time)).max() ?? 0, lifetime: lifetime)
            if column.type == .counter {
                mendCounter(column, originals.first, copies.first)
            } else if column.hasElements, column.type.isList {
                mendList(column, originals, copies, estimate)
            } else {
                mendCells(column, originals, copies, estimate)
            }
        }
        if floor > .min, !writes.isEmpty { requireClockTimes() }
        if let marker = target.marker, let lifetime, lifetime > 0, rules.keepsEmptyRows, !writes.isEmpty {
            outlivesValues = marker.timeToLive == 0 || Int(marker.timeToLive) > Int(lifetime) + RowComparison.expiryTolerance
        }
    }

    /// Stands in for the times that the source does not tell. Without a lifetime, the table's default applies.
    private struct Estimate {
        let time: Int64
        let lifetime: Int32?
    }

    private mutating func deleteRow(_ row: RowVersion) {
        guard let time = (row.cells.map(\.time) + [row.marker?.time]).compactMap(\.self).max() else { return }
        checkRemoval(upTo: time)
        writes.deleteRow(at: time)
        note("delete the row", SavedRow.Change(before: rules.keepsEmptyRows ? row.marker.map { [$0] } ?? [] : [], time: time))
        for (column, cells) in row.columns {
            let slots = column.hasElements && column.type.isList && !cells.isEmpty ? [cells] : cells.map { [$0] }
            changes += slots.map { SavedRow.Change(column: column.name, slot: column.slot(of: $0[0]), before: $0, time: time) }
        }
    }

    private mutating func mendCounter(_ column: Column, _ original: Cell?, _ copy: Cell?) {
        guard original?.value != copy?.value else { return }
        let change = SavedRow.Change(
            column: column.name,
            before: copy.map { [$0] } ?? [],
            after: original.map { [$0] } ?? [],
            time: 0
        )
        guard let total = original?.value.withView({ Int64(cql: $0) }) else {
            if !rules.writesStopped { obstacle = "deleting a counter could hide an increment; \(Self.lastRun)" }
            writes.delete(column, at: nil)
            return note("delete \(column.name)", change)
        }
        writes.increment(column, by: total &- (copy?.value.withView { Int64(cql: $0) } ?? 0))
        note("adjust \(column.name)", change)
    }

    /// Removes the old elements by value. A deletion of the whole list would also cover the new ones, which have the same times.
    private mutating func mendList(_ column: Column, _ originals: [Cell], _ copies: [Cell], _ estimate: Estimate) {
        guard !originals.elementsEqual(copies, by: areEqual) else { return }
        let times = copies.compactMap(\.time)
        var change = SavedRow.Change(column: column.name, before: copies, time: times.max() ?? .min)
        if let latest = times.max() {
            checkRemoval(upTo: latest)
            writes.update(column, " -= ?", at: latest, lifetime: nil, [ValueCoding.collection(copies.map(\.value))])
        }
        // A conditional write may have replaced the list later than in the source. Its tombstone is below the oldest element.
        let least = table.comparesWriteTimes ? .min : times.min() ?? .min
        let byValue = Dictionary(copies.map { ($0.value, $0) }) { $1 }
        for cell in originals {
            if floor > .min { requireClockTimes(of: cell) }
            let time = max(least, floor, cell.time ?? byValue[cell.value]?.time ?? estimate.time)
            let seconds = lifetime(of: cell, byValue[cell.value], estimate)
            writes.update(column, " += ?", at: time, lifetime: seconds, [ValueCoding.collection([cell.value])])
            change.after.append(Self.written(cell, at: time, seconds))
            change.time = max(change.time, time)
        }
        note("rewrite \(column.name)", change)
    }

    private mutating func mendCells(_ column: Column, _ originals: [Cell], _ copies: [Cell], _ estimate: Estimate) {
        var unmatched = Dictionary(copies.map { (column.slot(of: $0), $0) }) { $1 }
        for cell in originals {
            let copy = unmatched.removeValue(forKey: column.slot(of: cell))
            if let copy, areEqual(cell, copy) { continue }
            if floor > .min { requireClockTimes(of: cell) }
            var time = cell.time ?? estimate.time
            if let rival = copy?.time, rival >= time {
                if !rules.raisesTimes { obstacle = "the target's value is not the older one; \(Self.lastRun) --ignore-write-times" }
                requireClockTimes(of: cell)
                refuseFuture(rival)
                time = rival &+ 1
            }
            assign(column, cell, replacing: copy, at: max(time, floor), lifetime(of: cell, copy, estimate))
        }
        for cell in copies where unmatched[column.slot(of: cell)] != nil {
            checkRemoval(upTo: cell.time ?? 0)
            assign(column, nil, replacing: cell, at: cell.time ?? 0, nil)
        }
    }

    /// Writes one cell, or deletes the old one if there is no new one.
    private mutating func assign(_ column: Column, _ new: Cell?, replacing old: Cell?, at time: Int64, _ lifetime: Int32?) {
        guard let cell = new ?? old else { return }
        guard writes.assign(column, cell.path, new?.value, at: time, lifetime: lifetime) else {
            return obstacle = "the type of \(column.name) has changed"
        }
        let (before, after) = (old.map { [$0] } ?? [], new.map { [Self.written($0, at: time, lifetime)] } ?? [])
        note(
            "\(new != nil ? "write" : column.hasElements ? "delete from" : "delete") \(column.name)",
            SavedRow.Change(column: column.name, slot: column.slot(of: cell), before: before, after: after, time: time)
        )
    }

    private func areEqual(_ original: Cell, _ copy: Cell) -> Bool {
        guard original.content == copy.content else { return false }
        guard original.time != nil else { return true }
        return (original.time == copy.time || !table.comparesWriteTimes) && original.expires(with: copy)
    }

    /// Where the source does not tell, a value keeps the TTL that it has in the target.
    private func lifetime(of original: Cell, _ copy: Cell?, _ estimate: Estimate) -> Int32? {
        original.time != nil ? original.timeToLive : copy?.value == original.value ? copy?.timeToLive : estimate.lifetime
    }

    /// A cell with the table's default TTL gets the shortest one here, so that an undo does not count on finding it.
    private static func written(_ cell: Cell, at time: Int64, _ lifetime: Int32?) -> Cell {
        Cell(path: cell.path, value: cell.value, time: time, timeToLive: lifetime ?? 1)
    }

    private mutating func checkRemoval(upTo time: Int64) {
        deletes = true
        if !rules.writesStopped, time > now - Self.flightTime {
            obstacle = "its last write may still reach the source; \(Self.lastRun)"
        }
        refuseFuture(time)
    }

    /// The cell's own time decides if it is known, since an application may choose the timestamps of only some columns.
    private mutating func requireClockTimes(of cell: Cell? = nil) {
        let isClockTime = cell?.time.map { $0 > CatchUp.earliestClockTime } ?? hasClockTimes
        guard !isClockTime else { return }
        obstacle = "its write times are not microseconds of a clock, so raising them could hide later writes; write the row again"
    }

    private mutating func refuseFuture(_ time: Int64) {
        guard time > now + Self.clockSkew else { return }
        obstacle = "the target's write time \(time) is in the future, so a repair would hide later writes; correct the row yourself"
    }

    private mutating func note(_ action: String, _ change: SavedRow.Change) {
        changes.append(change)
        if actions.last != action { actions.append(action) }
    }
}
