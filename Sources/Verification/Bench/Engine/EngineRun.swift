// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model
internal import Storage

/// Runs the lines of `tholos bench engine`.
struct EngineRun {
    /// What can be measured, in the order in which it is by default.
    enum Line: String, CaseIterable, Sendable {
        case fillseq, fillrandom, overwrite, readrandom, readcold, readseq, seekrandom, rowcache

        /// Those that are measured when none is named.
        static let usual = allCases.filter { $0 != .rowcache }
    }

    struct Settings: Sendable {
        let folder: String
        var keyCount = 10_000_000
        var readCount = 2_000_000
        var seekCount = 200_000
        var seed: UInt64 = 1
        var blockKilobytes = 4
        /// The rows that follow a seek.
        var scanCount = 100

        init(folder: String) { self.folder = folder }

        /// The bytes of keys and values of the rows that random writes leave: 1 - 1/e of the keys.
        var dataBytes: Int {
            Int(Double(keyCount * (RowMaker.keyCount + RowMaker.valueCount)) * 0.632)
        }
    }

    /// How many operations run in one turn of the shard's executor.
    static let turnCount = 64
    private static let series = "series"
    private static let rows = "rows"
    private static let hotRows = "hot"

    private let settings: Settings

    init(_ settings: Settings) { self.settings = settings }

    func measure(_ line: Line) async throws -> [LineResult] {
        switch line {
        case .fillseq: [try await fill(line, table: EngineRun.series, isFresh: true)]
        case .fillrandom: [try await fill(line, table: EngineRun.rows, isFresh: true)]
        case .overwrite: [try await fill(line, table: EngineRun.rows, isFresh: false)]
        case .readrandom, .readcold, .readseq, .seekrandom: [try await read(line)]
        case .rowcache: try await readFromMemtableAndCache()
        }
    }

    private func open(cache: Int, memtables: Int = 64 << 20) throws -> BenchNode {
        var store = StoreOptions()
        store.memtableSpace = memtables
        store.unflushedSpaceMax = 4 * memtables
        store.blockCacheSize = cache
        return try BenchNode(
            folder: settings.folder,
            store: store,
            commitLog: CommitLogOptions(sync: .periodic(milliseconds: 10_000))
        )
    }

    // MARK: Writing

    private func fill(_ line: Line, table name: String, isFresh: Bool) async throws -> LineResult {
        let bench = try open(cache: 64 << 20)
        return try await bench.closing {
            let table: TableSchema
            if isFresh {
                table = try await makeTable(name, in: bench)
            } else {
                table = try existing(name, in: bench)
            }
            let rows = RowMaker(table, seed: settings.seed ^ (isFresh ? 0 : 0x5555))
            let load = WriteLoad(
                bench,
                rows,
                count: settings.keyCount,
                keyCount: settings.keyCount,
                isSequential: line == .fillseq
            )
            let watch = Stopwatch(clock: bench.clock)
            let latencies = try await load.run()
            let seconds = watch.seconds
            try await bench.settle()
            var result = LineResult(
                name: line.rawValue,
                operations: settings.keyCount,
                seconds: seconds,
                cpuSeconds: watch.cpuSeconds
            )
            result.settleSeconds = watch.seconds - seconds
            result.bytesWritten = watch.bytesWritten
            result.latencies = latencies
            return result
        }
    }

    /// An empty table, whose options are close to those of db_bench.
    private func makeTable(_ name: String, in bench: BenchNode) async throws -> TableSchema {
        var options = TableOptions()
        options.compression["class"] = "org.apache.cassandra.io.compress.SnappyCompressor"
        options.compression["chunk_length_in_kb"] = String(settings.blockKilobytes)
        let columns = RowMaker.columns(isClustered: name == EngineRun.series)
        return try await bench.makeTable(name, columns: columns, options: options)
    }

    private func existing(_ name: String, in bench: BenchNode) throws -> TableSchema {
        if let table = bench.table(name) { return table }
        throw BenchError("the folder \(settings.folder) has no data yet; run the line fillrandom first")
    }

    // MARK: Reading

    private func read(_ line: Line) async throws -> LineResult {
        let bench = try open(cache: line == .readcold ? settings.dataBytes / 10 : settings.dataBytes * 2)
        return try await bench.closing {
            try await read(line, as: line.rawValue, existing(EngineRun.rows, in: bench), bench)
        }
    }

    private func read(
        _ line: Line,
        as name: String,
        _ table: TableSchema,
        _ bench: BenchNode
    ) async throws -> LineResult {
        let load = ReadLoad(bench, RowMaker(table, seed: settings.seed ^ 0xAAAA), settings)
        let isCold = line == .readcold
        // A scan fills the cache; db_bench is given the same.
        if !isCold { _ = try await load.run(.readseq, count: .max) }
        let count =
            switch line {
            case .readseq: Int.max
            case .seekrandom: settings.seekCount
            default: settings.readCount
            }
        if isCold { _ = try await load.run(line, count: count / 10) }
        let watch = Stopwatch(clock: bench.clock)
        let outcome = try await load.run(line, count: count)
        var result = LineResult(
            name: name,
            operations: outcome.operations,
            seconds: watch.seconds,
            cpuSeconds: watch.cpuSeconds
        )
        result.bytesWritten = watch.bytesWritten
        result.latencies = outcome.latencies
        result.found = outcome.found
        return result
    }

    /// The same point reads of the same rows twice: from a memtable, which answers as a cache of rows would that has all of
    /// them, and when they are merged, from the block cache.
    private func readFromMemtableAndCache() async throws -> [LineResult] {
        // All keys are there, and a row takes less than 512 bytes of a memtable.
        let bench = try open(cache: settings.dataBytes * 4, memtables: max(64 << 20, settings.keyCount * 512))
        return try await bench.closing {
            let table = try await makeTable(EngineRun.hotRows, in: bench)
            let rows = RowMaker(table, seed: settings.seed)
            let count = settings.keyCount
            _ = try await WriteLoad(bench, rows, count: count, keyCount: count, isSequential: true).run()
            let fromMemtable = try await read(.readrandom, as: "memtable", table, bench)
            guard try await bench.read(table.storageID, { $0.sstables.isEmpty }) else {
                throw BenchError("a memtable has no room for \(count) rows; ask for fewer --keys")
            }
            try await bench.settle()
            return [fromMemtable, try await read(.readrandom, as: "blockcache", table, bench)]
        }
    }
}

/// Why a benchmark can't run.
struct BenchError: Error, CustomStringConvertible {
    let description: String
    init(_ description: String) { self.description = description }
}
