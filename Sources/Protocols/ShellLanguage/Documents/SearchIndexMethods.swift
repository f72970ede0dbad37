// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// The methods of a collection that manage its search indexes, of words or of vectors.
enum SearchIndexMethods {
    static let all: [Method] = [
        Method("createSearchIndex", "name?, type?, definition", build: create),
        Method("getSearchIndexes", "name?") { (call) throws(ShellError) in
            let filter: Document = call.arguments[0] == nil ? [:] : ["name": .string(try call.arguments.string(0))]
            let pipeline: Value = [["$listSearchIndexes": .document(filter)]]
            return call.operation(call.command("aggregate", ["pipeline": pipeline, "cursor": [:]]), .all)
        },
        Method("updateSearchIndex", "name, definition") { (call) throws(ShellError) in
            let (name, definition) = (try call.arguments.string(0), try call.arguments.document(1))
            return call.operation(call.command("updateSearchIndex", ["name": .string(name), "definition": .document(definition)]))
        },
        Method("dropSearchIndex", "name") { (call) throws(ShellError) in
            call.operation(call.command("dropSearchIndex", ["name": .string(try call.arguments.string(0))]))
        },
    ]

    /// A single argument is the definition, or a description that holds it beside the name and the type.
    private static func create(_ call: Call) throws(ShellError) -> Operation {
        let last: Int = max(call.arguments.values.count - 1, 0)
        let given: Document = try call.arguments.document(last)
        var index: Document = last == 0 && given["definition"] != nil ? given : ["definition": .document(given)]
        for (position, name) in zip(0..<last, ["name", "type"]) {
            index = index.merging([name: .string(try call.arguments.string(position))])
        }
        let command: Document = call.command("createSearchIndexes", ["indexes": [.document(index)]])
        return call.operation(command, .reply { $0["indexesCreated"]?.asArray?.first?.asDocument?["name"] ?? .null })
    }
}
