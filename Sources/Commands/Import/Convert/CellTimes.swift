// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Node

/// Gives cells the write times and TTLs of the fields `writetime(COLUMN)` and `ttl(COLUMN)`, or those of the options.
///
/// A write has one time and one TTL, so a record whose cells differ in them becomes several rows of its batch.
/// The fields `writetime()` and `ttl()` give those of the row's liveness. Without them, it gets those of its cells.
final class CellTimes {
    /// One of the rows that a record becomes.
    private struct Part {
        var write: RowWrite
        let isStatic: Bool
        /// By place in the row; nil deletes the column.
        var cells: [Int: [UInt8]?] = [:]
    }

    /// What a record says about its row's liveness.
    private enum Liveness: Equatable {
        case unknown
        /// The row exists only through its cells.
        case absent
        case written(RowWrite)
    }

    private struct Invalid: Error { let reason: String }

    private let columns: [RowConverter.Column]
    /// The places of the `NOT NULL` columns.
    private let required: [Int]
    private let format: ValueFormat
    private let numbers: ValueConverter = ValueConverter(.bigint)
    private let standard: RowWrite
    /// By place in the row. The last are those of the liveness.
    private var slots: [(writeTime: Int, timeToLive: Int)]
    private var hasFields: Bool = false
    /// The times of the column at hand: one, or one for each element.
    private var timestamps: [Int64?] = []
    private var lifetimes: [Int64?] = []

    init(_ columns: [RowConverter.Column], required: [Int], format: ValueFormat, options: WriteOptions) {
        (self.columns, self.required, self.format) = (columns, required, format)
        standard = RowWrite(timestamp: options.timestamp, timeToLive: options.timeToLive)
        slots = Array(repeating: (.max, .max), count: columns.count + 1)
    }

    func setWriteTimeSlot(_ slot: Int, of place: Int) { (slots[place].writeTime, hasFields) = (slot, true) }

    func setTimeToLiveSlot(_ slot: Int, of place: Int) { (slots[place].timeToLive, hasFields) = (slot, true) }

    /// Ends the row whose cells were just appended; for a bad time removes them and returns the reason.
    func finishRow(_ fields: borrowing FieldList, _ rows: inout RowBuffer) -> String? {
        guard hasFields else {
            rows.writes.append(standard)
            return nil
        }
        let first = rows.cellCount - columns.count
        do throws(Invalid) {
            let liveness = try liveness(fields)
            if let write = try commonWrite(fields, rows, first, liveness) {
                rows.writes.append(write)
            } else {
                replaceRow(at: first, with: try completed(parts(fields, rows, first, liveness)), &rows)
            }
            return nil
        } catch {
            rows.truncate(toCells: first)
            return error.reason
        }
    }

    /// The write of all cells and the liveness, if they have the same.
    private func commonWrite(
        _ fields: borrowing FieldList,
        _ rows: borrowing RowBuffer,
        _ first: Int,
        _ liveness: Liveness
    ) throws(Invalid) -> RowWrite? {
        var common: RowWrite?
        if case .written(let write) = liveness { common = write }
        for place in columns.indices where !columns[place].isKey {
            guard case .value = rows.cell(first + place) else { continue }
            // The row itself must not get the TTL of a static cell.
            guard columns[place].role != .static, try read(fields, place) == 1, common ?? write(0) == write(0) else { return nil }
            common = write(0)
        }
        if liveness == .absent { common?.mode = .update }
        return common ?? writeWithoutCells(liveness)
    }

    /// A row without cells needs a liveness, also if the record has none: its cells are in columns that are not imported.
    private func writeWithoutCells(_ liveness: Liveness) -> RowWrite {
        guard liveness == .absent, slots[columns.count].timeToLive != .max else { return standard }
        return RowWrite(timestamp: standard.timestamp, timeToLive: standard.timeToLive ?? 0)
    }

    private func parts(
        _ fields: borrowing FieldList,
        _ rows: borrowing RowBuffer,
        _ first: Int,
        _ liveness: Liveness
    ) throws(Invalid) -> [Part] {
        var parts: [Part] = []
        for (place, column) in columns.enumerated() where !column.isKey {
            guard case .value(let value) = rows.cell(first + place) else { continue }
            let (count, isStatic) = (try read(fields, place), column.role == .static)
            let runs = count > 1 ? try runs(of: value, column, count: count) : []
            var whole = (write: runs.first?.write ?? write(0), value: Optional(value.array))
            if runs.count > 1 {
                // The collection is emptied before its oldest element, and the row lives as long as its last.
                whole.value = nil
                whole.write.whole = nil
                whole.write.timestamp = runs.compactMap(\.write.timestamp).min().map { $0 - 1 }
                whole.write.timeToLive = runs.map(\.write.timeToLive).max { Self.rank($0) < Self.rank($1) } ?? nil
            }
            let index = parts.firstIndex { $0.write == whole.write && $0.isStatic == isStatic } ?? parts.count
            if index == parts.count { parts.append(Part(write: whole.write, isStatic: isStatic)) }
            parts[index].cells.updateValue(whole.value, forKey: place)
            for var run in runs where runs.count > 1 {
                run.write.mode = .append
                parts.append(Part(write: run.write, isStatic: isStatic, cells: [place: run.value]))
            }
        }
        var hasRow = !columns.contains(where: \.role.isClustering)
        for (place, column) in columns.enumerated() where column.role.isClustering {
            if case .value = rows.cell(first + place) { hasRow = true }
        }
        guard hasRow else { return parts }
        if case .written(let write) = liveness {
            if !parts.contains(where: { !$0.isStatic && $0.write == write }) { parts.append(Part(write: write, isStatic: false)) }
        } else if parts.allSatisfy(\.isStatic) {
            return parts + [Part(write: writeWithoutCells(liveness), isStatic: false)]
        }
        for index in parts.indices where liveness != .unknown && !parts[index].isStatic && parts[index].write.mode == .insert {
            if liveness != .written(parts[index].write) { parts[index].write.mode = .update }
        }
        return parts
    }

    /// Each write must give the `NOT NULL` columns, so older parts repeat their values, which their own write then replaces.
    private func completed(_ parts: [Part]) throws(Invalid) -> [Part] {
        var parts: [Part] = parts
        for place in required {
            guard let own = parts.first(where: { $0.cells[place] != nil }) else { continue }
            for (index, part) in parts.enumerated() where part.cells[place] == nil && (own.isStatic || !part.isStatic) {
                let (time, ownTime): (Int64, Int64) = (part.write.timestamp ?? .max, own.write.timestamp ?? .max)
                let isReplaced: Bool = time < ownTime || time == ownTime && part.write.timeToLive == own.write.timeToLive
                guard isReplaced, !columns[place].converter.type.isMultiCell else {
                    throw Invalid(
                        reason: "column \(columns[place].name) is NOT NULL, but the record has a write without it;"
                            + " add the constraint after the import"
                    )
                }
                parts[index].cells[place] = own.cells[place]
            }
        }
        return parts
    }

    private static func rank(_ timeToLive: Int32?) -> Int32 { timeToLive.flatMap { $0 == 0 ? nil : $0 } ?? .max }

    /// Cuts a non-frozen value into values of its type, each of neighbouring elements with the same write.
    private func runs(
        of value: ByteView,
        _ column: RowConverter.Column,
        count: Int
    ) throws(Invalid) -> [(write: RowWrite, value: [UInt8])] {
        let type = column.converter.type
        var members: [[[UInt8]?]] = []
        if let types = type.fieldTypes {
            var reader = ElementReader(tuple: value)
            members = types.map { _ in [reader.nextField()?.array] }
        } else if let elements = CollectionElements(value, type: type)?.sorted {
            members = elements.map { element in
                switch type {
                case .list: [element.value.array]
                case .set: [element.key.array]
                default: [element.key.array, element.value.array]
                }
            }
        }
        guard members.count == count, [timestamps.count, lifetimes.count].allSatisfy({ $0 == 1 || $0 == count }) else {
            throw Invalid(
                reason: "column \(column.name) has \(members.count) elements; expected one write time and TTL, or one each"
            )
        }
        var groups: [(write: RowWrite, indices: [Int])] = []
        for index in members.indices where members[index][0] != nil {
            if groups.last?.write != write(index) { groups.append((write(index), [])) }
            groups[groups.count - 1].indices.append(index)
        }
        guard
            groups.count < 2 || groups.allSatisfy({ $0.write.timestamp != nil }) || groups.allSatisfy({ $0.write.timestamp == nil })
        else { throw Invalid(reason: "column \(column.name): expected a write time for each element, or for none") }
        if groups.count > 1, let newest = groups.compactMap(\.write.timestamp).max() {
            let times = members.indices.map(write).flatMap {
                ImportedList.times(timestamp: $0.timestamp ?? newest, timeToLive: $0.timeToLive)
            }
            let carrier = groups.firstIndex { $0.write.timestamp == newest }
            for index in groups.indices where type.isList || index == carrier {
                groups[index].write.whole = index == carrier ? .init(value: value.array, times: times) : .init()
            }
        }
        return groups.map { write, indices in
            if type.isUserDefined {
                let kept = Set(indices)
                return (write, ValueCoding.tuple(members.indices.map { kept.contains($0) ? members[$0][0] : nil }))
            }
            return (write, ValueCoding.int32(Int32(indices.count)) + ValueCoding.tuple(indices.flatMap { members[$0] }))
        }
    }

    private func replaceRow(at first: Int, with parts: [Part], _ rows: inout RowBuffer) {
        var key: [Int: [UInt8]?] = [:]
        for place in columns.indices where columns[place].isKey {
            if case .value(let value) = rows.cell(first + place) { key[place] = value.array }
        }
        rows.truncate(toCells: first)
        for (number, var part) in parts.enumerated() {
            for (place, column) in columns.enumerated() {
                let cell = column.isKey ? (part.isStatic && !column.isPartitionKey ? nil : key[place]) : part.cells[place]
                switch cell {
                case nil: rows.endUnset()
                case .some(nil): rows.endNull()
                case .some(let value?):
                    rows.data.append(value)
                    rows.endValue()
                }
            }
            part.write.part = UInt32(number)
            rows.writes.append(part.write)
        }
    }

    // MARK: The fields

    /// The write of an element of the column that was last read.
    private func write(_ index: Int) -> RowWrite {
        RowWrite(
            timestamp: timestamps[timestamps.count == 1 ? 0 : index] ?? standard.timestamp,
            timeToLive: lifetimes[lifetimes.count == 1 ? 0 : index].map { Int32($0) } ?? standard.timeToLive
        )
    }

    private func liveness(_ fields: borrowing FieldList) throws(Invalid) -> Liveness {
        let (writeTime, timeToLive) = slots[columns.count]
        guard fields.kind(writeTime) != .absent || fields.kind(timeToLive) != .absent else { return .unknown }
        if isNull(fields, writeTime), isNull(fields, timeToLive) { return .absent }
        _ = try read(fields, columns.count)
        // Here 0 says what an empty field says for a cell, so --ttl applies.
        if lifetimes[0] == 0, standard.timeToLive != nil { lifetimes[0] = nil }
        return .written(write(0))
    }

    private func isNull(_ fields: borrowing FieldList, _ slot: Int) -> Bool {
        fields.kind(slot) == .absent || isNull(fields.view(slot).trimmed)
    }

    private func isNull(_ text: ByteView) -> Bool {
        text.isWord("null") || format.nulls.contains(text, isQuoted: false, isText: false)
    }

    /// Reads a place's fields into `timestamps` and `lifetimes`, and returns for how many elements they are.
    private func read(_ fields: borrowing FieldList, _ place: Int) throws(Invalid) -> Int {
        let column = place < columns.count ? columns[place] : nil
        try read(fields, slots[place].writeTime, column, isWriteTime: true, into: &timestamps)
        try read(fields, slots[place].timeToLive, column, isWriteTime: false, into: &lifetimes)
        return max(timestamps.count, lifetimes.count)
    }

    private func read(
        _ fields: borrowing FieldList,
        _ slot: Int,
        _ column: RowConverter.Column?,
        isWriteTime: Bool,
        into values: inout [Int64?]
    ) throws(Invalid) {
        values.removeAll(keepingCapacity: true)
        guard fields.kind(slot) != .absent else { return values.append(nil) }
        var rest = fields.view(slot).trimmed
        let isList = column?.converter.type.isMultiCell == true && rest.count >= 2 && rest[0] == UInt8(ascii: "[")
        if isList { rest = rest[1..<rest.count - 1] }
        while true {
            let end = (isList ? rest.firstIndex(of: UInt8(ascii: ",")) : nil) ?? rest.count
            let text = rest.prefix(end).trimmed
            if isNull(text) {
                // A cell that had no TTL does not get the table's default.
                values.append(isWriteTime || standard.timeToLive != nil ? nil : 0)
            } else if let value = number(text) ?? (isWriteTime ? WriteOptions.microseconds(text, format) : nil),
                isWriteTime ? value >= WriteOptions.timestampMin : (0...Int64(WriteOptions.timeToLiveMax)).contains(value)
            {
                values.append(value)
            } else {
                let expected =
                    isWriteTime ? "microseconds since 1970 or a timestamp" : "seconds up to \(WriteOptions.timeToLiveMax)"
                throw Invalid(
                    reason: "\(isWriteTime ? "writetime" : "ttl")(\(column?.name ?? "")): expected \(expected), got \(text.quoted)"
                )
            }
            guard end < rest.count else { return }
            rest = rest.dropFirst(end + 1)
        }
    }

    private func number(_ text: ByteView) -> Int64? {
        if let value = FieldParser.integer(text) { return value }
        var data = ByteWriter()
        return numbers.convert(text, kind: .literal, into: &data) == .exact ? data.array.withView { Int64(cql: $0) } : nil
    }
}
