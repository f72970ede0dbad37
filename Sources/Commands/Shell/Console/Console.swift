// SPDX-License-Identifier: Apache-2.0

/// Where the shell's person or script is: lines in, text out.
///
/// Used by one task. `TerminalConsole` is a person's; `StreamConsole` is a script's.
package protocol Console: AnyObject {
    /// Whether a person sits there: prompts, pauses and a banner make sense.
    var isInteractive: Bool { get }
    /// Whether results may be coloured.
    var usesColour: Bool { get }
    /// Whether a terminal shows the output, so that control characters in data must be escaped.
    var isTerminal: Bool { get }
    /// The columns of a line of output.
    var width: Int { get }
    /// The lines of the screen that a person reads; nil if there is none.
    var height: Int? { get }

    /// Reads a line, without its newline; an entry that is recalled may have several.
    func readLine(prompt: String, completion: Completion) throws(InputError) -> ConsoleInput
    /// Whether the next line has been pasted already and may continue the last one with `.method(…)` or an operator.
    var isContinuationWaiting: Bool { get }
    /// Whether anything has been pasted behind the last line.
    var isInputWaiting: Bool { get }
    /// Remembers what a person has entered.
    func remember(_ input: String)
    /// The last entries remembered, at most `count`, oldest first.
    func history(_ count: Int) -> [String]

    /// Writes results and answers.
    func write(_ text: String)
    /// Writes errors and warnings; what was written before appears first.
    func writeError(_ text: String)
    /// Makes all that was written visible.
    func flush()
    /// Removes what stands on the screen.
    func clear()

    /// Asks whether to show the next page; false when the person has seen enough.
    func askForMore() -> Bool
    /// Whether Ctrl-C was pressed since the last call; it is forgotten by asking.
    func takeInterrupt() -> Bool
    /// Calls `action` when Ctrl-C is pressed, which is still there to be taken then, until the task is cancelled; nil where
    /// nobody can press it.
    func whenInterrupted(_ action: @escaping @Sendable () -> Void) -> Task<Void, Never>?
}

extension Console {
    package var isContinuationWaiting: Bool { false }
    package var isInputWaiting: Bool { false }
    package var height: Int? { nil }
}

/// What came of reading a line.
package enum ConsoleInput: Equatable, Sendable {
    case line(String)
    /// Ctrl-C: what was typed is void.
    case interrupted
    /// Ctrl-D, or the end of the stream.
    case end
}

/// Input that cannot be read.
package struct InputError: Error, Equatable, Sendable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}
