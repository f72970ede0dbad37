// SPDX-License-Identifier: Apache-2.0

/// What a scan has seen of one table in the source.
struct SourceSurvey {
    var rowCount: Int = 0
    /// In microseconds; nil if the source has told no write time.
    var latestWrite: Int64?

    mutating func add(_ findings: RowComparison.Findings) {
        rowCount += findings.rowCount
        latestWrite = [latestWrite, findings.latestWrite].compactMap(\.self).max()
    }
}

/// Tells the repair of some lost writes from one that has the wrong source, or that runs after the application has moved.
///
/// It counts the rows of one table in which the repair removes data that only the target has. Doubled list elements and increments
/// are not such data, and neither is a value that the source has replaced, since an ordinary move may have those in every row.
/// A scan goes by token, so the rows so far are a fair sample of the table.
struct LossGuard {
    /// The data that only the target has in one row.
    struct Loss: Sendable {
        /// Its latest write time; nil for counters.
        let time: Int64?
    }

    /// So many rows, or rows in so many partitions, may come from a few failed writes.
    private static let fewCount: Int = 10
    private static let manyCount: Int = 100
    /// In microseconds.
    private static let hour: Double = 3_600_000_000

    private var rowCount: Int = 0
    /// Up to one more than `fewCount`.
    private var partitions: Set<ComparedTable.RowKey> = []
    /// The latest write times in descending order, up to one more than `manyCount`.
    private var latestTimes: [Int64] = []

    mutating func add(_ losses: [(partition: ComparedTable.RowKey, loss: Loss)]) {
        rowCount += losses.count
        for (partition, _) in losses where partitions.count <= Self.fewCount { partitions.insert(partition) }
        latestTimes = Array((latestTimes + losses.compactMap(\.loss.time)).sorted(by: >).prefix(Self.manyCount + 1))
    }

    /// Why the losses so far look like a mistake; nil if they do not.
    func objection(given source: SourceSurvey) -> String? {
        let removal = "the repair would remove data that only the target has from \(Migration.count(rowCount, "row"))"
        if source.rowCount == 0, rowCount > Self.fewCount { return "\(removal), and has found no row in the source" }
        if latestTimes.count > Self.manyCount, let latest = source.latestWrite,
            Double(latestTimes[Self.manyCount]) - Double(latest) > Self.hour
        {
            return "\(removal), much of it written long after the source's latest write of \(CatchUp.text(latest))"
        }
        guard rowCount > max(Self.manyCount, source.rowCount / 4), partitions.count > Self.fewCount else { return nil }
        return "\(removal), and has found only \(Migration.count(source.rowCount, "row")) in the source"
    }
}

/// Ends the whole repair. After an `ImportError.failure`, it would go on with the next table.
struct RepairStop: Error, CustomStringConvertible {
    let description: String
}
