// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// The methods of a collection that write documents.
enum WriteMethods {
    private enum Change {
        case operators, replacement, either
    }

    private static let batchCountMax: Int = 100_000

    static let all: [Method] = [
        Method("insertOne", "document, options?") { (call) throws(ShellError) in
            let (command, ids) = try insert(call, [try call.arguments.document(0)])
            return call.operation(command, .reply { _ in ["acknowledged": true, "insertedId": ids[0]] })
        },
        Method("insertMany", "[document, …], options?") { (call) throws(ShellError) in
            try insertMany(call, try call.arguments.documents(0))
        },
        Method("updateOne", "filter, update, options?") { (call) throws(ShellError) in try update(call, .operators) },
        Method("updateMany", "filter, update, options?") { (call) throws(ShellError) in try update(call, .operators, multi: true) },
        Method("replaceOne", "filter, document, options?") { (call) throws(ShellError) in try update(call, .replacement) },
        Method("deleteOne", "filter, options?") { (call) throws(ShellError) in try delete(call, limit: 1) },
        Method("deleteMany", "filter, options?") { (call) throws(ShellError) in try delete(call, limit: 0) },
        Method("findOneAndUpdate", "filter, update, options?") { (call) throws(ShellError) in
            try modify(call, ["update": try change(call, .operators)], optionsAt: 2)
        },
        Method("findOneAndReplace", "filter, document, options?") { (call) throws(ShellError) in
            try modify(call, ["update": try change(call, .replacement)], optionsAt: 2)
        },
        Method("findOneAndDelete", "filter, options?") { (call) throws(ShellError) in
            try modify(call, ["remove": true], optionsAt: 1)
        },
        Method("findAndModify", "options") { (call) throws(ShellError) in
            call.operation(call.command("findAndModify", try call.arguments.document(0)), .reply { $0["value"] ?? .null })
        },
        Method("bulkWrite", "[operation, …], options?", build: bulkWrite),
        // Deprecated in mongosh, and still in many tutorials.
        Method("insert", "documents, options?") { (call) throws(ShellError) in
            try insertMany(
                call,
                call.arguments[0]?.asArray == nil ? [try call.arguments.document(0)] : try call.arguments.documents(0)
            )
        },
        Method("update", "filter, update, optionsOrUpsert?, multi?") { (call) throws(ShellError) in
            let given: Arguments = call.arguments
            if given.values.count < 4, given[2] == nil || given[2]?.type == .document { return try update(call, .either) }
            let options: Value = ["upsert": .bool(try given.flag(2)), "multi": .bool(try given.flag(3))]
            return try update(call.with(Arguments(method: "update", values: given.values.prefix(2) + [options])), .either)
        },
        Method("remove", "filter, justOne?") { (call) throws(ShellError) in
            let options: Document =
                if let given = call.arguments[1]?.asDocument { given } else { ["justOne": .bool(try call.arguments.flag(1))] }
            let values: [Value] = [.document(try call.arguments.document(0)), .document(options.removing(["justOne"]))]
            return try delete(
                call.with(Arguments(method: "remove", values: values)),
                limit: options["justOne"]?.isTruthy == true ? 1 : 0
            )
        },
    ]

    /// The shell makes missing ids itself, as drivers do, since the server's reply doesn't list them.
    private static func insert(_ call: Call, _ documents: [Document]) throws(ShellError) -> (Document, ids: [Value]) {
        let ids = documents.map { $0["_id"] ?? .objectID(call.constructors.newObjectID()) }
        let complete = zip(ids, documents).map { Value.document((["_id": $0] as Document).merging($1)) }
        let command = call.command("insert", ["documents": .array(complete)])
        let options = try call.arguments.optionalDocument(1)
        try refuse(options, replacing: command, in: call)
        return (command.merging(options), ids)
    }

    private static func insertMany(_ call: Call, _ documents: [Document]) throws(ShellError) -> Operation {
        // As drivers do, it splits what one command cannot hold. Each document has room for an id and its place in the array.
        var (batches, size): ([[Document]], Int) = ([[]], 0)
        for document in documents {
            if size > 0, size + document.size > Document.sizeMax || batches.last?.count == batchCountMax {
                batches.append([])
                size = 0
            }
            batches[batches.count - 1].append(document)
            size += document.size + 24
        }
        let inserts: [(Document, ids: [Value])] = try batches.map { (batch) throws(ShellError) in try insert(call, batch) }
        let numbered = Document(inserts.flatMap(\.ids).enumerated().map { (String($0), $1) })
        let result: Operation.Result = .reply { _ in ["acknowledged": true, "insertedIds": .document(numbered)] }
        return Operation(database: call.database, commands: inserts.map(\.0), result: result)
    }

    /// The second argument.
    ///
    /// The server tells an update from a replacement by its form alone, so a mix-up would lose fields.
    private static func change(_ call: Call, _ kind: Change) throws(ShellError) -> Value {
        if let pipeline = call.arguments[1], pipeline.type == .array, kind != .replacement { return pipeline }
        let document = try call.arguments.document(1)
        switch (kind, document.first?.name.utf8.first == UInt8(ascii: "$")) {
        case (.operators, false): throw call.arguments.mismatch(1, expected: "update operators such as { $set: { … } }")
        case (.replacement, true): throw call.arguments.mismatch(1, expected: "a document without update operators")
        default: return .document(document)
        }
    }

    /// An option such as `multi` or `query` would make a method change other documents than its arguments name.
    private static func refuse(_ options: Document, replacing fields: Document, in call: Call) throws(ShellError) {
        guard let fixed = fields.first(where: { options[$0.name] ?? $0.value != $0.value }) else { return }
        throw .usage("\(call.arguments.method) does not take the option \(fixed.name)")
    }

    /// A command of one statement.
    ///
    /// Each option goes where the protocol has it: into the statement or into the command.
    private static func command(
        _ call: Call,
        _ name: String,
        _ statement: Document,
        options: Document
    ) throws(ShellError) -> Document {
        if call.arguments.method != "update" { try refuse(options, replacing: statement, in: call) }
        let shared = ["bypassDocumentValidation", "comment", "let", "maxTimeMS", "ordered", "writeConcern"]
        return call.command(name, [name + "s": [.document(statement.merging(options.removing(shared)))]])
            .merging(options.keeping(shared))
    }

    private static func update(_ call: Call, _ kind: Change, multi: Bool = false) throws(ShellError) -> Operation {
        let statement: Document = [
            "q": .document(try call.arguments.document(0)), "u": try change(call, kind), "multi": .bool(multi),
        ]
        return call.operation(
            try command(call, "update", statement, options: try call.arguments.optionalDocument(2)),
            .reply { reply in
                let id = upsertedID(reply)
                return [
                    "acknowledged": true, "insertedId": id ?? .null, "matchedCount": id == nil ? reply["n"] ?? 0 : 0,
                    "modifiedCount": reply["nModified"] ?? 0, "upsertedCount": id == nil ? 0 : 1,
                ]
            }
        )
    }

    private static func upsertedID(_ reply: Document) -> Value? { reply["upserted"]?.asArray?.first?.asDocument?["_id"] }

    private static func delete(_ call: Call, limit: Int) throws(ShellError) -> Operation {
        let statement: Document = ["q": .document(try call.arguments.document(0)), "limit": .integer(limit)]
        return call.operation(
            try command(call, "delete", statement, options: try call.arguments.optionalDocument(1)),
            .reply { ["acknowledged": true, "deletedCount": $0["n"] ?? 0] }
        )
    }

    private static func modify(_ call: Call, _ action: Document, optionsAt index: Int) throws(ShellError) -> Operation {
        var command = call.command("findAndModify", ["query": .document(try call.arguments.document(0))]).merging(action)
        let options = try call.arguments.optionalDocument(index)
        try refuse(options, replacing: command, in: call)
        for option in options {
            switch (option.name, option.value) {
            case ("projection", let fields): command = command.merging(["fields": fields])
            case ("returnNewDocument", let isNew): command = command.merging(["new": isNew])
            case ("returnDocument", let moment):
                guard moment == "before" || moment == "after" else { throw .usage("returnDocument: expected 'before' or 'after'") }
                command = command.merging(["new": .bool(moment == "after")])
            case (let name, let value): command = command.merging([name: value])
            }
        }
        return call.operation(command, .reply { $0["value"] ?? .null })
    }

    /// Runs each operation as the method of its name, and adds the counts up.
    private static func bulkWrite(_ call: Call) throws(ShellError) -> Operation {
        let parameters = [
            "insertOne": ["document"], "updateOne": ["filter", "update"], "updateMany": ["filter", "update"],
            "replaceOne": ["filter", "replacement"], "deleteOne": ["filter"], "deleteMany": ["filter"],
        ]
        let options = try call.arguments.optionalDocument(1)
        var commands: [Document] = []
        for entry in try call.arguments.documents(0) {
            guard Array(entry).count == 1, let field = entry.first, let names = parameters[field.name],
                let body = field.value.asDocument, let method = all.first(where: { $0.name == field.name })
            else { throw .usage("bulkWrite: each operation is one of \(parameters.keys.sorted().joined(separator: ", "))") }
            let shared = field.name == "insertOne" ? options.removing(["let"]) : options
            let values = names.map { body[$0] ?? .null } + [.document(body.removing(names).merging(shared))]
            commands += try method.build(call.with(Arguments(method: field.name, values: values))).commands
        }
        let total = { [commands] (replies: [Document]) -> Value in
            let pairs = zip(commands, replies)
            func sum(_ command: String, _ count: (Document) -> Int64?) -> Value {
                .scriptNumber(pairs.reduce(Int64(0)) { $0 &+ ($1.0.first?.name == command ? count($1.1) ?? 0 : 0) })
            }
            return [
                "acknowledged": true, "insertedCount": sum("insert") { $0["n"]?.asExactInt64 },
                "matchedCount": sum("update") { upsertedID($0) == nil ? $0["n"]?.asExactInt64 : 0 },
                "modifiedCount": sum("update") { $0["nModified"]?.asExactInt64 },
                "deletedCount": sum("delete") { $0["n"]?.asExactInt64 },
                "upsertedCount": sum("update") { upsertedID($0) == nil ? 0 : 1 },
            ]
        }
        return Operation(database: call.database, commands: commands, result: .replies(total))
    }
}
