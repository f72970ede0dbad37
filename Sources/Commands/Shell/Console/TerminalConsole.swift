// SPDX-License-Identifier: Apache-2.0

import Glibc

/// The console of a person at a terminal: line editing, history, completion, a pause between pages.
package final class TerminalConsole: Console {
    package let isInteractive = true
    package let isTerminal: Bool = true
    package let usesColour: Bool
    private let output = OutputStream(descriptor: 1)
    private let errors = OutputStream(descriptor: 2)
    private let editor: LineEditor

    /// A console that keeps its history in `historyPath`; nil keeps none.
    package init(usesColour: Bool, historyPath: String?) {
        self.usesColour = usesColour
        self.editor = LineEditor(historyPath: historyPath)
        Interrupts.install()
    }

    package var width: Int { TerminalConsole.outputWidth }

    package var height: Int? {
        var size = winsize()
        return ioctl(1, UInt(TIOCGWINSZ), &size) == 0 && size.ws_row > 0 ? Int(size.ws_row) : nil
    }

    /// The width of the terminal at standard output; 80 if there is none.
    static var outputWidth: Int {
        var size = winsize()
        guard ioctl(1, UInt(TIOCGWINSZ), &size) == 0, size.ws_col > 0 else { return 80 }
        return Int(size.ws_col)
    }

    package func readLine(
        prompt: String,
        completion: Completion
    ) throws(InputError) -> ConsoleInput {
        flush()
        _ = Interrupts.takePress()
        return editor.readLine(prompt: prompt, completion: completion)
    }

    package var isContinuationWaiting: Bool {
        guard Interrupts.hasKeyWaiting, case .key(let key) = Interrupts.nextEvent() else { return false }
        Interrupts.giveBack(key)
        return " \t./,:?+-*%&|^=<>".utf8.contains(key)
    }

    package var isInputWaiting: Bool { Interrupts.hasKeyWaiting }

    package func remember(_ input: String) { editor.remember(input) }
    package func history(_ count: Int) -> [String] { editor.history(count) }
    package func write(_ text: String) { output.write(text) }

    package func writeError(_ text: String) {
        output.flush()
        errors.write(text)
        errors.flush()
    }

    package func flush() { output.flush() }

    package func clear() {
        // Home the cursor, erase the screen and what has scrolled away.
        output.write("\u{1B}[H\u{1B}[2J\u{1B}[3J")
        flush()
    }

    package func askForMore() -> Bool {
        write("---MORE---")
        flush()
        let key = readKey()
        // Erase the question.
        write("\r\u{1B}[K")
        flush()
        let isEnough: Set<UInt8> = [UInt8(ascii: "q"), UInt8(ascii: "Q"), 3, 4, 27]
        guard let key else { return false }
        // The next statement has been pasted behind this one. Without its first signs, a comment would be run.
        if key > 0x20, Interrupts.hasKeyWaiting {
            Interrupts.giveBack(key)
            return false
        }
        return !isEnough.contains(key)
    }

    package func takeInterrupt() -> Bool { Interrupts.takePress() }

    package func whenInterrupted(_ action: @escaping @Sendable () -> Void) -> Task<Void, Never>? {
        Task {
            while !Task.isCancelled {
                if Interrupts.isPressed { return action() }
                // tidy: sleep: the handler of a signal can't wake a task
                try? await Task.sleep(nanoseconds: 50_000_000)
            }
        }
    }

    /// One key, without waiting for Enter; nil at the end of input or on Ctrl-C.
    private func readKey() -> UInt8? {
        var before = termios()
        guard tcgetattr(0, &before) == 0 else { return nil }
        var raw = before
        raw.c_lflag &= ~tcflag_t(ICANON | ECHO)
        tcsetattr(0, TCSANOW, &raw)
        defer { tcsetattr(0, TCSANOW, &before) }
        while true {
            switch Interrupts.nextEvent() {
            case .key(let byte):
                // The other bytes of an arrow or of an ä are no keys of their own.
                guard byte == 27 || byte >= 0x80, Interrupts.hasKeyWaiting else { return byte }
                while Interrupts.hasKeyWaiting, case .key = Interrupts.nextEvent() {}
                return UInt8(ascii: " ")
            case .resized: continue
            // The press stays noted, so that it also stops what was entered behind the statement.
            case .pressed, .end: return nil
            }
        }
    }
}
