// SPDX-License-Identifier: Apache-2.0

internal import BSON
import Bytes
internal import Environment
import Foundation
internal import Logging

/// The node's log on standard output.
package struct NodeLog: Sendable {
    let format: LogFormat
    /// The level of `notice`, which the cluster can change. The other lines keep the configured one, since scripts wait for them.
    let noticeLevel: Collected<LogLevel>
    private let logger: Logger

    init(level: LogLevel, format: LogFormat) {
        self.format = format
        noticeLevel = Collected(level)
        logger = Logger(label: "tholos") { _ in LineHandler(logLevel: Logger.Level(level), format: format, output: .standard) }
    }

    func info(_ text: String) { logger.info("\(text)") }

    func warning(_ text: String) { logger.warning("\(text)") }

    func error(_ text: String) { logger.error("\(text)") }

    /// The callback for the node's components; see `LogLevel`.
    @Sendable func notice(_ text: String) {
        var logger: Logger = logger
        logger.logLevel = Logger.Level(noticeLevel.value)
        logger.log(level: Logger.Level(LogLevel.current), "\(text)")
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

/// Writes each line at once, so that whoever waits for it sees it. The node goes on when nobody reads any more.
private struct LineHandler: LogHandler {
    var logLevel: Logger.Level
    var metadata: Logger.Metadata = [:]
    let format: LogFormat
    let output: NodeLog.Output

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        let level: LogLevel = event.level >= .error ? .error : event.level == .warning ? .warning : .info
        let line: String = NodeLog.line(event.message.description, level: level, at: Date(), format: format, output: output)
        try? FileHandle.standardOutput.write(contentsOf: Data(line.utf8))
    }
}

extension Logger.Level {
    fileprivate init(_ level: LogLevel) {
        switch level {
        case .info: self = .info
        case .warning: self = .warning
        case .error: self = .error
        }
    }
}
