// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model
internal import Storage

/// Runs `tholos bench partitions`.
struct PartitionsRun {
    struct Settings: Sendable {
        let folder: String
        /// The rows of the large partition, and of the small one beside it.
        var largeCount = 10_000_000
        var smallCount = 10_000
        /// The rows that are deleted between two others.
        var deletedCount = 100_000
        /// The point reads of a round; there are fewer slices.
        var readCount = 200_000
        var roundCount = 5

        init(folder: String) { self.folder = folder }

        var sliceCount: Int { max(1, readCount / 20) }
    }

    private let settings: Settings

    init(_ settings: Settings) { self.settings = settings }

    /// Reads of a large partition beside those of a small one, and backward beside forward.
    func compareSizes() async throws -> [ReadComparison] {
        try await withTable("partitions") { bench, rows in
            let counts = [settings.smallCount, settings.largeCount]
            for (partition, count) in counts.enumerated() { try await write(count, to: partition, rows, bench) }
            try await bench.compact(rows.storageID)
            var reads: [PartitionRead] = []
            for kind in [PartitionRead.Kind.row, .forward, .backward] {
                let readCount = kind == .row ? settings.readCount : settings.sliceCount
                for (partition, count) in counts.enumerated() {
                    reads.append(PartitionRead(kind, partition: partition, rowCount: count, count: readCount))
                }
            }
            // Of each kind the small partition's, then the large one's.
            let costs = try await measure(reads, rows, bench)
            return [
                ReadComparison("row", costs[1], beside: costs[0], aim: 1.1),
                ReadComparison("forward", costs[3], beside: costs[2], aim: 1.1),
                ReadComparison("backward", costs[5], beside: costs[4], aim: 1.1),
                ReadComparison("turned-small", costs[4], beside: costs[2], aim: 1.5),
                ReadComparison("turned-large", costs[5], beside: costs[3], aim: 1.5),
            ]
        }
    }

    /// Reads of two rows between which others were deleted, beside two rows alone.
    func compareDeletions() async throws -> [ReadComparison] {
        try await withTable("deletions") { bench, rows in
            let (alone, deleted, purged) = (0, 1, 2)
            try await write(2, to: alone, rows, bench)
            for partition in [deleted, purged] {
                try await write(settings.deletedCount + 2, to: partition, rows, bench)
            }
            try await bench.settle()
            let now = bench.clock.secondsSinceEpoch()
            try await delete(in: deleted, at: now, rows, bench)
            // Past their grace, so that a compaction leaves nothing of them.
            try await delete(in: purged, at: now - 2 * Int64(TableOptions().gcGraceSeconds), rows, bench)
            try await bench.settle()
            let read = { PartitionRead(partition: $0, found: 2, count: $1) }
            // Each of these goes through all rows and their deletions.
            let slowCount = max(1, settings.sliceCount / 500)
            let before = try await measure([read(alone, settings.sliceCount), read(deleted, slowCount)], rows, bench)
            try await bench.compact(rows.storageID)
            let after = try await measure([alone, deleted, purged].map { read($0, settings.sliceCount) }, rows, bench)
            return [
                ReadComparison("flushed", before[1], beside: before[0]),
                ReadComparison("compacted", after[1], beside: after[0], aim: 2),
                ReadComparison("purged", after[2], beside: after[0], aim: 2),
            ]
        }
    }

    // MARK: Steps

    /// Runs `body` with an empty table of which nothing is compacted unless that is asked for.
    private func withTable(
        _ name: String,
        _ body: (BenchNode, RowMaker) async throws -> [ReadComparison]
    ) async throws -> [ReadComparison] {
        var store = StoreOptions()
        store.compactsAutomatically = false
        let bench = try BenchNode(
            folder: settings.folder,
            store: store,
            commitLog: CommitLogOptions(sync: .periodic(milliseconds: 10_000))
        )
        return try await bench.closing {
            let columns = RowMaker.columns(isClustered: true)
            let table = try await bench.makeTable(name, columns: columns, options: TableOptions())
            return try await body(bench, RowMaker(table, seed: 1))
        }
    }

    private func write(_ count: Int, to partition: Int, _ rows: RowMaker, _ bench: BenchNode) async throws {
        _ = try await WriteLoad(bench, rows, from: partition * RowMaker.partitionCapacity, count: count).run()
    }

    /// Deletes all rows of a partition but the first and the last, one by one.
    private func delete(in partition: Int, at moment: Int64, _ rows: RowMaker, _ bench: BenchNode) async throws {
        let first = partition * RowMaker.partitionCapacity + 1
        _ = try await WriteLoad(bench, rows, from: first, count: settings.deletedCount, deletedAt: moment).run()
    }

    /// The cost of each read.
    ///
    /// They take turns in some rounds, of which the least time counts: whatever else runs on the machine only adds to it.
    private func measure(_ reads: [PartitionRead], _ rows: RowMaker, _ bench: BenchNode) async throws -> [ReadComparison.Cost] {
        let now = bench.clock.secondsSinceEpoch()
        var costs = reads.map { _ in ReadComparison.Cost() }
        for _ in 0..<settings.roundCount {
            for (index, read) in reads.enumerated() {
                let watch = Stopwatch(clock: bench.clock)
                costs[index].deletions = try await bench.read(rows.storageID) { try read.run(rows, $0, now: now) }
                costs[index].time = min(costs[index].time, watch.cpuSeconds * 1e6 / Double(read.count))
            }
        }
        return costs
    }
}
