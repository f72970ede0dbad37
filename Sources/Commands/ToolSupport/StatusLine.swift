// SPDX-License-Identifier: Apache-2.0

/// Paces the progress line of an import or export, which a terminal shows in place and a log gets as lines.
package struct StatusLine {
    private let isTerminal: Bool
    private var last: UInt64
    private var isShown: Bool = false

    package init(isTerminal: Bool, now: UInt64) { (self.isTerminal, last) = (isTerminal, now) }

    /// A person wants to see the line move; a log should not fill.
    package func isDue(at now: UInt64) -> Bool { now - last >= (isTerminal ? 200_000_000 : 5_000_000_000) }

    /// Returns the output that shows `text`.
    package mutating func show(_ text: String, at now: UInt64) -> String {
        (last, isShown) = (now, isTerminal)
        return isTerminal ? "\r\(text)\u{1B}[K" : text + "\n"
    }

    /// Returns the output that erases the line, with the ^C that a terminal echoes; nil if none is shown.
    package mutating func erase() -> String? {
        defer { isShown = false }
        return isShown ? "\r\u{1B}[K" : nil
    }
}
