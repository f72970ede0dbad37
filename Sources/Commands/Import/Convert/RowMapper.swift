// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQL

/// Turns the records of one file into rows: finds each field's column, converts the values and sets their write times.
final class RowMapper {
    private let path: String
    private let ledger: ImportLedger
    private let ignoresUnknown: Bool
    private let mapping: FieldMapping
    private let converter: RowConverter
    private let times: CellTimes
    private let check: RecordCheck?
    /// The place in a row of each column of the table.
    private let places: [Int?]
    /// How many fields a CSV record must have; nil for JSON.
    private let fieldCount: Int?
    /// For JSON: how many names have been mapped, and the fields that have no column.
    private var nameCount: Int = 0
    private var unknownSlots: [Int] = []
    /// For JSON: further names for a column, such as `userName` after `username`.
    private var otherNames: [(slot: Int, column: RowConverter.Column)] = []

    /// The rows will have `columns`, which are columns of `table`.
    init(_ file: InputFile, job: ImportJob, table: ImportTable, columns: [ImportColumn], ledger: ImportLedger) throws(ImportError) {
        path = file.path
        self.ledger = ledger
        ignoresUnknown = job.options.ignoreUnknown
        mapping = try FieldMapping(table, renames: job.options.values.fieldColumns)
        let format = try ValueFormat(job.options)
        converter = RowConverter(
            columns: columns,
            format: format,
            deletesNulls: job.options.writes.deletesNulls,
            quoting: file.nullQuoting
        )
        check = RecordCheck(table.constraints, names: columns.map(\.name))
        times = CellTimes(converter.columns, required: check?.requiredPlaces ?? [], format: format, options: job.options.writes)
        let byName = Dictionary(zip(columns.map(\.name), 0...)) { first, _ in first }
        places = table.columns.map { byName[$0.name] }
        fieldCount = file.header?.count
        guard file.header != nil else { return }
        for (slot, target) in try mapping.targets(of: file, ignoreUnknown: ignoresUnknown).enumerated() {
            assign(slot, to: target)
        }
    }

    private func assign(_ slot: Int, to target: FieldMapping.Target) {
        switch target {
        case .ignored: break
        case .column(let index):
            guard let place = places[index] else { break }
            let column = converter.columns[place]
            if column.slot == .max { converter.setSlot(slot, of: place) } else { otherNames.append((slot, column)) }
        case .writeTime(let index): if let place = places[index] { times.setWriteTimeSlot(slot, of: place) }
        case .timeToLive(let index): if let place = places[index] { times.setTimeToLiveSlot(slot, of: place) }
        case .livenessWriteTime: times.setWriteTimeSlot(slot, of: converter.columns.count)
        case .livenessTimeToLive: times.setTimeToLiveSlot(slot, of: converter.columns.count)
        }
    }

    /// Appends the reader's record to the batch, or returns why it is rejected.
    func append(_ reader: RecordReader, to batch: RowBatch) -> String? {
        let fields = reader.fields
        if let fieldCount {
            guard fields.pointee.count == fieldCount else { return reader.countMismatch(expecting: fieldCount) }
        } else if let reason = arrangeObject(reader) {
            return reason
        }
        if let reason = converter.convert(fields.pointee, into: &batch.rows) ?? takeBackRefused(from: batch)
            ?? times.finishRow(fields.pointee, &batch.rows)
        {
            return reason
        }
        for warning in converter.warnings { ledger.say(TerminalText.escaped("warning: \(path):\(reader.recordLine): \(warning)")) }
        return nil
    }

    /// Removes the last row if it breaks a constraint, and says how.
    private func takeBackRefused(from batch: RowBatch) -> String? {
        guard let check else { return nil }
        let row: Int = batch.rowCount - 1
        let clustering: Int? = converter.columns.firstIndex(where: \.role.isClustering)
        let reason: String? = check.problem(isStaticOnly: clustering.map { batch.isUnset(row: row, column: $0) } ?? false) {
            if case .value(let value) = batch.cell(row: row, column: $0) { value } else { nil }
        }
        if reason != nil { batch.rows.truncate(toCells: row * batch.columnCount) }
        return reason
    }

    /// Maps the names that are new, and moves each field of a JSON object to its column's slot.
    private func arrangeObject(_ reader: RecordReader) -> String? {
        while nameCount < reader.names.count {
            if let target = mapping.target(reader.names[nameCount]) {
                assign(nameCount, to: target)
            } else if !ignoresUnknown {
                unknownSlots.append(nameCount)
            }
            nameCount += 1
        }
        for slot in unknownSlots where reader.fields.pointee.kind(slot) != .absent {
            return "the table has no column for the field \"\(reader.names[slot])\"; pass --map or --ignore-unknown"
        }
        for (slot, column) in otherNames where reader.fields.pointee.kind(slot) != .absent {
            guard reader.fields.pointee.kind(column.slot) == .absent else {
                return
                    "the fields \"\(reader.names[column.slot])\" and \"\(reader.names[slot])\" both name the column \(column.name)"
            }
            reader.fields.pointee.move(slot, to: column.slot)
        }
        return nil
    }
}
