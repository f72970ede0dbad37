// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Glibc

/// Refuses the arguments. The program prints the message and the usage, and exits with code 2.
package struct ValidationError: Error, CustomStringConvertible {
    package let description: String

    package init(_ message: String) { description = message }
}

/// Ends the program with this code, and without a message.
package struct ExitCode: Error, Equatable {
    package static let success: ExitCode = ExitCode(0)
    package static let failure: ExitCode = ExitCode(1)
    package static let wrongArguments: ExitCode = ExitCode(2)

    package let rawValue: Int32

    package init(_ code: Int32) { rawValue = code }
}

/// What a program prints last, and its exit code.
package struct Termination: Error, Equatable {
    /// It goes to standard output after a success, and otherwise to standard error.
    package let text: String
    package let code: ExitCode

    /// For a request such as `--help`.
    init(answer: String) { (text, code) = (answer + "\n", .success) }

    init(after error: any Error, in path: CommandPath) {
        switch error {
        case let termination as Termination: self = termination
        case let code as ExitCode: self.init(text: "", code: code)
        case let mistake as Mistake: self.init(mistake, in: path)
        case let refusal as ValidationError: self.init(Mistake(message: refusal.description), in: path)
        default: self.init(text: "Error: \(error)\n", code: .failure)
        }
    }

    private init(text: String, code: ExitCode) { (self.text, self.code) = (text, code) }

    private init(_ mistake: Mistake, in path: CommandPath) {
        let hint = mistake.hint.map { "Help:  \($0)\n" } ?? ""
        let usage = "Usage: \(HelpPage(path).usage)\n"
        let reference = path.command == HelpCommand.self ? "" : "  See '\(path.text) --help' for more information.\n"
        self.init(text: "Error: \(mistake.message)\n" + hint + usage + reference, code: .wrongArguments)
    }

    func exit() -> Never {
        // A failed write has nowhere to be reported, and does not change the outcome.
        _ = StandardOutput.write(Array(text.utf8), to: code == .success ? STDOUT_FILENO : STDERR_FILENO)
        Glibc.exit(code.rawValue)
    }
}
