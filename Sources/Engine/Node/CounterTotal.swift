// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// A cell in which this node counts.
///
/// A deletion removes a total as a whole or not at all. So a node that may be missing deletions leaves its usual total alone, and
/// counts in one cell for each period: `path = host (16) era (8) start (8)`. Periods double with every second cell, from a
/// millisecond, which bounds a counter to about 70 cells in a year.
struct CounterTotal {
    let path: [UInt8]
    var value: Int64 = 0
    var timestamp: Int64 = .min

    static func prefix(_ host: [UInt8], era: UInt64) -> [UInt8] { host + ValueCoding.int64(Int64(bitPattern: era)) }

    static func isPeriod(_ path: ByteView, prefix: [UInt8]) -> Bool {
        path.count == prefix.count + 8 && path.buffer.starts(with: prefix)
    }

    /// Appends an empty total unless the last period still lasts.
    static func beginPeriodIfDue(_ totals: inout [CounterTotal], prefix: [UInt8], now: Int64) {
        let start = totals.last?.path.withView { $0.loadBigEndian(prefix.count, as: Int64.self) }
        let length = Int64(1000) << min(totals.count / 2, 50)
        if let start, now &- start < length { return }
        totals.append(CounterTotal(path: prefix + ValueCoding.int64(now)))
    }
}
