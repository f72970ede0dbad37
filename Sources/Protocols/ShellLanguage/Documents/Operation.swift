// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// The commands that a statement stands for, and how their replies are shown.
struct Operation {
    enum Result {
        /// The reply's cursor, a page at a time.
        case cursor
        /// The reply's cursor, without a pause.
        case all
        /// A value made of all documents of the reply's cursor.
        case collected(([Document]) -> Value)
        /// How many documents the reply's cursor has.
        case length
        /// A value made of the replies, one for each command.
        case replies(([Document]) -> Value)
        case help(String)
        /// No command: the shell logs in, and asks for the password if there is none.
        case login(role: String, password: String?)

        static func reply(_ value: @escaping (Document) -> Value) -> Result { .replies { value($0[0]) } }
        static var count: Result { reply { $0["n"]?.asExactInt64.map(Value.scriptNumber) ?? 0 } }
        static var first: Result { collected { $0.first.map(Value.document) ?? .null } }
    }

    var database = ""
    var commands: [Document] = []
    var result = Result.reply(Value.document)

    /// With `w: 0` alone, the reply to a failed write looks like a success, so the result must not claim one.
    mutating func markIfUnacknowledged() {
        guard let command = commands.first, ["insert", "update", "delete"].contains(command.first?.name ?? ""),
            let concern = command["writeConcern"]?.asDocument, concern["w"]?.asClampedInt64 == 0,
            concern["j"]?.isTruthy != true, concern["fsync"]?.isTruthy != true, case .replies(let value) = result
        else { return }
        result = .replies {
            let shown: Value = value($0)
            guard let fields = shown.asDocument, fields["acknowledged"] != nil else { return shown }
            return .document(fields.merging(["acknowledged": false]))
        }
    }

    func explained(_ verbosity: Value?) throws(ShellError) -> Operation {
        guard commands.count == 1 else { throw .usage("explain needs a method that runs one command") }
        let level: Value =
            verbosity == true ? "allPlansExecution" : verbosity == false ? "queryPlanner" : verbosity ?? "queryPlanner"
        return Operation(database: database, commands: [["explain": .document(commands[0]), "verbosity": level]])
    }
}

extension Operation {
    init(constant: Value) { self.init(result: .replies { _ in constant }) }
}

/// A method call with what it is called on.
struct Call {
    let database: String
    /// Empty for a method of the database.
    let collection: String
    let arguments: Arguments
    let constructors: Constructors

    func with(_ arguments: Arguments) -> Call {
        Call(database: database, collection: collection, arguments: arguments, constructors: constructors)
    }

    /// A command on the collection.
    func command(_ name: String, _ fields: Document = Document()) -> Document {
        ([name: .string(collection)] as Document).merging(fields)
    }

    func operation(_ command: Document, _ result: Operation.Result = .reply(Value.document)) -> Operation {
        Operation(database: database, commands: [command], result: result)
    }

    /// The argument of `stats`: a number, or options.
    var scale: Document { arguments[0].map { $0.asDocument ?? ["scale": $0] } ?? Document() }
}

/// An entry in a table of methods.
///
/// Help and completion are made from the same tables.
struct Method: Sendable {
    let name: String
    let signature: String
    let argumentsMax: Int
    let build: @Sendable (Call) throws(ShellError) -> Operation

    init(
        _ name: String,
        _ parameters: String = "",
        isVariadic: Bool = false,
        build: @escaping @Sendable (Call) throws(ShellError) -> Operation
    ) {
        self.name = name
        self.build = build
        signature = "\(name)(\(parameters))"
        argumentsMax = isVariadic ? .max : parameters.split(separator: ",").count { !$0.contains("…") }
    }
}
