// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model

/// Writes one memtable to an SSTable and makes it live, in steps. One with several time windows gives a file for each.
final class FlushJob: @unchecked Sendable {  // Owner: the background step that runs.
    private let memtable: Memtable
    private let cursor: MemtableCursor
    private let exactPostings: MemtablePostings?
    let schema: TableSchema
    private let replacedShare: Double?
    private let sample: ReplacementSample.Source?
    let ranges: [TokenRange]
    private var output: TableFiles.Output?
    private let hasWindows: Bool
    /// Whether its file is about to be merged.
    private let isBrief: Bool
    /// Set while the entries are counted, and `windows` afterwards.
    private var split: WindowSplit?
    private var windows: WindowFiles?
    /// How many entries were written.
    private var entryCount: Int = 0
    private let arrivals: DeletionArrivals?

    init(_ memtable: Memtable, of table: TableStore, ranges: [TokenRange], sample: ReplacementSample.Source? = nil) {
        self.sample = sample
        self.memtable = memtable
        arrivals = memtable.arrivals
        cursor = MemtableCursor(memtable)
        cursor.seek(atOrAfter: .empty)
        schema = table.schema
        exactPostings = memtable.postings?.isExact(for: schema) == true ? memtable.postings : nil
        replacedShare = table.replacedShare
        self.ranges = ranges
        isBrief = table.mergesNextFlush
        hasWindows = WindowSplit.isNeeded(for: memtable, of: table.schema)
    }

    /// The part of the entries that is written, from 0 to 1. A memtable's bytes wouldn't tell: it has replaced values too.
    var progress: Double {
        Double(entryCount) / Double(max(1, memtable.rows.count + memtable.markers.count))
    }

    /// About how many bytes of the files are written.
    var writtenSize: Int { output?.writer.estimatedCount ?? windows?.estimatedCount ?? 0 }

    /// Writes about `budget` bytes of keys and values. After an error only `abandon` may follow.
    ///
    /// - Returns: nil when there is more; else the new SSTables, the newest first, of which an empty memtable gives none.
    func step(_ files: TableFiles, budget: Int) throws(StorageError) -> [LiveSSTable]? {
        guard try countWindows(files, budget: budget) else { return nil }
        if let windows {
            guard try write(budget: budget, windows.add) else { return nil }
            let written = try windows.finish(for: ranges)
            try files.publish(written, of: schema)
            return written.map { LiveSSTable(number: $0.number, reader: $0.reader) }.sorted { $0.number > $1.number }
        }
        let output = try begin(files, syncsFolder: true)
        guard try write(budget: budget, output.writer.add) else { return nil }
        self.output = nil
        return try files.publish(output, schema: schema, ranges: ranges, removing: []).map { [$0] } ?? []
    }

    /// Writes the whole file for a `FlushGroup`. After an error only `abandon` may follow.
    func writeUnsynced(_ files: TableFiles) throws(StorageError) -> TableFiles.Output {
        let output = try begin(files, syncsFolder: false)
        _ = try write(budget: .max / 2, output.writer.add)
        try output.writer.finishUnsynced()
        self.output = nil
        return output
    }

    /// Returns whether the writing can begin.
    private func countWindows(_ files: TableFiles, budget: Int) throws(StorageError) -> Bool {
        guard hasWindows, windows == nil else { return true }
        if split == nil { split = WindowSplit(schema, now: files.environment.clock.secondsSinceEpoch()) }
        guard var split = split.take() else { return true }
        guard try advance(budget: budget, { (_, value) throws(StorageError) in try split.count(value) }) else {
            self.split = consume split
            return false
        }
        cursor.seek(atOrAfter: .empty)
        let compression = try prepare(files)
        windows = WindowFiles(split, files) { [schema, replacedShare] (count) throws(StorageError) in
            try files.makeWriter(
                schema,
                origin: .flush,
                level: 0,
                compression: compression,
                replacedShare: replacedShare,
                among: count
            )
        }
        return true
    }

    /// Does what must precede the first file, and returns the dictionary.
    private func prepare(_ files: TableFiles) throws(StorageError) -> FileCompression {
        if let arrivals, let error = files.beforeFlush.value(arrivals.earliestUntaken) { throw .file(error) }
        let compression: FileCompression = files.compression(of: schema, level: 0) {
            DictionaryTrainer.train(from: memtable, CompressionSettings(schema.options.compression, level: 0))
        }
        if isBrief, case .plain = compression { return .brief }
        return compression
    }

    /// The output, which the first call creates.
    private func begin(_ files: TableFiles, syncsFolder: Bool) throws(StorageError) -> TableFiles.Output {
        if let output { return output }
        let output = try files.makeWriter(
            schema,
            origin: .flush,
            level: 0,
            compression: try prepare(files),
            replacedShare: replacedShare,
            sample: sample,
            syncsFolder: syncsFolder
        )
        if let exactPostings { output.writer.adopt(exactPostings, rowCount: memtable.rows.count) }
        self.output = output
        return output
    }

    /// Returns whether all entries are written.
    private func write(budget: Int, _ add: (ByteView, ByteView) throws(StorageError) -> Void) throws(StorageError) -> Bool {
        try advance(budget: budget) { (key, value) throws(StorageError) in
            try add(key, value)
            entryCount += 1
        }
    }

    /// Returns whether the cursor has come to its end.
    private func advance(budget: Int, _ body: (ByteView, ByteView) throws(StorageError) -> Void) throws(StorageError) -> Bool {
        var done = 0
        while cursor.isValid {
            guard done < budget else { return false }
            let (key, value) = (cursor.key, cursor.value)
            try body(key, value)
            done += key.count + value.count
            cursor.next(fetchesValues: true)
        }
        return true
    }

    /// Removes the output that isn't complete.
    func abandon() {
        output?.writer.abandon()
        output = nil
        windows = nil
    }

    /// Does all of it.
    func run(_ files: TableFiles) throws(StorageError) -> [LiveSSTable] {
        do throws(StorageError) {
            return try step(files, budget: .max / 2) ?? []
        } catch {
            abandon()
            throw error
        }
    }
}
