// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import Environment

/// Finds the time of the histories that divides the changes before a wall time from the later ones (docs/internals/cluster.md).
///
/// The result is one time for all databases, so it keeps transactions whole.
struct HistoryCut {
    /// A hybrid clock that is ahead only counts, so a time that it gave is within so many microseconds of its records.
    private static let countMax: Int64 = 1000
    /// By so many microseconds, the wall times of concurrent changes may be out of order.
    private static let overlapMax: Int64 = 100_000

    private let wanted: Int64
    private let now: Int64 = SystemClock().microsecondsSinceEpoch()
    /// Of the changes that the history has after `wanted`: the last that was made before it, and the first that was not.
    private var lastEarly: ChangeTime?
    private var firstLate: ChangeTime?
    /// The times of the changes whose wall time has not come yet.
    private var undated: ClosedRange<Int64>?
    /// The first change after a clock was set back.
    private var firstSetBack: ChangeTime?
    private var hasSummary: Bool = false
    private var isHistoryTime: Bool = false

    /// Reads the histories of some keyspaces, or of all, in the cluster.
    init(at wanted: Int64, of keyspaces: [String], _ client: AdminClient) async throws {
        self.wanted = wanted
        let closed = try await client.closedTime(of: keyspaces)
        for database in closed.databases {
            let start = max(wanted - Self.countMax, closed.horizon(of: database) ?? .max)
            guard start < closed.time else { continue }
            try await client.readRecords((database, start, closed.time)) { for time in $1 { add(time) } }
        }
    }

    init(at wanted: Int64, in log: HistoryLog) throws(AdminFailure) {
        self.wanted = wanted
        var times: Set<Int64> = []
        var last: HistoryLog.Seal?
        // Damage after the time must not prevent the restore, which itself reports damage before it.
        try? log.read(log.segments.filter { $0.end >= wanted - Self.countMax }) { block in
            if case .records(let records) = block { times.formUnion(records.lazy.map(\.time).filter { $0 > wanted }) }
            guard case .seal(let seal) = block else { return }
            let postdated = seal.postdated ?? []
            // The follower's own records are at the ends of a round.
            times.subtract(postdated.map(\.time) + [seal.start, seal.start + 1, seal.end])
            for change in postdated { add(change) }
            for time in times { add(ChangeTime(time: time, wallTime: time)) }
            if seal.end == wanted { isHistoryTime = true }
            times = []
            last = seal
        }
        guard let last, let end = last.wallTime, last.end - end > ChangeTime.usualLeadMax, !isHistoryTime else { return }
        guard end < wanted, wanted <= min(now, last.end) else { return }
        let text = "the backup's history ends at \(ClusterTime.text(end)), before \(ClusterTime.text(wanted))"
        throw AdminFailure(.failed, "\(text); pass --at latest")
    }

    /// Throws if the wall times do not tell which changes came before the wanted time.
    func time() throws(AdminFailure) -> Int64 {
        guard !isHistoryTime else { return wanted }
        let limit = (firstLate?.time ?? .max) - 1
        let cut = min(lastEarly?.time ?? wanted, limit)
        if let early = lastEarly, early.isFarAhead || hasSummary {
            let isContradicted = firstLate.map { $0.time <= early.time && $0.wallTime - early.wallTime > Self.overlapMax } == true
            // Once the history's time has come, a clock that was ahead before looks like one that was behind afterwards.
            if isContradicted || hasSummary || early.time <= now || wanted > now { throw doubt(from: wanted, to: early.time) }
        }
        if let undated, undated.upperBound > cut, undated.lowerBound <= limit {
            throw doubt(from: cut, to: min(undated.upperBound, limit))
        }
        if let late = firstLate, let next = firstSetBack, late.wallTime - next.wallTime > Self.overlapMax, late.time < next.time {
            throw doubt(from: cut, to: next.time - 1)
        }
        return cut
    }

    /// The changes may come in any order.
    private mutating func add(_ change: ChangeTime) {
        if change.isPostdated, wanted % 1_000_000 != 0, abs(change.time - wanted) <= Self.countMax { isHistoryTime = true }
        guard change.time > wanted else { return }
        if change.isFarAhead, change.time < firstSetBack?.time ?? .max { firstSetBack = change }
        if change.wallTime < wanted {
            if change.time > lastEarly?.time ?? .min { lastEarly = change }
            if change.isSummary == true { hasSummary = true }
        } else if wanted <= now, change.wallTime > SystemClock().microsecondsSinceEpoch() + ChangeTime.usualLeadMax {
            undated = min(change.time, undated?.lowerBound ?? .max)...max(change.time, undated?.upperBound ?? .min)
        } else if change.time < firstLate?.time ?? .max {
            firstLate = change
        }
    }

    private func doubt(from start: Int64, to end: Int64) -> AdminFailure {
        AdminFailure(
            .failed,
            "nothing was restored: a clock was wrong, so some changes may be from before or after \(ClusterTime.text(wanted)); "
                + "pass --cluster-time with --at \(ClusterTime.text(end)) to include them, or with --at \(ClusterTime.text(start)) "
                + "to leave them out"
        )
    }
}
