// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model

/// `renameCollection`: one schema change within a database, and a copy between two.
///
/// `convertToCapped` and `cloneCollectionAsCapped` are such copies too.
struct Rename: Sendable {
    private let invocation: Invocation
    private let source: Namespace
    private let target: Namespace
    private let dropsTarget: Bool
    /// The options that make the copy capped. It then gets no indexes, and the source stays unless it is the target.
    private var capping: Document?
    private var catalog: Catalog { invocation.service.catalog }

    init(_ invocation: Invocation) throws(DocumentError) {
        let arguments = invocation.arguments
        self.invocation = invocation
        source = try arguments.namespace("renameCollection")
        target = try arguments.namespace("to")
        dropsTarget = try arguments.bool("dropTarget") == true
        _ = try arguments.bool("stayTemp")
        guard !source.description.utf8.elementsEqual(target.description.utf8) else {
            throw DocumentError(.illegalOperation, "\(source) cannot be renamed to itself")
        }
        if let reserved = [source, target].first(where: { $0.collection.hasPrefix("system.") }) {
            throw DocumentError(.illegalOperation, "\(reserved): names that start with 'system.' cannot be part of a rename")
        }
        do throws(DocumentError) {
            try target.checkCreatable()
        } catch {
            throw DocumentError(.illegalOperation, error.message)
        }
    }

    init(capping invocation: Invocation) throws(DocumentError) {
        let arguments: Arguments = invocation.arguments
        (self.invocation, source, dropsTarget) = (invocation, try invocation.namespace(), arguments.owner == "convertToCapped")
        let name: String = dropsTarget ? source.collection : try arguments.require("toCollection", arguments.string("toCollection"))
        target = try Namespace(database: source.database, collection: name)
        try target.checkCreatable()
        let actions: [CollectionAction] = dropsTarget ? [] : [.create, .write]
        for action in actions { try invocation.permissions?.require(action, on: target) }
        guard try arguments.integer("size") ?? 0 > 0 else {
            throw DocumentError(.invalidOptions, "\(arguments.owner) needs a size of 1 byte or more")
        }
        capping = Document.joined(["capped": true], try CappedCollection.limits(arguments, size: "size", max: "max"))
    }

    func run() async throws(DocumentError) -> Document {
        for name in [source, target] {
            guard Catalog.table(name, in: invocation.service.node.schema)?.isTimeSeries == true else { continue }
            guard name == source else {
                throw DocumentError(.namespaceExists, "\(name) is a time series collection; drop it first")
            }
            try catalog.collection(name)?.refuseIfTimeSeries(invocation.arguments.owner)
        }
        try await catalog.refuseLeftover(source, invocation.operation)
        if !dropsTarget, Catalog.table(source, in: catalog.node.schema) != nil,
            let leftover = try await catalog.emptyLeftover(target, invocation.operation)
        {
            try await catalog.dropIfEmpty(leftover, invocation.operation)
        }
        guard capping == nil, source.database.utf8.elementsEqual(target.database.utf8) else { return try await runByCopying() }
        if dropsTarget { try await catalog.syncWrites() }
        try await invocation.changeSchema { (schema) throws(DocumentError) in
            try Self.renaming(source, to: target, dropsTarget: dropsTarget, in: schema)
        }
        return Document()
    }

    /// The last step of `$out`, which must not undo a change that another client has made to the target meanwhile.
    func run(publishing result: OutputResult) async throws(DocumentError) {
        try await catalog.syncWrites()
        try await invocation.changeSchema { (schema) throws(DocumentError) in
            let edits: [SchemaEdit] = try Self.renaming(source, to: target, dropsTarget: dropsTarget, in: schema)
            guard Catalog.table(source, in: schema)?.uuid == result.uuid else { throw Self.interrupted(source) }
            guard Catalog.table(target, in: schema)?.isLeftover == false else { return edits }
            let current: Collection = try Catalog.existing(target, in: schema)
            let indexes: [Document] = current.visibleIndexes.filter { !$0.definition.isID }.map(\.definition.specification)
            // The result has copies of the target's definitions, which an abort would not undo.
            guard current.table.definitionMark == nil || current.options.isEmpty && indexes.isEmpty else {
                throw DocumentError(125, "an uncommitted transaction has defined \(target); run $out again after its end")
            }
            guard current.options == result.options, indexes == result.indexes else {
                throw DocumentError(125, "the indexes or options of \(target) were changed during $out; run it again")
            }
            guard case .putTable(let renamed)? = edits.last else { return edits }
            // Search indexes refuse no document and answer while they are built, so they can come last.
            let searchable: TableSchema = current.searchIndexes.reduce(renamed) { $1.index.added(to: $0) }
            return edits.dropLast() + [.putTable(SearchFilter.fitting(searchable, on: invocation.service.node))]
        }
    }

    /// An insert creates a dropped collection again, so only its id tells that a temporary one has all its documents.
    private static func interrupted(_ temporary: Namespace) -> DocumentError {
        DocumentError(125, "the temporary collection \(temporary) was dropped while it was filled; run the command again")
    }

    private static func renaming(
        _ from: Namespace,
        to: Namespace,
        dropsTarget: Bool,
        in schema: Schema
    ) throws(DocumentError) -> [SchemaEdit] {
        let table = try Catalog.existing(from, in: schema).table
        // The grants on the target outlast its replacement, as by `$out`. They come back before those on the source go.
        let target: Resource = .table(keyspace: to.database, name: to.collection)
        let grants: [SchemaEdit] = schema.roles.all.filter { $0.grants[target] != nil }.map { .putRole($0) }
        return try clearing(to, dropsTarget: dropsTarget, in: schema) + grants
            + [.dropTable(keyspace: table.keyspace, name: table.name), .putTable(table.changing(name: to.collection))]
    }

    /// The edits that free a name.
    private static func clearing(_ name: Namespace, dropsTarget: Bool, in schema: Schema) throws(DocumentError) -> [SchemaEdit] {
        guard schema.table(name.database, name.collection) != nil else { return [] }
        guard dropsTarget, Catalog.table(name, in: schema)?.isDocumentView == false else {
            throw DocumentError(
                .namespaceExists,
                "target namespace exists: \(name); drop it, or pass dropTarget: true if it is a collection"
            )
        }
        return Catalog.dropping(try Catalog.existing(name, in: schema).table, in: schema)
    }

    /// Databases are replicated separately, so the documents are copied.
    ///
    /// The source keeps its name until the copy is complete, so a crash leaves only a partial copy behind. It is marked, and
    /// writers remove the mark before they write: a copy that may lack a write never replaces it.
    private func runByCopying() async throws(DocumentError) -> Document {
        invocation.service.note(.renameEvents, if: capping == nil)
        // An abort would not undo the definitions of the copy.
        try await invocation.awaitDefinitions(of: source)
        let name = invocation.service.temporaries.reserve(for: .rename)
        defer { invocation.service.temporaries.release(name) }
        let copy = try Namespace(database: target.database, collection: name)
        let schema = try await catalog.change { (schema) throws(DocumentError) in
            let collection = try Catalog.existing(source, in: schema)
            _ = try Self.clearing(target, dropsTarget: dropsTarget, in: schema)
            let mark: Document = [
                "v": CollectionTables.version, "options": .document(collection.options), "movingTo": .string(name),
            ]
            // Like a new index, a higher `nextIndexID` refuses the writes that were planned before.
            let marked = collection.table.changing(nextIndexID: collection.table.nextIndexID + 1, collection: mark.array)
            let options: Document = capping.map { CollectionChange.merging($0, into: collection.options) } ?? collection.options
            return try [.putTable(marked)]
                + catalog.creating(copy, options: options, isOrdered: collection.keepsInsertionOrder, in: schema).edits
        }
        do throws(DocumentError) {
            let copied = try Catalog.existing(source, in: schema)
            try await invocation.operation.settleWrites(to: copied.table)
            if copied.history != nil { try await invocation.operation.awaitGroups(in: source.database) }
            try await fill(copy, from: copied)
            try await catalog.syncWrites()
            let copyID: UUID? = Catalog.table(copy, in: schema)?.id
            try await invocation.changeSchema { (schema) throws(DocumentError) in
                guard Catalog.table(copy, in: schema)?.id == copyID else { throw Self.interrupted(copy) }
                let current = try Catalog.existing(source, in: schema)
                guard current.movingTo == name, current.table.indexes == copied.table.indexes else {
                    throw DocumentError(
                        .conflictingOperationInProgress,
                        "\(source) was changed while it was copied; stop its writers and retry"
                    )
                }
                let unmarked = current.table.changing(collection: CollectionTables.definition(options: current.options))
                return try Self.renaming(copy, to: target, dropsTarget: dropsTarget, in: schema)
                    + (capping == nil ? Catalog.dropping(current.table, in: schema) : dropsTarget ? [] : [.putTable(unmarked)])
            }
            return Document()
        } catch {
            _ = try? await catalog.change { (schema) throws(DocumentError) in try Self.clearing(copy, dropsTarget: true, in: schema)
            }
            throw error
        }
    }

    private func fill(_ copy: Namespace, from collection: Collection) async throws(DocumentError) {
        let (name, database) = (Value.string(copy.collection), Value.string(copy.database))
        // The documents are copied as they are, also those from before a validator.
        let insert: Document = [
            "insert": name, "ordered": false, "bypassDocumentValidation": true, "bypassEmptyTsReplacement": true, "$db": database,
        ]
        let operation: Operation = invocation.operation
        let scan: any DocumentStream =
            capping == nil && collection.capped == nil && !collection.keepsInsertionOrder
            ? TokenScan(try ScanContext(everythingIn: collection.table, operation))
            : QueryStream(try Query(filter: nil, context: operation.context), on: .collection(collection), operation)
        let hasOrder: Bool = collection.capped != nil || collection.keepsInsertionOrder
        var assumed: AssumedOrder? =
            hasOrder ? nil : capping?["size"]?.asExactInt64.map { AssumedOrder(of: collection, sizeMax: $0) }
        func store(_ documents: [Document]) async throws(DocumentError) {
            for start in stride(from: 0, to: documents.count, by: 1000) {
                try await run(CommandRequest(body: insert, sequences: [("documents", Array(documents[start...].prefix(1000)))]))
            }
        }
        while let documents = try await scan.next(wanted: 1000) {
            try await store(assumed?.take(documents, operation) ?? documents)
        }
        try await store(assumed?.finish() ?? [])
        guard capping == nil else { return }
        let indexes = collection.indexes.filter { !$0.schema.isCollatedID }.map {
            Value.document($0.definition.standaloneSpecification)
        }
        try await run(CommandRequest(body: ["createIndexes": name, "indexes": .array(indexes), "$db": database]))
        let searches = collection.searchIndexes.map { Value.document($0.index.specification) }
        if searches.isEmpty { return }
        try await run(CommandRequest(body: ["createSearchIndexes": name, "indexes": .array(searches), "$db": database]))
    }

    private func run(_ request: CommandRequest) async throws(DocumentError) {
        // The rename as a whole was checked; its client need not be allowed to bypass a validator.
        let reply = await invocation.service.run(request, connection: ConnectionState(client: invocation.connection.client))
        let failure = reply["writeErrors"]?.asArray?.first?.asDocument ?? reply["writeConcernError"]?.asDocument ?? reply
        if let message = failure["errmsg"]?.asString { throw DocumentError(.operationFailed, "cannot copy \(source): \(message)") }
    }
}
