// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node

/// `createIndexes`, `listIndexes` and `dropIndexes`.
enum IndexCommands {
    static let all = [
        Command(
            "createIndexes",
            needs: .collection(.index),
            fields: ["indexes", "v", "commitQuorum", "ignoreUnknownIndexOptions"],
            isWrite: true,
            run: create
        ),
        Command(
            "listIndexes",
            needs: .collection(.inspect),
            fields: ["cursor", "includeBuildUUIDs", "includeIndexBuildInfo"],
            run: list
        ),
        Command("dropIndexes", "deleteIndexes", needs: .collection(.index), fields: ["index"], isWrite: true, run: drop),
    ]

    /// What the schema change of `createIndexes` has done.
    private struct Addition: Sendable {
        /// As that change has left it. By now its name and the ids of its indexes may stand for others.
        let collection: Collection
        let added: [UInt32]
        let isNew: Bool
    }

    private static func create(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let namespace: Namespace = try invocation.namespace()
        let request = try IndexRequest(invocation)
        let level: Consistency = commitLevel(invocation)
        let builds = invocation.service.indexMaintenance.builds
        builds.begin(in: namespace)
        defer { builds.end(in: namespace) }
        while true {
            let addition: Addition = try await add(request, to: namespace, invocation)
            let collection: Collection = addition.collection
            // Also those that another client is building: when the command returns, all that it names are ready.
            let named = request.named(in: collection)
            let build = IndexBuild(collection: collection, operation: invocation.operation)
            do throws(DocumentError) {
                try await build.finish(named, new: addition.added, at: level)
                return reply(to: request, addition)
            } catch {
                // As in MongoDB, it starts over if another client's build, which it had joined, was aborted.
                let joined: Set<UInt32> = Set(named.filter(\.isPending).map(\.schema.id)).subtracting(addition.added)
                guard error.code == .indexBuildAborted, let table = Catalog.table(namespace, in: invocation.service.node.schema),
                    table.id == collection.table.id, !joined.isSubset(of: table.indexes.map(\.id))
                else { throw error }
            }
        }
    }

    /// Puts the missing indexes into the schema.
    private static func add(
        _ request: IndexRequest,
        to namespace: Namespace,
        _ invocation: Invocation
    ) async throws(DocumentError) -> Addition {
        let catalog: Catalog = invocation.service.catalog
        if let existing = try catalog.collection(namespace) {
            let build: IndexBuild = IndexBuild(collection: existing, operation: invocation.operation)
            let missing = try request.missing(from: existing.table)
            // Transactions write only where there is a history.
            if !missing.isEmpty, existing.history != nil, invocation.step == nil {
                try await invocation.operation.awaitTransactions(writing: namespace.description, of: namespace)
            }
            try await build.checkDocuments(missing, onlyLarge: true)
        }
        let outcome: Collected<Addition?> = Collected(nil)
        let plan: @Sendable (Schema) throws(DocumentError) -> [SchemaEdit] = { (schema) throws(DocumentError) in
            let existing = Catalog.table(namespace, in: schema)
            if existing == nil { try invocation.permissions?.require(.create, on: namespace) }
            if existing != nil { _ = try Catalog.existing(namespace, in: schema) }
            let (creation, table) =
                if let existing { ([SchemaEdit](), existing) } else { try catalog.creating(namespace, in: schema) }
            let new = try request.missing(from: table)
            let edits: [SchemaEdit] =
                new.isEmpty ? creation : creation.dropLast() + catalog.adding(new, to: table, isNew: existing == nil)
            var changed: Schema = schema
            for edit in edits { changed.apply(edit, version: schema.version) }
            let added: [UInt32] = zip(new, table.nextIndexID...).map(\.1)
            let addition = Addition(collection: try Catalog.existing(namespace, in: changed), added: added, isNew: existing == nil)
            outcome.change { $0 = addition }
            guard invocation.step == nil, table.definitionMark != nil else { return edits }
            let named = request.named(in: addition.collection).map(\.schema.id)
            return edits.dropLast() + [.putTable(addition.collection.table.keeping(named))]
        }
        if invocation.step == nil {
            try await invocation.changeSchema(.schemaChange, plan)
        } else {
            try await invocation.changeDefinition(plan)
        }
        guard let addition = outcome.value else { throw IndexBuild.aborted(namespace) }
        return addition
    }

    private static func reply(to request: IndexRequest, _ addition: Addition) -> Document {
        let added: Int = addition.added.count
        var reply = DocumentBuilder()
        reply.append("numIndexesBefore", .integer(addition.collection.visibleIndexes.count - added))
        reply.append("numIndexesAfter", .integer(addition.collection.visibleIndexes.count))
        if addition.isNew || added > 0 { reply.append("createdCollectionAutomatically", .bool(addition.isNew)) }
        if added < request.definitions.count {
            reply.append("note", added == 0 ? "all indexes already exist" : "index already exists")
        }
        return reply.finish()
    }

    private static func list(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let namespace = try invocation.namespace()
        let cursor = Arguments(try invocation.arguments.document("cursor") ?? Document(), of: "listIndexes.cursor")
        try cursor.allow(only: ["batchSize"])
        let batchSize = try cursor.count("batchSize")
        try await invocation.service.catalog.refuseLeftover(namespace, invocation.operation)
        let indexes: [(specification: Document, build: UUID?)] =
            switch try invocation.service.catalog.source(namespace) {
            case .collection(let collection):
                collection.visibleIndexes.map {
                    ($0.definition.listed(inCollection: collection.options), buildID(of: $0, in: collection, invocation.operation))
                }
            case .table: [(IndexDefinition.id.specification, nil)]
            case .view: throw DocumentError.notCollection(namespace)
            case nil: throw DocumentError(.namespaceNotFound, "ns does not exist: \(namespace)")
            }
        let showsInfo: Bool = try invocation.arguments.flag("includeIndexBuildInfo") == true
        let showsIDs: Bool = try invocation.arguments.flag("includeBuildUUIDs") == true
        if showsInfo, showsIDs {
            invocation.service.warn("includeBuildUUIDs of listIndexes has no effect beside includeIndexBuildInfo")
        }
        let listed: [Document] = indexes.map { specification, build in
            let wrapped: Document = ["spec": .document(specification)]
            guard let build, showsInfo || showsIDs else { return showsInfo ? wrapped : specification }
            let id: Document = ["buildUUID": .binary(subtype: 4, build.bytes)]
            return Document.joined(wrapped, showsInfo ? ["indexBuildInfo": .document(id)] : id)
        }
        let stream = ArrayStream(listed)
        return try await invocation.service.cursors.open(
            Cursor(stream, namespace: namespace.description, invocation),
            batchSize: batchSize
        )
    }

    /// Nil if this node has finished building the index.
    private static func buildID(of index: Collection.Index, in collection: Collection, _ operation: Operation) -> UUID? {
        let table: TableSchema = collection.table
        if index.definition.isID || index.isUniquenessChecked && operation.proxy.isBuilt(index.schema, of: table) { return nil }
        return UUID(high: table.id.high, low: table.id.low &+ UInt64(index.schema.id))
    }

    /// How many replicas must have built the indexes before the reply. It is never less than a quorum.
    private static func commitLevel(_ invocation: Invocation) -> Consistency {
        guard let value = invocation.arguments.value("commitQuorum"), value != "majority" else { return .quorum }
        if value == "votingMembers" { return .all }
        let replicas: Int = invocation.service.catalog.replicas(of: invocation.database)
        guard let count = value.asExactInt64, count >= 0, count <= replicas else {
            invocation.service.warn(
                "commitQuorum has no effect unless it is majority, votingMembers or at most the number of replicas"
            )
            return .quorum
        }
        return count > replicas / 2 + 1 ? .all : .quorum
    }

    private static func drop(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let namespace = try invocation.namespace()
        let selectors = try selectors(invocation.arguments)
        guard try await invocation.service.catalog.emptyLeftover(namespace, invocation.operation) == nil else {
            throw missing(namespace)
        }
        let before = Collected(0)
        try await invocation.changeSchema { (schema) throws(DocumentError) in
            guard let table = Catalog.table(namespace, in: schema) else { throw missing(namespace) }
            guard table.collection != nil else { throw Catalog.readOnly(namespace) }
            let collection = try Collection(table, in: schema)
            before.change { $0 = collection.visibleIndexes.count }
            let dropped =
                try selectors?.map { (selector) throws(DocumentError) in try selector.find(in: collection) }
                ?? collection.visibleIndexes.filter { !$0.definition.isID }
            guard !dropped.contains(where: \.definition.isID) else {
                throw DocumentError(.invalidOptions, "the index _id_ cannot be dropped")
            }
            return dropped.isEmpty ? [] : Catalog.removing(dropped.map(\.schema), from: table, in: schema)
        }
        let count = Value.integer(before.value)
        return selectors == nil ? ["nIndexesWas": count, "msg": "non-_id indexes dropped for collection"] : ["nIndexesWas": count]
    }

    /// The indexes that `dropIndexes` names; nil for all but `_id_`.
    private static func selectors(_ arguments: Arguments) throws(DocumentError) -> [IndexSelector]? {
        let value = try arguments.require("index", arguments.body["index"])
        if value == "*" || value == ["*"] { return nil }
        if let pattern = value.asDocument { return [.keyPattern(pattern)] }
        return try (value.asArray ?? [value]).map { (name) throws(DocumentError) in
            guard let text = name.asString else { throw arguments.wrongType("index", name, expected: "string") }
            return .name(text)
        }
    }

    private static func missing(_ namespace: Namespace) -> DocumentError {
        // Drivers look for this wording.
        DocumentError(.namespaceNotFound, "ns not found: \(namespace)")
    }
}

extension IndexRequest {
    fileprivate func named(in collection: Collection) -> [Collection.Index] {
        collection.indexes.filter { index in definitions.contains { $0.hasSameName(as: index.definition) } }
    }
}

/// How a command names an existing index.
enum IndexSelector: Sendable {
    case name(String)
    case keyPattern(Document)

    func find(in collection: Collection) throws(DocumentError) -> Collection.Index {
        let (found, text): ([Collection.Index], String) =
            switch self {
            case .name(let name):
                (
                    collection.visibleIndexes.filter { $0.definition.name.utf8.elementsEqual(name.utf8) },
                    "name \(ExtendedJSON.quoted(name))"
                )
            case .keyPattern(let key):
                (
                    collection.visibleIndexes.filter { $0.definition.hasKeyPattern(key) },
                    "key \(ExtendedJSON.excerpt(.document(key)))"
                )
            }
        guard let index = found.first else {
            throw DocumentError(.indexNotFound, "index not found with \(text) in \(collection.namespace)")
        }
        guard found.count == 1 else {
            throw DocumentError(181, "\(found.count) indexes of \(collection.namespace) have \(text); give the index's name")
        }
        return index
    }
}
