// SPDX-License-Identifier: Apache-2.0

internal import TextFormat
internal import ToolSupport

/// The progress line: rows, rates, share done and time left.
struct Progress {
    private let output: ImportOutput
    private let start: UInt64
    private var status: StatusLine
    private var startBytes: Int
    /// Since when the rates are measured.
    private var rateStart: UInt64
    private let startRows: Int
    private let totalBytes: Int?
    private let unit: String

    private static let second: UInt64 = 1_000_000_000

    /// `totalBytes` is what all files take on the disk, nil when unknown.
    init(
        _ output: ImportOutput,
        now: UInt64,
        totalBytes: Int?,
        startBytes: Int = 0,
        startRows: Int = 0,
        unit: String = "rows"
    ) {
        self.unit = unit
        self.output = output
        start = now
        rateStart = now
        status = StatusLine(isTerminal: output.isTerminal, now: now)
        self.totalBytes = totalBytes
        self.startBytes = startBytes
        self.startRows = startRows
    }

    /// Seconds since the start.
    func seconds(_ now: UInt64) -> Double { Double(now - start) / Double(Progress.second) }

    /// Begins to measure: `bytes` of the disk were passed over, since an earlier run had read them.
    mutating func begin(now: UInt64, bytes: Int) {
        rateStart = now
        startBytes = bytes
    }

    /// Shows the line when it is time to.
    ///
    /// `bytes` is of the disk, `rows` counts from the beginning.
    mutating func update(now: UInt64, rows: Int, rejected: Int, bytes: Int) {
        guard status.isDue(at: now) else { return }
        output.progress(status.show(line(now: now, rows: rows, rejected: rejected, bytes: bytes), at: now))
    }

    /// Wipes the line from a terminal.
    mutating func clear() { status.erase().map(output.progress) }

    /// The line.
    func line(now: UInt64, rows: Int, rejected: Int, bytes: Int) -> String {
        let seconds = max(Double(now - rateStart) / Double(Progress.second), 0.001)
        let rate = Int(Double(rows - startRows) / seconds)
        let speed = Double(bytes - startBytes) / seconds
        var text = "\(rows.grouped) \(unit) · \(rate.grouped) \(unit)/s · \(megabytes(speed)) MB/s"
        if let totalBytes, totalBytes > 0 {
            text += " · \(min(100, bytes * 100 / totalBytes)) %"
            if speed > 0, seconds > 1 {
                let left = Int(Double(max(0, totalBytes - bytes)) / speed)
                text += " · \(Progress.duration(left)) left"
            }
        }
        if rejected > 0 { text += " · \(rejected.grouped) rejected" }
        return text
    }

    private func megabytes(_ speed: Double) -> String {
        let tenths = Int(speed / 100_000)
        return "\(tenths / 10).\(tenths % 10)"
    }

    /// The end of a progress line for work that has come from the share `start` to `share` in some seconds; empty if that is unknown.
    static func estimate(share: Double?, from start: Double = 0, seconds: Double) -> String {
        guard let share = share.map({ min($0, 1) }) else { return "" }
        guard share - start > 0.0001, seconds > 1 else { return " · \(Int(share * 100)) %" }
        return " · \(Int(share * 100)) % · \(duration(Int(seconds * (1 - share) / (share - start)))) left"
    }

    /// Seconds as a person says them: `7 s`, `3 min 20 s`, `2 h 5 min`.
    static func duration(_ seconds: Int) -> String {
        if seconds < 60 { return "\(seconds) s" }
        if seconds < 3600 { return "\(seconds / 60) min \(seconds % 60) s" }
        return "\(seconds / 3600) h \(seconds % 3600 / 60) min"
    }
}
