// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import TextFormat

/// Counts what has been exported and words the progress line and the summary.
struct ExportProgress {
    private static let second: UInt64 = 1_000_000_000

    private let unit: String
    private let isTerminal: Bool
    private let clock: any Clock
    private let start: UInt64
    private var lastShown: UInt64
    private var count: Int = 0

    /// - Parameter unit: in the singular.
    init(unit: String, isTerminal: Bool, clock: any Clock) {
        (self.unit, self.isTerminal, self.clock) = (unit, isTerminal, clock)
        start = clock.monotonicNanoseconds()
        lastShown = start
    }

    /// What erases the progress line.
    var erasure: String { isTerminal && lastShown != start ? "\r\u{1B}[K" : "" }

    private var seconds: Double { max(Double(clock.monotonicNanoseconds() - start) / Double(Self.second), 0.001) }
    private var counted: String { Text.count(count, unit) }
    private var rate: String { "\(Int(Double(count) / seconds).grouped) \(unit)s/s" }

    /// Returns the progress line if one is due.
    mutating func add(_ chunk: ExportChunk, byteCount: Int) -> String? {
        count += chunk.rowCount
        let now = clock.monotonicNanoseconds()
        guard now - lastShown >= (isTerminal ? Self.second / 5 : 5 * Self.second) else { return nil }
        lastShown = now
        var line = "\(counted) · \(rate) · \(Self.size(byteCount))"
        if let share = chunk.share.map({ min($0, 1) }) {
            line += " · \(Int(share * 100)) %"
            let left = share > 0.01 && seconds > 1 ? Int(seconds * (1 - share) / share) : 0
            if left > 0 { line += left < 120 ? " · \(left) s left" : " · \(left / 60) min left" }
        }
        return isTerminal ? "\r\(line)\u{1B}[K" : line + "\n"
    }

    func summary(byteCount: Int, destination: String) -> String {
        "Exported \(counted) to \(destination) (\(Self.size(byteCount))) in \(Self.tenths(seconds)) s, \(rate)"
    }

    private static func size(_ count: Int) -> String {
        count < 100_000 ? "\(count.grouped) bytes" : "\(tenths(Double(count) / 1e6)) MB"
    }

    private static func tenths(_ value: Double) -> String { "\(Int(value * 10) / 10).\(Int(value * 10) % 10)" }
}
