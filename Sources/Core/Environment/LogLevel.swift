// SPDX-License-Identifier: Apache-2.0

/// The severity of a line in the node's log.
///
/// Components log through a `notice` callback that takes only the text, and such a line is a warning. `write` gives a line
/// another level, which the callback at the end of the chain reads from `current`.
package enum LogLevel: String, CaseIterable, Sendable {
    case info, warning, error

    private static let scoped: TaskLocal<LogLevel> = TaskLocal(wrappedValue: .warning)

    /// The level of the line that is being written on this thread.
    package static var current: LogLevel { scoped.get() }

    /// Passes a line of this level to `notice`, which must log it before it returns.
    package func write(_ text: String, to notice: (String) -> Void) { Self.scoped.withValue(self) { notice(text) } }
}
