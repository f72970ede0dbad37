// SPDX-License-Identifier: Apache-2.0

package import BSON
package import Environment
internal import TextFormat

/// Turns the steps behind `db` into an operation: the database, the collection, a method, and the methods of its cursor.
package enum MethodChain {
    /// One link of the chain behind `db`.
    package struct Step {
        let name: String
        /// Nil unless it is a call.
        var arguments: [Value]?

        package init(name: String, arguments: [Value]? = nil) { (self.name, self.arguments) = (name, arguments) }
    }

    /// Cursor methods that set the field of the same name in a `find` command.
    private static let findOptions = ["limit", "max", "min", "projection", "skip", "sort"]
    /// The same, for `aggregate` too.
    private static let sharedOptions = ["allowDiskUse", "collation", "comment", "hint", "maxTimeMS"]
    static let cursorMethods =
        (findOptions + sharedOptions + ["batchSize", "count", "explain", "forEach", "itcount", "next", "pretty", "size", "toArray"]
        + ["readConcern", "readPref"]).sorted()

    /// The commands that a statement would run in the default database.
    package static func commands(of statement: String, clock: any Clock, random: any RandomSource) throws(ShellError) -> [Document]
    {
        try operation(
            statement,
            database: OperationRunner.defaultDatabase,
            constructors: Constructors(clock: clock, random: random)
        ).commands
    }

    static func operation(_ statement: String, database: String, constructors: Constructors) throws(ShellError) -> Operation {
        try operation(
            try DocumentParser.parse(statement, constructors: constructors),
            database: database,
            constructors: constructors
        )
    }

    static func operation(_ steps: [Step], database: String, constructors: Constructors) throws(ShellError) -> Operation {
        var (database, path, rest) = (database, [String](), steps[...])
        var explain: Arguments?
        while let step = rest.popFirst() {
            guard let values = step.arguments else {
                path.append(step.name)
                continue
            }
            let arguments = Arguments(method: step.name, values: values)
            switch (step.name, path.isEmpty) {
            case ("getSiblingDB", true): database = try arguments.string(0)
            case ("getCollection", true): path = [try arguments.string(0)]
            case ("explain", false): explain = arguments
            case ("help", let isDatabase):
                return Operation(result: .help(isDatabase ? DocumentHelp.database : DocumentHelp.collection))
            case ("getMongo", _), ("getDB", _), ("getFullName", _), ("toString", _), ("initializeOrderedBulkOp", false),
                ("initializeUnorderedBulkOp", false), ("watch", _):
                throw .usage("\(step.name) is for scripts, and no JavaScript runs here").orScript
            case (let name, let isDatabase):
                let methods = isDatabase ? DatabaseMethods.all : CollectionMethods.all
                guard let method = methods.first(where: { $0.name == name }) else {
                    let hint = Spelling.nearest(to: name, among: methods.map(\.name)).map { "\nDid you mean \($0)?" } ?? ""
                    throw .usage("unknown method \(name); \(isDatabase ? "db" : "db.NAME").help() lists the methods" + hint)
                }
                try arguments.limit(to: method.argumentsMax)
                let collection = path.joined(separator: ".")
                var operation = try method.build(
                    Call(database: database, collection: collection, arguments: arguments, constructors: constructors)
                )
                operation.markIfUnacknowledged()
                for step in rest { operation = try apply(step, to: operation) }
                guard let explain else { return operation }
                return try operation.explained(explain[0])
            }
        }
        let methods = path.count > 1 ? CollectionMethods.all : DatabaseMethods.all
        if let name = path.last, name == "help" || methods.contains(where: { $0.name == name }) {
            throw .usage("\(name) is a method; call it as \(name)(…)")
        }
        guard explain == nil else { throw .usage("explain needs a method behind it, as in db.NAME.explain().find()") }
        return Operation(constant: .string(([database] + path).joined(separator: ".")))
    }

    private static func apply(_ step: DocumentParser.Step, to operation: Operation) throws(ShellError) -> Operation {
        var operation = operation
        let arguments = Arguments(method: step.name, values: step.arguments ?? [])
        do { try arguments.limit(to: step.name == "readPref" ? 3 : 1) } catch { throw error.orScript }
        switch (operation.result, step.name, step.arguments != nil) {
        case (_, "pretty", true): break
        case (.all, "length", false), (.cursor, "itcount", true): operation.result = .length
        case (.cursor, "toArray", true), (.cursor, "forEach", true), (.all, "forEach", true): operation.result = .all
        case (.cursor, "explain", true): return try operation.explained(arguments[0])
        case (.cursor, "help", true): return Operation(result: .help(DocumentHelp.cursor))
        case (.cursor, _, true): try modify(&operation, by: arguments)
        case (.cursor, _, false): throw .usage("\(step.name) needs parentheses; a cursor has only methods")
        case (.replies(let value), let name, false): operation.result = .replies { member(name, of: value($0)) }
        case (.collected(let value), let name, false): operation.result = .collected { member(name, of: value($0)) }
        default: throw .usage("\(step.name) cannot follow here: the result before it is not a cursor").orScript
        }
        return operation
    }

    /// A field of a result, as in `db.stats().objects`, or the length of an array.
    private static func member(_ name: String, of value: Value) -> Value {
        if name == "length", let array = value.asArray { return .integer(array.count) }
        if name == "length", let text = value.asString { return .integer(text.utf16.count) }
        if name == "str", case .objectID(let id) = value { return .string("\(id)") }
        if case .timestamp(let seconds, let increment) = value, let part = ["t": seconds, "i": increment][name] {
            return .scriptNumber(Int64(part))
        }
        return value.asDocument?[name] ?? .undefined
    }

    private static func modify(_ operation: inout Operation, by arguments: Arguments) throws(ShellError) {
        let command = operation.commands[0]
        let isFind = command.first?.name == "find"
        var change = Document()
        switch (arguments.method, isFind) {
        case ("count", true), ("size", true):
            let count: Document = ["count": command["find"] ?? .null, "query": command["filter"] ?? [:]]
            let kept: [String] = ["$readPreference", "collation", "comment", "hint", "limit", "maxTimeMS", "readConcern", "skip"]
            operation.commands = [count.merging(command.keeping(kept))]
            operation.result = .count
            return
        case ("count", false), ("size", false): operation.result = .length
        case ("next", true): (change, operation.result) = (["limit": 1], .first)
        case ("batchSize", _):
            let size: Document = ["batchSize": .int32(try arguments.integer(0))]
            change = isFind ? size : ["cursor": .document(size)]
        case ("limit", true):
            // A negative limit is the old way to ask for one batch.
            let limit = Int(try arguments.integer(0, as: Int32.self))
            change = limit < 0 ? ["limit": .integer(-limit), "singleBatch": true] : ["limit": .integer(limit)]
        case ("limit", false), ("skip", false), ("sort", false), ("next", false):
            let stage: Value = arguments.method == "next" ? ["$limit": 1] : ["$" + arguments.method: arguments[0] ?? .null]
            change = ["pipeline": .array((command["pipeline"]?.asArray ?? []) + [stage])]
            if arguments.method == "next" { operation.result = .first }
        case ("readConcern", _): change = ["readConcern": ["level": .string(try arguments.string(0))]]
        case ("readPref", _):
            _ = try arguments.string(0)
            change = ["$readPreference": .document(Document(Array(zip(["mode", "tags", "hedge"], arguments.values))))]
        case ("allowDiskUse", _), ("noCursorTimeout", true): change = [arguments.method: arguments[0] ?? true]
        case (let name, _) where sharedOptions.contains(name) || (isFind && findOptions.contains(name)):
            guard let value = arguments[0] else { throw arguments.mismatch(0, expected: "a value") }
            change = [name: value]
        case ("close", _), ("hasNext", _), ("isClosed", _), ("isExhausted", _), ("objsLeftInBatch", _), ("tryNext", _):
            throw .usage("\(arguments.method) is for scripts, and no JavaScript runs here").orScript
        default: throw .usage("this cursor has no method \(arguments.method); db.NAME.find().help() lists the methods")
        }
        operation.commands = [command.merging(change)]
    }
}
