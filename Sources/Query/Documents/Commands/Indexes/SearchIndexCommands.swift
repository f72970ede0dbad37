// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model
internal import Node

/// Atlas's commands for search indexes.
///
/// They return at once: while it is built, a vector index answers by scanning, and a search for words waits.
enum SearchIndexCommands {
    static let all: [Command] = [
        Command("createSearchIndexes", needs: .collection(.index), fields: ["indexes"], isWrite: true, run: create),
        Command("updateSearchIndex", needs: .collection(.index), fields: ["id", "name", "definition"], isWrite: true, run: update),
        Command("dropSearchIndex", needs: .collection(.index), fields: ["id", "name"], isWrite: true, run: drop),
        Command("listSearchIndexes", needs: .collection(.inspect), fields: ["id", "name", "cursor"], run: list),
    ]

    private static let countMax: Int = 64

    private static func create(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let namespace: Namespace = try invocation.namespace()
        let given: [Document] = try invocation.arguments.require("indexes", invocation.arguments.documents("indexes"))
        guard !given.isEmpty else { throw DocumentError(.badValue, "createSearchIndexes.indexes must not be empty") }
        let wanted: [SearchIndex] = try given.map { (document) throws(DocumentError) in
            let index: Arguments = Arguments(document, of: "createSearchIndexes.indexes")
            try index.allow(only: ["name", "type", "definition"])
            let type: String = try index.string("type") ?? "search"
            guard type == "search" || type == "vectorSearch" else {
                throw DocumentError(
                    31082,
                    "a search index has the type \"search\" or \"vectorSearch\", got \(ExtendedJSON.quoted(type))"
                )
            }
            let name: String = try index.string("name") ?? "default"
            guard !name.isEmpty else { throw DocumentError(.badValue, "the name of a search index must not be empty") }
            let id: String = String(invocation.service.catalog.newID().digits.prefix(24))
            let definition: Document = try index.require("definition", index.document("definition"))
            return try SearchIndex(id: id, name: name, definition: definition, isForWords: type == "search")
        }
        let schema: Schema = try await invocation.changeSchema { (schema) throws(DocumentError) in
            let old: TableSchema = try existing(namespace, in: schema)
            var table: TableSchema = old
            for index in wanted {
                let known: SearchIndex? = try SearchIndex.all(of: table).first { $0.name == index.name }
                guard known == nil || known?.definition == index.definition else {
                    let advice: String = "use updateSearchIndex, or another name"
                    throw DocumentError(
                        68,
                        "\(namespace) has another search index named \(ExtendedJSON.quoted(index.name)); \(advice)"
                    )
                }
                if known == nil { table = try checked(index.added(to: table)) }
            }
            return table === old ? [] : [.putTable(table)]
        }
        let all: [SearchIndex] = try SearchIndex.all(of: existing(namespace, in: schema))
        let created: [SearchIndex] = wanted.compactMap { index in all.first { $0.name == index.name } }
        return ["indexesCreated": .array(created.map { ["id": .string($0.id), "name": .string($0.name)] })]
    }

    private static func update(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let (namespace, arguments): (Namespace, Arguments) = (try invocation.namespace(), invocation.arguments)
        let definition: Document = try arguments.require("definition", arguments.document("definition"))
        try await invocation.changeSchema { (schema) throws(DocumentError) in
            let table: TableSchema = try existing(namespace, in: schema)
            let old: SearchIndex = try named(by: arguments, in: table)
            let new: SearchIndex = try SearchIndex(
                id: old.id,
                name: old.name,
                definition: definition,
                isForWords: old.mappings != nil
            )
            return old.definition == definition ? [] : [.putTable(try checked(new.added(to: old.removed(from: table))))]
        }
        return Document()
    }

    private static func drop(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let (namespace, arguments): (Namespace, Arguments) = (try invocation.namespace(), invocation.arguments)
        try await invocation.changeSchema { (schema) throws(DocumentError) in
            let table: TableSchema = try existing(namespace, in: schema)
            return [.putTable(try named(by: arguments, in: table).removed(from: table))]
        }
        return Document()
    }

    private static func list(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let namespace: Namespace = try invocation.namespace()
        var documents: [Document] = []
        if case .collection(let collection)? = try invocation.service.catalog.source(namespace) {
            for index in try selected(by: invocation.arguments, in: collection.table) {
                let isBuilt: Bool = index.parts(in: collection.table).allSatisfy {
                    invocation.operation.proxy.isBuilt($0, of: collection.table)
                }
                documents.append([
                    "id": .string(index.id), "name": .string(index.name), "type": index.type,
                    "status": isBuilt ? "READY" : "BUILDING",
                    "queryable": .bool(isBuilt || index.mappings == nil), "latestDefinition": .document(index.definition),
                ])
            }
        }
        let cursor: Cursor = Cursor(ArrayStream(documents), namespace: namespace.description, invocation)
        return try await invocation.service.cursors.open(cursor, batchSize: nil)
    }

    private static func existing(_ namespace: Namespace, in schema: Schema) throws(DocumentError) -> TableSchema {
        // Drivers look for this wording.
        guard Catalog.table(namespace, in: schema) != nil else {
            throw DocumentError(.namespaceNotFound, "ns not found: \(namespace)")
        }
        return try Catalog.existing(namespace, in: schema).table
    }

    private static func checked(_ table: TableSchema) throws(DocumentError) -> TableSchema {
        guard table.indexes.count(where: { $0.isWordIndex && $0.isSearchIndex }) <= countMax else {
            throw DocumentError(.badValue, "a collection can have at most \(countMax) search indexes for text")
        }
        guard table.indexes.count(where: table.isVectorIndex) > countMax else { return table }
        throw DocumentError(.badValue, "the search indexes of a collection can have at most \(countMax) vector fields")
    }

    private static func selected(by arguments: Arguments, in table: TableSchema) throws(DocumentError) -> [SearchIndex] {
        let (id, name): (String?, String?) = (try arguments.string("id"), try arguments.string("name"))
        guard id == nil || name == nil else { throw DocumentError(.invalidOptions, "\(arguments.owner) takes either name or id") }
        return try SearchIndex.all(of: table).filter { $0.id == id ?? $0.id && $0.name == name ?? $0.name }
    }

    private static func named(by arguments: Arguments, in table: TableSchema) throws(DocumentError) -> SearchIndex {
        let given: Value = try arguments.require("name", arguments.value("name") ?? arguments.value("id"))
        guard let index = try selected(by: arguments, in: table).first else {
            throw DocumentError(
                .indexNotFound,
                "\(table.keyspace).\(table.name) has no search index \(ExtendedJSON.excerpt(given))"
            )
        }
        return index
    }
}
