// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Model
import ShellLanguage

/// The transaction that the shell's statements about documents belong to, from `session.startTransaction()` on.
struct ShellTransaction {
    enum Action: String, CaseIterable {
        case start = "session.startTransaction()"
        case commit = "session.commitTransaction()"
        case abort = "session.abortTransaction()"

        init(_ statement: String) throws(ShellError) {
            let text: String = statement.filter { !$0.isWhitespace }
            let found: Action? = Self.allCases.first {
                text.hasPrefix($0.rawValue) && ["", "//", "/*"].contains(text.dropFirst($0.rawValue.count).prefix(2))
            }
            guard let found else {
                throw .usage("expected \(Self.allCases.map(\.rawValue).joined(separator: " or ")), without arguments")
            }
            self = found
        }
    }

    /// Set once a statement has failed, even one that the server has not seen. It cannot be committed then.
    var hasFailed: Bool = false
    /// Whether the server has been sent a command of it.
    private(set) var isStarted: Bool = false
    /// Its `readConcern` and `writeConcern`, if a script has set them.
    var options: Document = Document()
    private let fields: Document

    /// Each transaction has a session of its own.
    init(random: any RandomSource) {
        fields = ["lsid": Self.newSession(random: random), "txnNumber": .int64(1), "autocommit": false]
    }

    static func newSession(random: any RandomSource) -> Value {
        ["id": .binary(subtype: 4, UUID(random: random.next(), random.next()).bytes)]
    }

    /// The same command as a part of the transaction.
    mutating func adopt(_ command: Document) -> Document {
        defer { isStarted = true }
        var command: Document = command
        if !isStarted, let concern = options["readConcern"] { command = command.merging(["readConcern": concern]) }
        if command.first?.name == "commitTransaction", let concern = options["writeConcern"] {
            command = command.merging(["writeConcern": concern])
        }
        return command.merging(isStarted ? fields : fields.merging(["startTransaction": true]))
    }
}
