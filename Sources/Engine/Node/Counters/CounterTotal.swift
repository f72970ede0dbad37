// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// A cell in which this node counts.
///
/// A deletion removes a total as a whole or not at all. So a node that may be missing deletions leaves its usual total alone, and
/// counts in one cell for each period: `path = host (16) era (8) start (8)`. Periods double with every second cell, from a
/// millisecond, which bounds a counter to about 70 cells in a year. If it hears of all deletions at a quorum, one period lasts
/// for the whole outage.
struct CounterTotal: Sendable {
    let path: [UInt8]
    var value: Int64 = 0
    var timestamp: Int64 = .min

    static func prefix(_ host: [UInt8], era: UInt64) -> [UInt8] { host + ValueCoding.int64(Int64(bitPattern: era)) }

    /// The total that takes an increment, which may be a new one.
    ///
    /// - Parameter totals: the node's live totals of the counter, in the order of their paths.
    static func current(
        among totals: [CounterTotal],
        host: [UInt8],
        era: UInt64,
        doubt: CounterState.Doubt,
        now: Int64
    ) -> CounterTotal {
        let path = era > 0 ? prefix(host, era: era) : host
        let usual = totals.first { $0.path == path } ?? CounterTotal(path: path)
        guard doubt != .nothing else { return usual }
        let prefix = prefix(host, era: era)
        var periods = totals.filter { $0.path.count == prefix.count + 8 && $0.path.starts(with: prefix) }
        if case .belowQuorum(let lastReturn) = doubt, let last = periods.last, last.timestamp > max(usual.timestamp, lastReturn) {
            return last
        }
        beginPeriodIfDue(&periods, prefix: prefix, now: now)
        return periods[periods.count - 1]
    }

    /// Appends an empty total unless the last period still lasts.
    static func beginPeriodIfDue(_ totals: inout [CounterTotal], prefix: [UInt8], now: Int64) {
        let start = totals.last?.path.withView { $0.loadBigEndian(prefix.count, as: Int64.self) }
        let length = Int64(1000) << min(totals.count / 2, 50)
        if let start, now &- start < length { return }
        totals.append(CounterTotal(path: prefix + ValueCoding.int64(now)))
    }
}
