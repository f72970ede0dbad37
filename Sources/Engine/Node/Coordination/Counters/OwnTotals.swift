// SPDX-License-Identifier: Apache-2.0

/// The live cells of one counter that a leader may write in its current era, and the choice among them.
///
/// A deletion removes a total as a whole or not at all. So a leader that may be missing deletions leaves its usual total alone, and
/// counts in its spare cell or in periods. Afterwards it empties the spare cell into the usual one, ready for the next outage.
struct OwnTotals {
    private var usual: CounterTotal
    private var spare: CounterTotal
    private var periods: [CounterTotal]
    private let prefix: [UInt8]
    private let deletedAt: Int64
    private let now: Int64
    /// See `CounterFence`.
    private let limit: Int64

    init(of column: UInt32, in row: CounterState.Row, host: [UInt8], era: UInt64, now: Int64) {
        let totals = row.liveTotals(of: column)
        func total(_ path: [UInt8]) -> CounterTotal { totals.first { $0.path == path } ?? CounterTotal(path: path) }
        let prefix = CounterTotal.prefix(host, era: era)
        usual = total(era > 0 ? prefix : host)
        spare = total(usual.path + [0])
        periods = totals.filter { $0.path.count == prefix.count + 8 && $0.path.starts(with: prefix) }
        deletedAt = row.deletion(of: column)
        limit = row.limit
        self.prefix = prefix
        self.now = now
    }

    /// Returns the cells to write, in the order of their paths.
    mutating func add(_ number: Int64, doubt: CounterState.Doubt) -> [CounterTotal] {
        switch doubt {
        case .nothing:
            guard let next = adding(number, to: usual) else { return [addToLastPeriod(number)] }
            usual = next
            emptySpare()
            return pair
        case .belowQuorum(let lastReturn):
            let outageStart = max(usual.timestamp, lastReturn)
            if spare.value == 0 || spare.timestamp > outageStart, let next = adding(number, to: spare) {
                spare = next
                return pair
            }
            if periods.last?.timestamp ?? .min > outageStart { return [addToLastPeriod(number)] }
        case .anyDeletion: break
        }
        CounterTotal.beginPeriodIfDue(&periods, prefix: prefix, now: now)
        return [addToLastPeriod(number)]
    }

    /// The two are always written together. Otherwise a replica that has missed a write could count the moved amount twice, or not at all.
    private var pair: [CounterTotal] { [usual, spare].filter { $0.timestamp > .min } }

    private mutating func emptySpare() {
        let timestamp = max(usual.timestamp, spare.timestamp &+ 1)
        guard spare.timestamp > .min, timestamp <= CounterFence.endOfMillisecond(limit) else { return }
        usual = CounterTotal(path: usual.path, value: usual.value &+ spare.value, timestamp: timestamp)
        spare = CounterTotal(path: spare.path, value: 0, timestamp: timestamp)
    }

    private func addToLastPeriod(_ number: Int64) -> CounterTotal {
        if let last = periods.last, let next = adding(number, to: last) { return next }
        let start = max(now, (periods.last?.periodStart ?? .min) &+ 1)
        return CounterTotal(path: CounterTotal.periodPath(prefix, start: start), value: number, timestamp: max(now, deletedAt &+ 1))
    }

    /// Nil if the total's next version could outlive a deletion of this one.
    private func adding(_ number: Int64, to total: CounterTotal) -> CounterTotal? {
        let limit = total.value == 0 ? .max : limit
        let timestamp = max(min(now, limit), total.timestamp &+ 1, deletedAt &+ 1)
        guard timestamp <= CounterFence.endOfMillisecond(max(limit, total.timestamp)) else { return nil }
        return CounterTotal(path: total.path, value: total.value &+ number, timestamp: timestamp)
    }
}
