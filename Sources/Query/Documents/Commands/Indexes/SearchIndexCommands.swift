// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Cluster
internal import DocumentQuery
internal import Model
internal import Node
internal import Words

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
            return try define(id: id, name: name, definition, version: 0, isForWords: type == "search", on: invocation.service.node)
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
            return table === old ? [] : [.putTable(SearchFilter.fitting(table, on: invocation.service.node))]
        }
        let all: [SearchIndex] = try SearchIndex.all(of: existing(namespace, in: schema))
        let created: [SearchIndex] = wanted.compactMap { index in all.first { $0.name == index.name } }
        return ["indexesCreated": .array(created.map { ["id": .string($0.id), "name": .string($0.name)] })]
    }

    private static func update(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let (namespace, arguments): (Namespace, Arguments) = (try invocation.namespace(), invocation.arguments)
        let definition: Document = try arguments.require("definition", arguments.document("definition"))
        let node: Node = invocation.service.node
        try await invocation.changeSchema { (schema) throws(DocumentError) in
            let table: TableSchema = try existing(namespace, in: schema)
            let old: SearchIndex = try named(by: arguments, in: table)
            let version: Int64 = (old.version?.number ?? 0) + 1
            let new: SearchIndex = try define(
                id: old.id,
                name: old.name,
                definition,
                version: version,
                isForWords: old.mappings != nil,
                on: node
            )
            guard old.definition != definition else { return [] }
            return [.putTable(SearchFilter.fitting(try checked(new.added(to: old.removed(from: table))), on: node))]
        }
        return Document()
    }

    /// An index in the newest form that all nodes understand.
    private static func define(
        id: String,
        name: String,
        _ definition: Document,
        version: Int64,
        isForWords: Bool,
        on node: Node
    ) throws(DocumentError) -> SearchIndex {
        let isCurrent: Bool = node.proxy.isEnabled(.foldingAnalyzers)
        let now: Int64 = node.environment.clock.microsecondsSinceEpoch() / 1000
        let edition: Analyzer.Edition = isCurrent ? .second : .first
        let index: SearchIndex = try SearchIndex(
            id: id,
            name: name,
            definition: definition,
            version: isCurrent ? SearchIndex.Version(number: version, time: now) : nil,
            edition: isForWords ? edition : nil
        )
        guard isCurrent || index.mappings?.choosesNumbers != true else {
            throw DocumentError(.commandNotSupported, ClusterFeature.exactIntegers.refusal(at: node.featureLevel))
        }
        return index
    }

    private static func drop(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let (namespace, arguments): (Namespace, Arguments) = (try invocation.namespace(), invocation.arguments)
        try await invocation.changeSchema { (schema) throws(DocumentError) in
            let table: TableSchema = try existing(namespace, in: schema)
            let without: TableSchema = try named(by: arguments, in: table).removed(from: table)
            return [.putTable(SearchFilter.fitting(without, on: invocation.service.node))]
        }
        return Document()
    }

    private static func list(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let namespace: Namespace = try invocation.namespace()
        var documents: [Document] = []
        if case .collection(let collection)? = try invocation.service.catalog.source(namespace) {
            for index in try selected(by: invocation.arguments, in: collection.table) {
                documents.append(description(of: index, in: collection.table, on: invocation.service.node))
            }
        }
        let cursor: Cursor = Cursor(ArrayStream(documents), namespace: namespace.description, invocation)
        return try await invocation.service.cursors.open(cursor, batchSize: nil)
    }

    /// The state is that of this node.
    private static func description(of index: SearchIndex, in table: TableSchema, on node: Node) -> Document {
        func state(isBuilt: Bool) -> [(String, Value)] {
            [("status", isBuilt ? "READY" : "BUILDING"), ("queryable", .bool(isBuilt || index.mappings == nil))]
        }
        let parts: [IndexSchema] = index.parts(in: table)
        let own: [(String, Value)] = state(isBuilt: parts.allSatisfy { node.proxy.isBuilt($0, of: table) })
        var version: [(String, Value)] = [("version", .int64(index.version?.number ?? 0))]
        if let time = index.version?.time { version.append(("createdAt", .date(time))) }
        let (number, definition): (Value, Value) = (.document(Document(version)), .document(index.definition))
        let defined: [(String, Value)] = [("definitionVersion", number), ("definition", definition)]
        var detail: [(String, Value)] = [("hostname", .string(node.hostID.description))] + own
        detail.append(("mainIndex", .document(Document(own + defined))))
        if index.mappings?.edition == .first, index.allParts(in: table).count > 1 {
            detail.append(("stagedIndex", .document(Document(state(isBuilt: false) + defined))))
        }
        var fields: [(String, Value)] = [("id", .string(index.id)), ("name", .string(index.name)), ("type", index.type)] + own
        fields += [("latestDefinitionVersion", number), ("latestDefinition", definition)]
        fields.append(("statusDetail", .array([.document(Document(detail))])))
        return Document(fields)
    }

    private static func existing(_ namespace: Namespace, in schema: Schema) throws(DocumentError) -> TableSchema {
        // Drivers look for this wording.
        guard Catalog.table(namespace, in: schema) != nil else {
            throw DocumentError(.namespaceNotFound, "ns not found: \(namespace)")
        }
        return try Catalog.existing(namespace, in: schema).table
    }

    private static func checked(_ table: TableSchema) throws(DocumentError) -> TableSchema {
        // An index that is being rebuilt has two parts.
        let ids: [String] = table.indexes.filter(\.isWordIndex).compactMap { SearchIndex.stored($0.definition)?["id"]?.asString }
        guard Set(ids).count <= countMax else {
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
