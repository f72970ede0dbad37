// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import BSON
internal import Model

// MongoDB's actions: which ones a command needs, and their form in a role's `privileges`.

extension CollectionAction {
    /// The actions that together permit this in a command.
    func names(for command: String) -> Set<String> {
        switch (self, command) {
        case (_, "convertToCapped"), (_, "splitVector"), (.administer, "collMod"), (.administer, "validate"): [command]
        case (_, "enableSharding"), (_, "shardCollection"): ["enableSharding"]
        case (.read, _): ["find"]
        case (.drop, "renameCollection"): ["find", "dropCollection"]
        case (_, "renameCollection"): ["insert", "createIndex"]
        case (_, "createIndexes"): ["createIndex"]
        case (_, "dropIndexes"): ["dropIndex"]
        case (_, "profile"): ["dbStats"]
        case (.inspect, _), (.index, _): [command]
        case (.write, "startBulkLoad"), (.write, "bulkLoad"), (.write, "endBulkLoad"): ["insert"]
        case (.write, _): ["insert", "update", "remove"]
        case (.create, _): [command == "create" ? "createCollection" : "insert"]
        case (.drop, _): ["dropCollection"]
        case (.administer, _): ["bypassDocumentValidation"]
        }
    }
}

extension Invocation {
    /// The actions that together permit `action` in this command. Those of a write depend on its statements.
    func names(of action: CollectionAction) -> Set<String> {
        func isSet(_ flag: String, in statement: Document) -> Bool { statement.contains { $0.name == flag && $0.value.isTruthy } }
        func needed(_ kind: String?, _ statement: Document) -> [String] {
            if kind == "insert" { return ["insert"] }
            return kind == "delete" ? ["remove"] : isSet("upsert", in: statement) ? ["update", "insert"] : ["update"]
        }
        let found: [String]? =
            switch (action, arguments.owner) {
            case (.write, "insert"), (.write, "delete"): needed(arguments.owner, arguments.body)
            case (.write, "findAndModify"):
                needed(arguments.value("remove")?.isTruthy == true ? "delete" : "update", arguments.body)
            case (.write, "update"): (try? documents("updates"))?.flatMap { needed("update", $0) }
            case (.write, "bulkWrite"): (try? documents("ops"))?.flatMap { needed($0.first?.name, $0) }
            default: nil
            }
        guard let found, !found.isEmpty else { return action.names(for: arguments.owner) }
        return Set(found)
    }
}

extension ActionGrant {
    private static let supported: Set<String> = monitoring.union(managing).union([
        "bypassDocumentValidation", "changeStream", "collMod", "collStats", "convertToCapped", "createCollection", "createIndex",
        "createSearchIndexes", "dbStats", "dropCollection", "dropDatabase", "dropIndex", "dropSearchIndex", "enableSharding",
        "find",
        "indexStats", "insert", "killCursors", "listCollections", "listIndexes", "listSearchIndexes", "remove", "splitVector",
        "update", "updateSearchIndex", "validate",
    ])

    /// The action on the cluster that permits a command about the node.
    static func clusterAction(for command: String) -> String {
        switch command {
        case "currentOp", "aggregate", "getMore": "inprog"
        case "killOp": "killop"
        case "killAllSessions", "killAllSessionsByPattern": "killAnySession"
        default: command
        }
    }

    /// Parses `{resource, actions}`, and describes in `unsupported` what it leaves out.
    static func parse(_ privilege: Document, unsupported: inout [String]) throws(DocumentError) -> [ActionGrant] {
        let fields: Arguments = Arguments(privilege, of: "privileges")
        try fields.allow(only: ["resource", "actions"])
        let resource: Document = try fields.require("resource", fields.document("resource"))
        var actions: Set<String> = []
        for value in try fields.require("actions", fields.array("actions")) {
            if value == "anyAction" {
                actions = supported
            } else if let name = value.asString, supported.contains(name) {
                actions.insert(name)
            } else {
                unsupported.append("the action \(ExtendedJSON.excerpt(value))")
            }
        }
        var scopes: [Scope] = []
        if resource == ["cluster": true] {
            scopes = [.cluster]
        } else if resource == ["anyResource": true] {
            scopes = [.cluster, .collections(database: "", name: "")]
        } else if let database = resource["db"]?.asString, let name = resource["collection"]?.asString, Array(resource).count == 2 {
            scopes = [.collections(database: database, name: name)]
        } else {
            unsupported.append("the resource \(ExtendedJSON.excerpt(.document(resource)))")
        }
        return actions.isEmpty ? [] : scopes.map { ActionGrant(actions, on: $0) }
    }

    var value: Value {
        var resource: Value = ["cluster": true]
        if case .collections(let database, let name) = scope { resource = ["db": .string(database), "collection": .string(name)] }
        return ["resource": resource, "actions": .array(actions.sorted().map(Value.string))]
    }
}
