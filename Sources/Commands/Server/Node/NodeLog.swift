// SPDX-License-Identifier: Apache-2.0

internal import BSON
import Bytes
internal import Environment
import Foundation

/// The node's log on standard output.
package struct NodeLog: Sendable {
    let format: LogFormat
    /// The level of `notice`, which the cluster can change. The other lines keep the configured one, since scripts wait for them.
    let noticeLevel: Collected<LogLevel>
    private let level: LogLevel
    private let output: Output = .standard

    init(level: LogLevel, format: LogFormat) {
        self.format = format
        noticeLevel = Collected(level)
        self.level = level
    }

    func info(_ text: String) { write(text, level: .info, threshold: level) }

    func warning(_ text: String) { write(text, level: .warning, threshold: level) }

    func error(_ text: String) { write(text, level: .error, threshold: level) }

    /// The callback for the node's components; see `LogLevel`.
    @Sendable func notice(_ text: String) { write(text, level: .current, threshold: noticeLevel.value) }

    /// Writes each line at once, so that whoever waits for it sees it. The node goes on when nobody reads any more.
    private func write(_ text: String, level: LogLevel, threshold: LogLevel) {
        guard level.reaches(threshold) else { return }
        let line = Self.line(text, level: level, at: Date(), format: format, output: output)
        try? FileHandle.standardOutput.write(contentsOf: Data(line.utf8))
    }

    /// Where standard output leads, which decides what a line has to say itself.
    enum Output: Sendable {
        /// A file or a pipe.
        case stream
        /// Lines are seen as they come, and need no time.
        case terminal
        /// systemd's journal adds the time, and takes the level from a prefix that it removes.
        case journal

        static var standard: Output {
            if isatty(1) != 0 { return .terminal }
            var output = stat()
            guard fstat(1, &output) == 0 else { return .stream }
            return ProcessInfo.processInfo.environment["JOURNAL_STREAM"] == "\(output.st_dev):\(output.st_ino)" ? .journal : .stream
        }
    }

    static func line(_ text: String, level: LogLevel, at time: Date, format: LogFormat, output: Output) -> String {
        let (word, priority): (String, Int) =
            switch level {
            case .info: ("INFO", 6)
            case .warning: ("WARN", 4)
            case .error: ("ERROR", 3)
            }
        let time: String = time.formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true))
        let prefix: String = output == .journal ? "<\(priority)>" : ""
        guard format == .text else {
            let message: String = TerminalText.escaped(json: ExtendedJSON.quoted(text))
            return prefix + #"{"time":"\#(time)","level":"\#(level.rawValue)","message":\#(message)}"# + "\n"
        }
        let head: String = output == .stream ? "\(time) \(word) " : output == .terminal && level != .info ? "\(word) " : prefix
        return head + TerminalText.escaped(text) + "\n"
    }
}

extension LogLevel {
    /// Whether this level is at least as severe as `threshold`.
    func reaches(_ threshold: LogLevel) -> Bool {
        switch threshold {
        case .info: true
        case .warning: self != .info
        case .error: self == .error
        }
    }
}
