// SPDX-License-Identifier: Apache-2.0

internal import Arguments
internal import ClientOptions

/// `tholos bench partitions`: what reads of one shard cost by the size of their partition and over deletions.
struct PartitionsBench: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "partitions",
        abstract: "Reads of a large partition beside a small one, and over deleted rows.",
        discussion: """
            Keys of 16 bytes, values of 100, the options that a table has by default. A partition of 10,000 \
            rows and one of ROWS are merged, then read at 100 places each, again and again: all is in the \
            block cache. So are partitions of two rows, with nothing or 100,000 deleted rows between them. \
            Each line has the processor time of one read, that of the read beside it, their ratio, what \
            that should be at most, and how many deletions the read had to look at. The least time of all \
            rounds counts.

            LINES
              row           a row by its key: in the large partition, beside the small one
              forward       100 rows from a place on: the same
              backward      the same 100 rows backward: the same
              turned-small  100 rows backward, beside forward: in the small partition
              turned-large  the same in the large one
              flushed       two rows and what was deleted between them, beside two rows alone: the rows are \
            in one file, their deletions in the next
              compacted     the same when these are merged; the deletions stay for their grace
              purged        the same with deletions that were past it

            EXAMPLES
              tholos bench partitions --dir ./bench-data
              tholos bench partitions --dir ./bench-data --rows 1000000 --json
            """
    )

    @Option(help: "The data folder; created if missing.", transform: LocalPath.parse)
    var dir: String

    @Option(help: "The rows of the large partition.")
    var rows = 10_000_000

    @Option(help: "How often all reads are measured.")
    var rounds = 5

    @Flag(help: "Print one JSON object per line.")
    var json = false

    func validate() throws {
        guard rows >= 10_000, rows < RowMaker.partitionCapacity, rounds > 0 else {
            throw ValidationError("--rows must be 10000 or more, --rounds above 0")
        }
    }

    func run() async throws {
        var settings = PartitionsRun.Settings(folder: dir)
        settings.largeCount = rows
        settings.roundCount = rounds
        let run = PartitionsRun(settings)
        if !json { BenchOutput.line(ReadComparison.heading) }
        show(try await run.compareSizes())
        show(try await run.compareDeletions())
    }

    private func show(_ comparisons: [ReadComparison]) {
        for comparison in comparisons { BenchOutput.line(json ? comparison.json : comparison.row) }
    }
}
