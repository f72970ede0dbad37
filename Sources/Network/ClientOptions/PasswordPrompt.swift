// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Glibc

/// Reads a password from the terminal, without echo.
package enum PasswordPrompt {
    /// Nil if there is no terminal, and after Ctrl-C or Ctrl-D.
    package static func read(for user: String?) -> String? {
        // Standard input may be a script or data.
        let terminal: Int32 = isatty(STDIN_FILENO) == 1 ? dup(STDIN_FILENO) : open("/dev/tty", O_RDWR | O_CLOEXEC)
        guard terminal >= 0 else { return nil }
        defer { close(terminal) }
        var before: termios = termios()
        guard tcgetattr(terminal, &before) == 0 else { return nil }
        var hidden: termios = before
        // Ctrl-C is read as a key: as a signal, it would end the process with the echo off.
        hidden.c_lflag &= ~tcflag_t(ECHO | ICANON | ISIG)
        guard tcsetattr(terminal, TCSANOW, &hidden) == 0 else { return nil }
        defer {
            tcsetattr(terminal, TCSANOW, &before)
            show("\n", on: terminal)
        }
        show(user.map { "Password for \(TerminalText.escaped($0)): " } ?? "Password: ", on: terminal)
        return line(from: terminal)
    }

    private static func show(_ text: String, on terminal: Int32) { _ = write(terminal, text, text.utf8.count) }

    private static func line(from terminal: Int32) -> String? {
        var typed: [UInt8] = []
        while true {
            var key: UInt8 = 0
            let count: Int = Glibc.read(terminal, &key, 1)
            if count < 0, errno == EINTR { continue }
            guard count == 1 else { return nil }
            switch key {
            case 0x0A, 0x0D: return String(decoding: typed, as: UTF8.self)
            case 0x03, 0x04: return nil
            // Ctrl-U.
            case 0x15: typed = []
            // Backspace removes all bytes of the last character.
            case 0x08, 0x7F: while let last = typed.popLast(), UTF8.isContinuation(last) {}
            default: typed.append(key)
            }
        }
    }
}
