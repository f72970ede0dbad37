// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import TextFormat
internal import ToolSupport

/// Counts what has been exported and words the progress line and the summary.
struct ExportProgress {
    private let unit: String
    private let clock: any Clock
    private let start: UInt64
    var status: StatusLine
    private var count: Int = 0
    /// How long the pass that finds the columns has taken.
    private var surveySeconds: Double = 0

    /// - Parameter unit: in the singular.
    init(unit: String, isTerminal: Bool, clock: any Clock) {
        (self.unit, self.clock) = (unit, clock)
        start = clock.monotonicNanoseconds()
        status = StatusLine(isTerminal: isTerminal, now: start)
    }

    private var seconds: Double { max(Double(clock.monotonicNanoseconds() - start) / 1e9, 0.001) }
    private var counted: String { Text.count(count, unit) }
    private var rate: String { "\(Int(Double(count) / seconds).grouped) \(unit)s/s" }

    /// Returns the progress line if one is due.
    mutating func add(_ chunk: ExportChunk, byteCount: Int) -> String? {
        let now = clock.monotonicNanoseconds()
        if chunk.isSurvey { surveySeconds = seconds } else { count += chunk.rowCount }
        guard status.isDue(at: now) else { return nil }
        var line = chunk.isSurvey ? "finding the columns" : "\(counted) · \(rate) · \(Self.size(byteCount))"
        if let share = chunk.share.map({ min($0, 1) }) {
            line += " · \(Int(share * 100)) %"
            let spent = chunk.isSurvey ? seconds : seconds - surveySeconds
            let left = share > 0.01 && spent > 1 ? Int(spent * (1 - share) / share) : 0
            if left > 0 { line += left < 120 ? " · \(left) s left" : " · \(left / 60) min left" }
        }
        return status.show(line, at: now)
    }

    func summary(byteCount: Int, destination: String) -> String {
        "Exported \(counted) to \(destination) (\(Self.size(byteCount))) in \(Self.tenths(seconds)) s, \(rate)"
    }

    private static func size(_ count: Int) -> String {
        count < 100_000 ? "\(count.grouped) bytes" : "\(tenths(Double(count) / 1e6)) MB"
    }

    private static func tenths(_ value: Double) -> String { "\(Int(value * 10) / 10).\(Int(value * 10) % 10)" }
}
