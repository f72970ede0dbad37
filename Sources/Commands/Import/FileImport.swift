// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model

/// Turns one file's records into batches of rows.
final class FileImport {
    /// What a batch ended with.
    enum Progress: Equatable {
        /// There is more.
        case more
        /// The batch is one record that the database may refuse, and there may be more.
        case doubtfulRecord
        /// The file is at its end.
        case end
        /// More records are rejected than allowed.
        case tooManyRejects
    }

    /// A batch is full with so many bytes of values, too: several are in memory at a time, and rows may have megabytes.
    private static let batchSizeMax = 4 << 20
    /// An element of two bytes in a file takes up to 50 as a cell, so a record above this size may exceed the limit of a write.
    private static let largeRecordSize: Int = 256 << 10
    /// A record above this size may have too long a key in a view. It leaves room for numbers, which can grow when they are encoded.
    private static let longKeySize: Int = 60_000

    private let file: InputFile
    private let options: ImportOptions
    private let ledger: ImportLedger
    private let reader: RecordReader
    private let mapper: RowMapper
    private let repeats: StaticRepeats?
    /// The places of the primary key's cells in a row.
    private let keyCells: [Int]
    /// Whether the fields of `--map` are checked at the end, because only then are all names of the file known.
    private let checksNames: Bool
    private let hasCollections: Bool
    private let hasViews: Bool
    /// Where the reader's record begins, if it waits for a batch of its own.
    private var heldRecord: (offset: Int, line: Int)?

    /// Opens `file` at `position`.
    ///
    /// The rows will have `columns`, which are columns of `table`.
    init(
        _ file: InputFile,
        job: ImportJob,
        table: ImportTable,
        columns: [ImportColumn],
        ledger: ImportLedger,
        repeats: StaticRepeats?,
        position: ImportPosition
    ) throws(ImportError) {
        let options = job.options
        self.file = file
        self.options = options
        self.ledger = ledger
        self.repeats = repeats
        keyCells = columns.indices.filter { columns[$0].role.isKey }
        hasCollections = columns.contains { $0.type.isCollection && $0.type.isMultiCell }
        hasViews = table.hasViews
        checksNames = file.header == nil && !file.isRejectFile && position.offset == 0
        reader = try file.records(job.environment, at: position)
        mapper = try RowMapper(file, job: job, table: table, columns: columns, ledger: ledger)
    }

    /// How many bytes of the file's size on the disk have been read.
    var consumed: Int { reader.source.consumed }

    /// Passes over up to `count` records, and subtracts them from it.
    func skip(_ count: inout Int) throws(ImportError) {
        while count > 0, try reader.next() != .end { count -= 1 }
    }

    /// Fills `batch` from the next records and moves `position` behind them.
    func fill(_ batch: RowBatch, _ position: inout ImportPosition) throws(ImportError) -> Progress {
        var progress = Progress.more
        batch.rows.removeAll()
        while progress == .more, batch.rowCount < options.batchRows, batch.byteCount < FileImport.batchSizeMax {
            let start = (reader.offset, reader.line)
            let outcome = heldRecord.take() != nil ? .record : position.read == options.maxRecords ? .end : try reader.next()
            if outcome == .end {
                progress = .end
                break
            }
            let isDoubtful = outcome == .record && mayBeRefused(reader.record)
            if isDoubtful, batch.rowCount > 0 {
                heldRecord = start
                break
            }
            if outcome == .record { try file.watch?.check(reader, header: file.header) }
            position.read += 1
            let row = batch.rowCount
            if let reason = convert(outcome, into: batch) {
                progress = try reject(because: reason, &position)
            } else {
                position.written += 1
                if isDoubtful { progress = .doubtfulRecord }
                if row < batch.rowCount { ledger.repeatedKeys?.add(keyHash(batch, row), at: "\(file.path):\(reader.recordLine)") }
            }
        }
        reader.takeRemarks(path: file.path, isAtEnd: progress == .end || progress == .tooManyRejects).forEach(ledger.say)
        if progress == .end, checksNames {
            for field in Set(options.values.fieldColumns.keys).subtracting(reader.names).sorted() {
                ledger.say("warning: --map names \"\(field)\", which is no field of \(file.path)")
            }
        }
        position.offset = heldRecord?.offset ?? reader.offset
        position.line = heldRecord?.line ?? reader.line
        // Without a file now, what an interrupted run has kept in one still counts.
        if let rejects = ledger.rejects { position.rejectBytes = rejects.size }
        return progress
    }

    private func mayBeRefused(_ record: ByteView) -> Bool {
        hasCollections && record.count > Self.largeRecordSize || hasViews && record.count > Self.longKeySize
    }

    /// Rejects the doubtful record, which has counted as written.
    func takeBack(because reason: String, _ position: inout ImportPosition) throws(ImportError) -> Progress {
        position.written -= 1
        repeats?.forgetLast()
        return try reject(because: reason, &position)
    }

    /// Rejects the record that was read last.
    private func reject(because reason: String, _ position: inout ImportPosition) throws(ImportError) -> Progress {
        position.rejected += 1
        try ledger.reject(reader.record, isCut: reader.isRecordCut, at: position, line: reader.recordLine, reason: reason)
        if let rejects = ledger.rejects { position.rejectBytes = rejects.size }
        return position.rejected > options.maxRejects ? .tooManyRejects : .more
    }

    /// The record's writes are the rows from `first` on. Those of static columns lack the clustering key.
    private func keyHash(_ batch: RowBatch, _ first: Int) -> UInt64 {
        keyCells.reduce(0) { hash, column in
            for row in first..<batch.rowCount {
                if case .value(let value) = batch.cell(row: row, column: column) { return Checksum.xxh3(value, seed: hash) }
            }
            return hash
        }
    }

    /// Converts the records up to `offset` without writing them, so that a resumed import knows their static values.
    func replay(upTo offset: Int, in batch: RowBatch) throws(ImportError) {
        while reader.offset < offset, case let outcome = try reader.next(), outcome != .end {
            batch.rows.removeAll()
            _ = convert(outcome, into: batch)
        }
    }

    /// Appends the record as a row, or says what is wrong with it.
    private func convert(_ outcome: RecordReader.Outcome, into batch: RowBatch) -> String? {
        if case .malformed(let reason) = outcome { return reason }
        let first = batch.rowCount
        if let reason = mapper.append(reader, to: batch) { return reason }
        repeats?.remove(from: batch, first: first)
        return nil
    }
}
