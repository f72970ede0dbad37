// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// A cell in which this node counts.
///
/// Its path is `host (16) [era (8)]`, followed by a zero byte for the spare cell (`OwnTotals`). A period has `host (16) era (8) start (8)`.
/// Periods double with every second cell, from a millisecond, which bounds a counter to about 70 cells in a year.
package struct CounterTotal: Sendable {
    let path: [UInt8]
    var value: Int64 = 0
    var timestamp: Int64 = .min

    package static func prefix(_ host: [UInt8], era: UInt64) -> [UInt8] { host + ValueCoding.int64(Int64(bitPattern: era)) }

    static func periodPath(_ prefix: [UInt8], start: Int64) -> [UInt8] { prefix + ValueCoding.int64(start) }

    var periodStart: Int64 { path.withView { $0.loadBigEndian(path.count - 8, as: Int64.self) } }

    /// Appends an empty total unless the last period still lasts.
    package static func beginPeriodIfDue(_ totals: inout [CounterTotal], prefix: [UInt8], now: Int64, shortest: Int64 = 1000) {
        let length = shortest << min(totals.count / 2, shortest.leadingZeroBitCount - 4)
        if let start = totals.last?.periodStart, now &- start < length { return }
        totals.append(CounterTotal(path: periodPath(prefix, start: now)))
    }
}
