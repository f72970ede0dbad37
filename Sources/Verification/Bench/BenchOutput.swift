// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// Writes lines to standard output at once, so that whoever waits sees how far a run is.
enum BenchOutput {
    static func line(_ text: String) { write(text, to: 1) }

    /// Writes what isn't a result.
    static func note(_ text: String) { write(text, to: 2) }

    private static func write(_ text: String, to descriptor: Int32) {
        _ = StandardOutput.write(Array((text + "\n").utf8), to: descriptor)
    }

    /// A text moved to the right end of a column.
    static func padded(_ text: String, _ width: Int) -> String {
        String(repeating: " ", count: max(0, width - text.utf8.count)) + text
    }
}
