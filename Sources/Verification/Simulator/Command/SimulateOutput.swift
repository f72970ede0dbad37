// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Glibc

/// Writes lines to standard output, or standard error, at once.
enum SimulateOutput {
    static func line(_ text: String) { write(text + "\n", to: 1) }

    static func note(_ text: String) { write(text + "\n", to: 2) }

    /// Shows how far a run is in one line of a terminal, which the next one replaces.
    static func progress(_ text: String) {
        guard isatty(2) == 1 else { return }
        write("\r\u{1B}[K" + text, to: 2)
    }

    private static func write(_ text: String, to descriptor: Int32) {
        _ = StandardOutput.write(Array(text.utf8), to: descriptor)
    }
}
