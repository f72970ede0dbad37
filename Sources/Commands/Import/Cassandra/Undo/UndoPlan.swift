// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Node
internal import ToolSupport

/// The statements that take back the repair of one row without counters.
///
/// A saved value gets the least timestamp that beats the repair's, and an added one is deleted with the repair's own. So a client's
/// later write or deletion wins, even if it arrives during the undo, and the statements can be repeated.
struct UndoPlan {
    private typealias Cell = ComparedCell

    private struct SlotName: Hashable {
        let column: String
        let slot: [UInt8]
    }

    /// What the repair did to one cell, one list or the row's marker.
    private struct Slot {
        /// The saved cells that have not expired since.
        var saved: [Cell]
        /// The contents that it may have without any client's write.
        var known: Set<[[UInt8]]> = []
        /// The contents that it must have, unless a client has deleted them.
        var expected: [[[UInt8]]] = []
        /// No repair or earlier undo has used a later timestamp here.
        var ceiling: Int64 = .min
        /// Whether a client has written between two of the repair's writes, so that `saved` has the client's cells.
        var isSuperseded: Bool = false
        /// Whether a client has written before a later repair, whose undo has brought that write back.
        var isLost: Bool = false
        var hasLaterChange: Bool = false

        /// Whether cells show no write of a client.
        func isUntouched(_ cells: [Cell]) -> Bool {
            guard cells.allSatisfy({ $0.time ?? .min <= ceiling && known.contains($0.content) }) else { return false }
            var counts = Dictionary(cells.map { ($0.content, 1) }, uniquingKeysWith: +)
            for content in expected { counts[content, default: 0] -= 1 }
            return counts.values.allSatisfy { $0 >= 0 }
        }
    }

    private(set) var writes: RowWrites
    /// The names of the columns that the statements change. The empty name stands for the row itself.
    private(set) var restored: Set<String> = []
    /// The columns in which a later write stays.
    private(set) var kept: Set<String> = []
    /// The latest timestamp of the statements.
    private(set) var latestTime: Int64 = .min
    private var writesValues: Bool = false
    private var removedCount: Int = 0

    /// - Parameters:
    ///   - columns: those that are still as the repair knew them.
    ///   - second: the present, in seconds since 1970.
    init(_ history: RowHistory, current: RowVersion, of table: ComparedTable, columns: Set<String>, second: Int64) {
        writes = RowWrites(at: history.key, of: table)
        var present: [SlotName: [Cell]] = [:]
        for (column, cells) in current.columns {
            for cell in cells { present[SlotName(column: column.name, slot: column.slot(of: cell)), default: []].append(cell) }
        }
        let definitions = Dictionary(current.columns.map { ($0.column.name, $0.column) }) { $1 }
        let slots = Self.slots(of: history, definitions.filter { columns.contains($0.key) }, second: second)
        for (name, slot) in slots where !name.column.isEmpty {
            guard let column = definitions[name.column], columns.contains(name.column) else {
                kept.insert(name.column)
                continue
            }
            let isList = column.hasElements && column.type.isList
            // The elements that clients have added to a list since stay beside the restored ones.
            let cells = (present[name] ?? []).filter { !isList || $0.time ?? .min <= Self.after(slot.ceiling) }
            guard needsRestore(slot, of: name.column, cells) else { continue }
            if isList { restoreList(column, slot) } else { restoreCell(column, slot, cells.first) }
            if slot.saved.isEmpty { removedCount += cells.count } else { writesValues = true }
        }
        if let slot = slots[SlotName(column: "", slot: [])], needsRestore(slot, of: "", current.marker.map { [$0] } ?? []) {
            restoreMarker(slot, isRowEmpty: !writesValues && removedCount == current.cells.count)
        }
    }

    private mutating func needsRestore(_ slot: Slot, of column: String, _ cells: [Cell]) -> Bool {
        if slot.isSuperseded { kept.insert(column) }
        func areEqual(_ first: [Cell], _ second: [Cell]) -> Bool {
            first.elementsEqual(second) { $0.content == $1.content && $0.expires(with: $1) }
        }
        if areEqual(cells, slot.saved) || areEqual(cells.filter(Self.lasts), slot.saved.filter(Self.lasts)) { return false }
        guard !slot.isLost, slot.isUntouched(cells) else {
            kept.insert(column)
            return false
        }
        restored.insert(column)
        latestTime = max(latestTime, slot.ceiling)
        return true
    }

    private mutating func restoreCell(_ column: ClusterCatalog.Column, _ slot: Slot, _ present: Cell?) {
        let saved = slot.saved.first
        guard let path = (saved ?? present)?.path else { return }
        let time = saved == nil ? slot.ceiling : Self.after(slot.ceiling)
        if !writes.assign(column, path, saved?.value, at: time, lifetime: saved?.timeToLive) { kept.insert(column.name) }
    }

    /// `AT` replaces the older elements, and puts the new ones between those that clients prepend and append.
    private mutating func restoreList(_ column: ClusterCatalog.Column, _ slot: Slot) {
        guard !slot.saved.isEmpty else { return writes.delete(column, at: slot.ceiling) }
        let time = Self.after(slot.ceiling)
        let times = slot.saved.flatMap { ImportedList.times(timestamp: time, timeToLive: $0.timeToLive) }
        writes.update(column, " += ? AT ?", at: time, lifetime: 0, [ValueCoding.collection(slot.saved.map(\.value)), times])
    }

    private mutating func restoreMarker(_ slot: Slot, isRowEmpty: Bool) {
        if let saved = slot.saved.first {
            writes.insertKey(at: Self.after(slot.ceiling), lifetime: saved.timeToLive)
        } else if isRowEmpty {
            writes.deleteRow(at: slot.ceiling)
        } else {
            // No statement deletes only the marker, and a deletion of the row could take older values with it.
            writes.insertKey(at: Self.after(slot.ceiling), lifetime: 1)
        }
    }

    private static func slots(of history: RowHistory, _ columns: [String: ClusterCatalog.Column], second: Int64) -> [SlotName: Slot]
    {
        var slots: [SlotName: Slot] = [:]
        // A deletion of the row also covers the slots that were empty then.
        var rowCeiling = Int64.min
        for (row, isConfirmed) in history.own {
            for change in changes(of: row, columns) {
                let name = SlotName(column: change.column, slot: change.slot)
                let before = aged(change.before, from: row.second, to: second)
                var slot = slots[name] ?? Slot(saved: before)
                if slots[name] != nil, !slot.isUntouched(before) { slot = Slot(saved: before, isSuperseded: true) }
                slot.known.formUnion((change.before + change.after).map(\.content))
                // An earlier tombstone may have hidden what the repair wrote, unless it has left an older cell visible.
                let oldest = isConfirmed ? change.before.compactMap(\.time).min() : nil
                let visible = change.after.filter { cell in oldest.map { cell.time ?? .min >= $0 } ?? false }
                slot.expected = aged(visible, from: row.second, to: second).filter(lasts).map(\.content)
                slot.ceiling = max(slot.ceiling, change.time)
                slots[name] = slot
                if change.column.isEmpty, change.after.isEmpty { rowCeiling = max(rowCeiling, change.time) }
            }
        }
        for row in history.later.joined() {
            for change in changes(of: row, columns) {
                if change.column.isEmpty { rowCeiling = max(rowCeiling, change.time) }
                let name = SlotName(column: change.column, slot: change.slot)
                guard var slot = slots[name] else { continue }
                if !slot.hasLaterChange { slot.isLost = !slot.isUntouched(aged(change.before, from: row.second, to: second)) }
                (slot.hasLaterChange, slot.ceiling) = (true, max(slot.ceiling, change.time))
                slots[name] = slot
            }
        }
        return slots.mapValues { slot in
            var slot = slot
            // Each undo writes one microsecond after the timestamps that it knows.
            slot.ceiling = history.later.reduce(max(slot.ceiling, rowCeiling)) { ceiling, _ in after(ceiling) }
            return slot
        }
    }

    /// Gives the elements of sets and the keys of maps the fields that their types have gained since, as the target does.
    private static func changes(of row: SavedRow, _ columns: [String: ClusterCatalog.Column]) -> [SavedRow.Change] {
        row.changes.map { saved in
            guard let column = columns[saved.column], column.hasElements, let type = column.type.pathType else { return saved }
            var change = saved
            for index in saved.before.indices { change.before[index].path = type.asKey(saved.before[index].path) }
            for index in saved.after.indices { change.after[index].path = type.asKey(saved.after[index].path) }
            if let cell = change.before.first ?? change.after.first { change.slot = column.slot(of: cell) }
            return change
        }
    }

    /// Counts the TTLs down, and drops the cells that have expired.
    private static func aged(_ cells: [Cell], from start: Int64, to end: Int64) -> [Cell] {
        let elapsed = Int32(clamping: max(0, end &- start))
        return cells.filter { $0.timeToLive == 0 || $0.timeToLive > elapsed }.map { cell in
            var cell = cell
            if cell.timeToLive > 0 { cell.timeToLive -= elapsed }
            return cell
        }
    }

    /// TTLs are rounded, so a cell that is about to expire may or may not be there.
    private static func lasts(_ cell: Cell) -> Bool { cell.timeToLive == 0 || cell.timeToLive > RowComparison.expiryTolerance }

    private static func after(_ time: Int64) -> Int64 { time == .max ? time : time + 1 }
}
