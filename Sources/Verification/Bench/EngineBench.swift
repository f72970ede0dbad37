// SPDX-License-Identifier: Apache-2.0

internal import Arguments
internal import ClientOptions
internal import Environment
internal import Storage

/// `tholos bench engine`: the lines of RocksDB's db_bench over this engine, one foreground thread.
struct EngineBench: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "engine",
        abstract: "Writes, point reads and scans of one shard, as in db_bench.",
        discussion: """
            Keys of 16 bytes, values of 100 that compress to half. The commit log is written but not \
            synced for each write (periodic). A random line takes keys from all of 0 ..< KEYS, so that \
            after fillrandom 63 of 100 are there, as with db_bench.

            The processor time of a line that writes includes its flushes and compactions up to where \
            nothing is left to do. The latency of a write is the time until its acknowledgement, which \
            comes with those of its turn: \(EngineRun.turnCount) operations a turn, as a server's loop \
            takes what has arrived.

            LINES
              fillseq       KEYS rows of one partition, ascending, into an empty table
              fillrandom    KEYS rows, each a partition, at random keys, into an empty one
              overwrite     the same into what is there
              readrandom    rows by their keys, all of them in the block cache
              readcold      the same, the block cache a tenth of the data
              readseq       all rows in the order of their keys
              seekrandom    a seek to a random key, then 100 rows
              rowcache      only when it is named: what a cache of rows could save. KEYS rows, all there, \
            by their keys: from a memtable, as such a cache would have them, then from the block cache

            EXAMPLES
              tholos bench engine --dir ./bench-data
              tholos bench engine --dir ./bench-data --keys 1000000 --only readrandom --json
              tholos bench engine --dir ./bench-data --keys 100000 --only rowcache
            """
    )

    @Option(help: "The data folder; created if missing.", transform: LocalPath.parse)
    var dir: String

    @Option(help: "The number of keys, and of operations of lines that write.")
    var keys = 10_000_000

    @Option(help: "The number of point reads.")
    var reads = 2_000_000

    @Option(help: "The number of seeks, each with 100 rows.")
    var seeks = 200_000

    @Option(help: ArgumentHelp("Run only these benchmarks, in this order.", valueName: "line,line"))
    var only: String?

    @Option(help: "The seed for random keys and values.")
    var seed: UInt64 = 1

    @Option(help: "The size of blocks in KiB: by default that of db_bench, not that of tables.")
    var blockSize = 4

    @Flag(help: "Print one JSON object per line.")
    var json = false

    func validate() throws {
        guard keys > 0, reads > 0, seeks > 0 else {
            throw ValidationError("--keys, --reads and --seeks must be above 0")
        }
        _ = try lines()
    }

    private func lines() throws -> [EngineRun.Line] {
        guard let only else { return EngineRun.Line.usual }
        return try BenchCommand.chosen(only, of: EngineRun.Line.allCases, by: \.rawValue)
    }

    func run() async throws {
        var settings = EngineRun.Settings(folder: dir)
        settings.keyCount = keys
        settings.readCount = reads
        settings.seekCount = seeks
        settings.seed = seed
        settings.blockKilobytes = blockSize
        let run = EngineRun(settings)
        if !json { BenchOutput.line(LineResult.heading) }
        for line in try lines() {
            for result in try await run.measure(line) { BenchOutput.line(json ? result.json : result.row) }
        }
    }
}
