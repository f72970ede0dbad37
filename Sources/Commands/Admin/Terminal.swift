// SPDX-License-Identifier: Apache-2.0

import Environment
import Glibc
import Synchronization

/// The standard streams.
enum Terminal {
    /// Ends the process when there is no room for an answer, as on a full disk: a part must not pass for the whole.
    static func write(_ text: String, toError isError: Bool = false) {
        guard let failure = StandardOutput.write(Array(text.utf8), to: isError ? 2 : 1, ignoresClosedPipe: true), !isError else { return }
        write("tholos admin: cannot write the output: \(failure)\n", toError: true)
        exit(1)
    }

    /// Whether a person sees what is written to the standard error, on a terminal that can write a line anew.
    static var isSeen: Bool { isatty(2) == 1 && getenv("TERM").map { String(cString: $0) } != "dumb" }

    /// How many columns the terminal of the standard error has.
    static var width: Int {
        var size = winsize()
        guard ioctl(2, UInt(TIOCGWINSZ), &size) == 0, size.ws_col > 0 else { return 80 }
        return Int(size.ws_col)
    }
}

/// A line of a terminal that says how far something is, made anew twice a second; nothing elsewhere.
final class ProgressLine: Sendable {
    private let line: @Sendable () async -> String?
    private let task = Mutex<Task<Void, Never>?>(nil)

    init(_ line: @escaping @Sendable () async -> String?) { self.line = line }

    func start() {
        guard Terminal.isSeen else { return }
        let line = line
        task.withLock { task in
            task = Task {
                var isShown = false
                while !Task.isCancelled {
                    // tidy: sleep: a command-line tool is outside of the simulator
                    try? await Task.sleep(for: .milliseconds(500))
                    guard !Task.isCancelled, let text = await line(), !Task.isCancelled else { continue }
                    isShown = true
                    Terminal.write(ProgressLine.written(text, width: Terminal.width), toError: true)
                }
                if isShown { Terminal.write("\r\u{1B}[K", toError: true) }
            }
        }
    }

    /// What puts a text in the place of the last one. Only its first line would go if it had more.
    static func written(_ text: String, width: Int) -> String { "\r\u{1B}[K\(text.prefix(width - 1))" }

    /// Takes the line away.
    func stop() async {
        let running = task.withLock { task in
            defer { task = nil }
            return task
        }
        running?.cancel()
        await running?.value
    }
}
