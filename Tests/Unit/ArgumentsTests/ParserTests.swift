// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Arguments

@Suite struct ParserTests {
    private func parse<Command>(_ line: String, as _: Command.Type) throws -> Command {
        try #require(try Sample.parseAsRoot(line.words) as? Command)
    }

    private func shell(_ line: String) throws -> Sample.Shell { try parse("shell " + line, as: Sample.Shell.self) }
    private func repair(_ line: String) throws -> Sample.Repair { try parse("admin " + line, as: Sample.Repair.self) }

    /// The first line of the error.
    private func refusal(_ line: String) -> Substring? {
        let end = #expect(throws: Termination.self) { try Sample.parseAsRoot(line.words) }
        #expect(end?.code == ExitCode(2))
        return end?.text.prefix { $0 != "\n" }
    }

    @Test(arguments: ["--keyspace a=b", "--keyspace=a=b", "-k a=b", "-k=a=b", "-qk a=b", "-kq a=b", "-k first -k a=b"])
    func anOptionHasSeveralForms(line: String) throws {
        #expect(try shell(line).keyspace == "a=b")
    }

    @Test func theLastFormOfAFlagWins() throws {
        #expect(try shell("").color == nil)
        #expect(try shell("-C --no-color").color == false)
        #expect(try shell("--no-color --color").color == true)
        #expect(try repair("repair k").wait)
        #expect(try !repair("repair k --no-wait").wait)
    }

    @Test(arguments: ["--port 3 --user ada repair k", "repair --port=3 k --user ada", "--port 1 mend k --username ada --port 3"])
    func aParentsOptionsStandOnEitherSide(line: String) throws {
        let command = try repair(line)
        #expect(command.connection.port == 3 && command.parent.connection.port == 3)
        #expect(command.parent.login.user == "ada" && command.keyspace == "k")
    }

    @Test func allWordsAfterTwoDashesAreValues() throws {
        #expect(try repair("repair k - -- --json -h --").tables == ["-", "--json", "-h", "--"])
    }

    @Test func onlySomeOptionsTakeAValueWithADash() throws {
        #expect(try repair("repair k -st -5").start == -5)
        #expect(try shell("-e -h --eval --a=b").execute == ["-h", "--a=b"])
        #expect(refusal("shell -k -5") == "Error: Missing value for '-k <keyspace>'")
    }

    @Test func aNameWithOneDashIsNotReadAsLetters() throws {
        let command = try repair("repair k -pr -hosts a")
        #expect(command.primary && command.inHosts == ["a"])
    }

    @Test func anAbbreviationIsOnlySuggested() {
        #expect(refusal("shell --forma csv") == "Error: Unknown option '--forma'. Did you mean '--format'?")
    }

    @Test(arguments: [
        "shell --embedded db --typo csv", "shell a --typo b", "copy-files --typo", "admin --port 0 repair k --typo=secret",
    ])
    func aMistypedOptionIsNamedFirst(line: String) {
        #expect(refusal(line)?.hasPrefix("Error: Unknown option '--typo'") == true)
    }

    @Test(arguments: [
        "shell -h db1", "shell -h=db1", "shell -qh db1", "shell -hdb1", "shell -kshow a", "shell -header a b",
        "admin repair k -h db1 --port 1",
        "admin repair -h --json k", "-h db1 shell", "admin repair k --version 3", "admin repair k --version=3",
    ])
    func aLineThatIsMeantToRunGetsNoHelp(line: String) {
        #expect(refusal(line)?.hasPrefix("Error: ") == true)
    }

    @Test(arguments: [
        "-h", "-h admin", "shell -help", "shell -qh", "shell db1 -h", "shell --help db1", "admin repair k -h --port 1",
        "admin repair k -h db1 --help", "--version admin",
    ])
    func aRequestForHelpSucceeds(line: String) {
        let end = #expect(throws: Termination.self) { try Sample.parseAsRoot(line.words) }
        #expect(end?.code == .success)
    }

    @Test func anEmptyValueThatTakesTheNextWordGetsAWarning() throws {
        for line in ["copy-files --tag= a b c", "shell --keyspace= db1", "admin repair --user= k t"] {
            var parser = Parser(root: Sample.self, arguments: line.words)
            _ = try parser.parse()
            #expect(parser.warnings.count == 1)
        }
        #expect(try repair("repair --port= 3 k").connection.port == 3)
        #expect(try shell("--quiet= db1").host == "db1")
    }

    @Test func parentsAndGroupsAreValidated() {
        #expect(refusal("admin jobs --password x") == "Error: A password is visible.")
        #expect(refusal("admin jobs --port 0") == "Error: The port is 0.")
    }

    @Test func validationMayChangeTheCommand() throws {
        #expect(try shell("-u ada").login.user == "ada")
    }

    @Test func copiesShareNoState() throws {
        let original = try repair("repair k a --port 3")
        var copy = original
        (copy.connection.port, copy.connection.json) = (4, true)
        copy.tables.append("b")
        #expect(copy.connection.port == 4 && copy.tables == ["a", "b"] && copy.parent.connection.port == 3)
        #expect(original.connection.port == 3 && !original.connection.json && original.tables == ["a"])
        #expect(try repair("repair k").connection.port == nil)
    }

    @Test func onlyTheCommandsOnThePathAreInspected() throws {
        struct Other: ParsableCommand {
            static let configuration: CommandConfiguration = CommandConfiguration()
            init() { Issue.record("a command off the path was created") }
        }
        struct Root: ParsableCommand {
            static let configuration: CommandConfiguration = CommandConfiguration(subcommands: [Other.self, Sample.Shell.self])
        }
        #expect(try Root.parseAsRoot(["shell"]) is Sample.Shell)
    }
}

extension StringProtocol {
    var words: [String] { split(separator: " ").map { String($0) } }
}
