// SPDX-License-Identifier: Apache-2.0

/// Cuts the ring into consecutive ranges, sized from the data seen so far to hold about `targetBytes` each.
package struct TokenRanges {
    private static let targetBytes: Double = 400_000

    private let whole: ClosedRange<Int64>
    /// Where the next range begins; nil when the last range has been handed out.
    package private(set) var start: Int64?
    /// Starts small because the table may be huge.
    private var width: Double = 0x1p48

    package init(_ whole: ClosedRange<Int64>) {
        self.whole = whole
        start = whole.lowerBound
    }

    package mutating func next() -> ClosedRange<Int64>? {
        guard let first = start else { return nil }
        let last = Int64(min(Int128(first) + Int128(width), Int128(whole.upperBound)))
        start = last == whole.upperBound ? nil : last + 1
        return first...last
    }

    /// Reports that the ring up to `token` has produced `byteCount` bytes.
    package mutating func observe(byteCount: Int, upTo token: Int64) {
        let ideal = Self.targetBytes * distance(to: token) / Double(max(byteCount, 1))
        // Growth is limited, since a run of empty ranges says little about a table of few large partitions.
        width = max(0x1p24, min(ideal, width * 2, 0x1p60))
    }

    /// The share of the ring up to `token`, from 0 to 1.
    package func share(upTo token: Int64) -> Double { distance(to: token) / distance(to: whole.upperBound) }

    private func distance(to token: Int64) -> Double { Double(Int128(token) - Int128(whole.lowerBound) + 1) }
}
