// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Glibc

extension ParsableCommand {
    /// The validated command that the arguments select: this one, or one below it.
    ///
    /// - Throws: `Termination`, for a mistake and for a request such as `--help`.
    package static func parseAsRoot(_ arguments: [String]) throws -> any ParsableCommand {
        var parser = Parser(root: self, arguments: arguments)
        return try parser.parse()
    }

    /// `parseAsRoot` for a command without subcommands.
    package static func parse(_ arguments: [String]) throws -> Self {
        guard let command = try parseAsRoot(arguments) as? Self else {
            throw ValidationError("The arguments select a subcommand of \(commandName).")
        }
        return command
    }

    /// Parses the arguments and runs their command. Any error, also one in making the arguments, is printed and ends the process.
    @MainActor
    package static func main(_ arguments: @autoclosure () throws -> [String]) async {
        let root = CommandPath(command: self)
        do {
            let words = try arguments()
            var parser = Parser(root: self, arguments: words)
            do {
                let command = try parser.parse()
                for warning in parser.warnings { _ = StandardOutput.write(Array("Warning: \(warning)\n".utf8), to: STDERR_FILENO) }
                try await run(command)
            } catch is HelpRequest {
                // A bare name asks for help. With options, as in `admin --host db1`, something was meant to run.
                guard words.count == parser.path.parents.count else {
                    throw Termination(after: Mistake(message: "Missing expected subcommand"), in: parser.path)
                }
                throw Termination(answer: HelpPage(parser.path).text)
            }
        } catch {
            Termination(after: error, in: root).exit()
        }
    }

    @MainActor
    private static func run(_ command: sending any ParsableCommand) async throws {
        guard var asynchronous = command as? any AsyncParsableCommand else {
            var command = command
            return try command.run()
        }
        try await asynchronous.run()
    }
}
