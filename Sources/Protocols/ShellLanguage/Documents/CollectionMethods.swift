// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// The methods of a collection that read documents or manage indexes and the collection.
///
/// `WriteMethods` has the rest.
enum CollectionMethods {
    static let all = reads + WriteMethods.all + management + SearchIndexMethods.all

    private static let reads: [Method] = [
        Method("find", "filter?, projection?, options?") { (call) throws(ShellError) in
            call.operation(try find(call), .cursor)
        },
        Method("findOne", "filter?, projection?, options?") { (call) throws(ShellError) in
            call.operation(try find(call).merging(["limit": 1, "singleBatch": true]), .first)
        },
        Method("countDocuments", "filter?, options?") { (call) throws(ShellError) in
            let (filter, options) = (try call.arguments.optionalDocument(0), try call.arguments.optionalDocument(1))
            let window = ["skip", "limit"].compactMap { name in options[name].map { Value.document(["$" + name: $0]) } }
            let stages: [Value] = [["$match": .document(filter)]] + window + [["$count": "n"]]
            let command = call.command("aggregate", ["pipeline": .array(stages), "cursor": [:]])
            return call.operation(command.merging(options.removing(["skip", "limit"])), .collected { $0.first?["n"] ?? 0 })
        },
        Method("estimatedDocumentCount", "options?") { (call) throws(ShellError) in
            call.operation(call.command("count", try call.arguments.optionalDocument(0)), .count)
        },
        Method("count", "filter?, options?") { (call) throws(ShellError) in
            let command = call.command("count", ["query": .document(try call.arguments.optionalDocument(0))])
            return call.operation(command.merging(try call.arguments.optionalDocument(1)), .count)
        },
        Method("distinct", "field, filter?, options?") { (call) throws(ShellError) in
            let (key, filter) = (try call.arguments.string(0), try call.arguments.optionalDocument(1))
            let command = call.command("distinct", ["key": .string(key), "query": .document(filter)])
            return call.operation(command.merging(try call.arguments.optionalDocument(2)), .reply { $0["values"] ?? [] })
        },
        Method("aggregate", "stages, options?", isVariadic: true) { (call) throws(ShellError) in
            try aggregate(call, on: .string(call.collection))
        },
    ]

    private static func find(_ call: Call) throws(ShellError) -> Document {
        let filter: Document =
            call.arguments[0]?.type == .objectID
            ? ["_id": call.arguments.values[0]] : try call.arguments.optionalDocument(0)
        let projection: Document = call.arguments[1] == nil ? [:] : ["projection": .document(try call.arguments.document(1))]
        return call.command("find", ["filter": .document(filter)]).merging(projection)
            .merging(try call.arguments.optionalDocument(2))
    }

    /// Takes an array of stages and options, or each stage as an argument.
    static func aggregate(_ call: Call, on source: Value) throws(ShellError) -> Operation {
        let array = call.arguments[0]?.asArray
        if array != nil { try call.arguments.limit(to: 2) }
        let options = array == nil ? Document() : try call.arguments.optionalDocument(1)
        let command: Document = [
            "aggregate": source, "pipeline": .array(array ?? call.arguments.values),
            "cursor": .document(options.keeping(["batchSize"])),
        ]
        let operation = call.operation(command.merging(options.removing(["batchSize", "explain"])), .cursor)
        guard let explain = options["explain"], explain.isTruthy else { return operation }
        return try operation.explained(explain)
    }

    private static let management: [Method] = [
        Method("createIndex", "keys, options?, commitQuorum?", build: createIndex),
        Method("ensureIndex", "keys, options?, commitQuorum?", build: createIndex),
        Method("createIndexes", "[keys, …], options?, commitQuorum?") { (call) throws(ShellError) in
            let (command, names) = try createIndexes(call, try call.arguments.documents(0))
            return call.operation(command, .reply { _ in .array(names) })
        },
        Method("getIndexes") { call in call.operation(call.command("listIndexes"), .all) },
        Method("getIndexKeys") { call in
            call.operation(call.command("listIndexes"), .collected { .array($0.compactMap { $0["key"] }) })
        },
        Method("totalIndexSize") { call in
            call.operation(
                call.command("collStats"),
                .reply { $0["totalIndexSize"]?.asExactInt64.map(Value.scriptNumber) ?? .null }
            )
        },
        Method("dropIndex", "nameOrKeys") { (call) throws(ShellError) in
            guard let index = call.arguments[0], index != "*" else {
                throw call.arguments.mismatch(0, expected: "the name or the keys of one index")
            }
            return call.operation(call.command("dropIndexes", ["index": index]))
        },
        Method("dropIndexes", "names?") { call in call.operation(call.command("dropIndexes", ["index": call.arguments[0] ?? "*"]))
        },
        Method("drop", "options?") { (call) throws(ShellError) in
            call.operation(call.command("drop", try call.arguments.optionalDocument(0)), .reply { _ in true })
        },
        Method("renameCollection", "name, dropTarget?") { (call) throws(ShellError) in
            let command: Document = [
                "renameCollection": "\(call.database).\(call.collection)", "to": "\(call.database).\(try call.arguments.string(0))",
                "dropTarget": call.arguments[1] ?? false,
            ]
            return Operation(database: "admin", commands: [command])
        },
        Method("stats", "scale?") { call in call.operation(call.command("collStats", call.scale)) },
        Method("validate", "options?") { (call) throws(ShellError) in
            call.operation(call.command("validate", try call.arguments.optionalDocument(0)))
        },
        Method("exists") { call in call.operation(["listCollections": 1, "filter": ["name": .string(call.collection)]], .first) },
        Method("getName") { call in Operation(constant: .string(call.collection)) },
    ]

    private static func createIndex(_ call: Call) throws(ShellError) -> Operation {
        let (command, names) = try createIndexes(call, [try call.arguments.document(0)])
        return call.operation(command, .reply { _ in names[0] })
    }

    private static func createIndexes(_ call: Call, _ patterns: [Document]) throws(ShellError) -> (Document, names: [Value]) {
        let quorum: Document = call.arguments[2].map { ["commitQuorum": $0] } ?? Document()
        let options: Document = try call.arguments.optionalDocument(1).merging(quorum)
        let shared: [String] = ["comment", "commitQuorum", "maxTimeMS", "writeConcern"]
        let indexes = patterns.map { keys in
            let name = keys.map { "\($0.name)_\($0.value.asString ?? DocumentText.line($0.value))" }.joined(separator: "_")
            return (["key": .document(keys), "name": .string(name)] as Document).merging(options.removing(shared))
        }
        let command: Document = call.command("createIndexes", ["indexes": .array(indexes.map(Value.document))])
        return (command.merging(options.keeping(shared)), indexes.compactMap { $0["name"] })
    }
}

/// The methods of `db`.
enum DatabaseMethods {
    static let all: [Method] = general + UserMethods.all

    private static let general: [Method] = [
        Method("runCommand", "command") { (call) throws(ShellError) in call.operation(try command(call)) },
        Method("adminCommand", "command") { (call) throws(ShellError) in
            Operation(database: "admin", commands: [try command(call)])
        },
        Method("aggregate", "stages, options?") { (call) throws(ShellError) in try CollectionMethods.aggregate(call, on: 1) },
        Method("createCollection", "name, options?") { (call) throws(ShellError) in
            let command: Document = ["create": .string(try call.arguments.string(0))]
            return call.operation(command.merging(try call.arguments.optionalDocument(1)))
        },
        Method("createView", "name, source, stages, options?") { (call) throws(ShellError) in
            guard let stages = call.arguments[2], stages.asArray != nil else {
                throw call.arguments.mismatch(2, expected: "an array")
            }
            let command: Document = [
                "create": .string(try call.arguments.string(0)), "viewOn": .string(try call.arguments.string(1)),
                "pipeline": stages,
            ]
            return call.operation(command.merging(try call.arguments.optionalDocument(3)))
        },
        Method("currentOp", "filter?") { (call) throws(ShellError) in
            let filter =
                call.arguments[0]?.type == .bool ? ["$all": call.arguments.values[0]] : try call.arguments.optionalDocument(0)
            return Operation(database: "admin", commands: [(["currentOp": 1] as Document).merging(filter)])
        },
        Method("killOp", "id") { (call) throws(ShellError) in
            guard let id = call.arguments[0] else { throw call.arguments.mismatch(0, expected: "the opid of an operation") }
            return Operation(database: "admin", commands: [["killOp": 1, "op": id]])
        },
        Method("getCollectionNames") { call in
            call.operation(
                ["listCollections": 1, "nameOnly": true],
                .collected { .array($0.compactMap { $0["name"] }.sorted { $0.compare($1) < 0 }) }
            )
        },
        Method("getCollectionInfos", "filter?, optionsOrNameOnly?") { (call) throws(ShellError) in
            let command: Document = ["listCollections": 1, "filter": .document(try call.arguments.optionalDocument(0))]
            let options: Document =
                if let given = call.arguments[1]?.asDocument { given } else { ["nameOnly": .bool(try call.arguments.flag(1))] }
            return call.operation(command.merging(options), .all)
        },
        Method("dropDatabase") { call in
            call.operation(["dropDatabase": 1], .reply { _ in ["ok": 1, "dropped": .string(call.database)] })
        },
        Method("stats", "scale?") { call in call.operation((["dbStats": 1] as Document).merging(call.scale)) },
        Method("hello") { call in call.operation(["hello": 1]) },
        Method("isMaster") { call in call.operation(["isMaster": 1]) },
        Method("serverStatus") { _ in Operation(database: "admin", commands: [["serverStatus": 1]]) },
        Method("version") { call in call.operation(["buildInfo": 1], .reply { $0["version"] ?? .null }) },
        Method("getName") { call in Operation(constant: .string(call.database)) },
    ]

    private static func command(_ call: Call) throws(ShellError) -> Document {
        if let name = call.arguments[0]?.asString { return [name: 1] }
        guard let command = call.arguments[0]?.asDocument, !command.isEmpty else {
            throw call.arguments.mismatch(0, expected: "a command such as { ping: 1 }")
        }
        return command
    }
}
