// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node

/// `collMod`: changes a collection's validator, its limits or one of its indexes, or the definition of a view.
struct CollectionChange: Sendable {
    private let invocation: Invocation
    private let namespace: Namespace
    private let indexChange: IndexChange?
    private let rateLimit: PartitionRateLimit?
    private var catalog: Catalog { invocation.service.catalog }

    init(_ invocation: Invocation) throws(DocumentError) {
        self.invocation = invocation
        namespace = try invocation.namespace()
        indexChange = try invocation.arguments.document("index").map(IndexChange.init)
        rateLimit = try PartitionRateLimit(invocation.arguments)
    }

    func run() async throws(DocumentError) -> Document {
        let isDryRun: Bool = try invocation.arguments.bool("dryRun") == true
        guard !isDryRun || indexChange?.makesUnique == true else {
            throw DocumentError(.invalidOptions, "dryRun needs index: {unique: true}")
        }
        try await catalog.refuseLeftover(namespace, invocation.operation)
        let checked: UUID? = try await checkUniqueness()
        if isDryRun { return Document() }
        try await finishPendingIndex()
        let hasRecipe: Bool = try invocation.arguments.string(ImportRecipe.fieldName) != nil
        let reply: Collected<Document> = Collected(Document())
        let schema: Schema = try await invocation.changeDefinition { (schema) throws(DocumentError) in
            if let table = Catalog.table(namespace, in: schema), table.isDocumentView {
                return try changing(view: table, in: schema)
            }
            // A malformed option is reported before a missing collection.
            let found = Result { () throws(DocumentError) in try Catalog.existing(namespace, in: schema) }
            let changes: Document = try CollectionOptions.parse(namespace, invocation, changing: try? found.get())
            let collection: Collection = try found.get()
            guard !changes.isEmpty || indexChange != nil || rateLimit != nil || hasRecipe else {
                // As in MongoDB, change streams get the event `modify` all the same.
                return collection.history == nil ? [] : [.putTable(collection.table)]
            }
            let result: IndexChange.Result? = try indexChange?.apply(to: collection, checkedClaims: checked, newID: catalog.newID)
            reply.change { $0 = result?.reply ?? Document() }
            let merged: Document = Self.merging(changes, into: collection.options)
            let definition: [UInt8] = CollectionTables.definition(options: merged)
            var table: TableSchema = try ImportRecipe.adding(invocation.arguments, to: result?.table ?? collection.table)
            if let series = try TimeSeries(options: merged) { table = try series.updatingExpiry(of: table) }
            if changes["size"] != nil || changes["max"] != nil {
                guard collection.capped != nil else {
                    throw DocumentError(.invalidOptions, "\(namespace) is not capped; convertToCapped makes it so")
                }
                // Like a new index, a higher `nextIndexID` refuses the inserts that were planned with the old limits.
                table = table.changing(nextIndexID: table.nextIndexID + 1)
            }
            var options: TableOptions = table.options
            if let rateLimit { options.partitionRateLimit = rateLimit }
            return [.putTable(table.changing(options: options, collection: definition))] + (result?.claims ?? [])
        }
        if let indexChange, indexChange.preparesUnique == true, case let collection = try Catalog.existing(namespace, in: schema) {
            let index: Collection.Index = try indexChange.selector.find(in: collection)
            try await UniqueIndexBuild(index: index, collection: collection, operation: invocation.operation).run()
        }
        return reply.value
    }

    /// Joins the build of the index that is to change. Otherwise a failure of that build would remove the changed index.
    private func finishPendingIndex() async throws(DocumentError) {
        guard let indexChange, let collection = try? catalog.collection(namespace),
            let index = try? indexChange.selector.find(in: collection), index.isPending
        else { return }
        try await IndexBuild(collection: collection, operation: invocation.operation).finish([index], new: [])
    }

    private func changing(view table: TableSchema, in schema: Schema) throws(DocumentError) -> [SchemaEdit] {
        try CollectionOptions.refuseOnView(invocation.arguments)
        let old: Document = CollectionTables.options(of: table)
        let options: Document = try View.options(invocation.arguments, changing: old, invocation.operation)
        try ViewGraph.check(defining: View(namespace, options: options), in: schema)
        return options.array == old.array
            ? [] : [.putTable(table.changing(collection: CollectionTables.definition(viewOptions: options)))]
    }

    /// As in MongoDB, setting a validator spells out its level and action, and an empty one is removed.
    static func merging(_ changes: Document, into old: Document) -> Document {
        let defaults: Document = changes["validator"] == nil ? [:] : ["validationLevel": "strict", "validationAction": "error"]
        // `create` puts the expiry first, and compares the options in their order.
        let all: [Field] = changes.filter { $0.name == "expireAfterSeconds" } + Array(old) + Array(changes) + Array(defaults)
        // A time series has no validator, and `create` would refuse a level or an action for it.
        var seen: Set<String> = old["timeseries"] == nil ? [] : ["validationLevel", "validationAction"]
        let merged: [(String, Value)] = all.filter { seen.insert($0.name).inserted }.map { ($0.name, changes[$0.name] ?? $0.value) }
        return Document(merged.filter { option in !StoredOptions.removals.contains { $0 == option } })
    }

    /// If an index is to become unique, throws unless its documents are.
    ///
    /// Returns the id of the claims that prove it.
    private func checkUniqueness() async throws(DocumentError) -> UUID? {
        guard let indexChange, indexChange.makesUnique, !catalog.isView(namespace) else { return nil }
        let collection: Collection = try Catalog.existing(namespace, in: invocation.service.node.schema)
        let index: Collection.Index = try indexChange.selector.find(in: collection)
        guard !index.definition.isUnique, !index.definition.isID else { return nil }
        guard let claims = index.claims else {
            throw DocumentError(.invalidOptions, "run collMod with prepareUnique: true before making the index unique")
        }
        var duplicates: [Document] = []
        var isUnique: Bool = true
        try await UniqueIndexBuild(index: index, collection: collection, operation: invocation.operation).claimAll { error in
            // A client that may not read the collection gets no keys, and so no violations.
            isUnique = false
            guard duplicates.count < Self.violationsMax, let key = error.details["keyValue"]?.asDocument else { return }
            if !duplicates.contains(key) { duplicates.append(key) }
        }
        guard !isUnique else { return claims.id }
        var violations: [Value] = []
        for key in duplicates { violations.append(["ids": .array(try await ids(with: key, in: index.definition, collection))]) }
        let advice: String =
            violations.isEmpty
            ? "it has duplicates, which a role that may read the collection can list"
            : "correct the documents in 'violations', and run collMod again"
        throw DocumentError(
            .cannotConvertIndexToUnique,
            "cannot make the index \(index.definition.name) unique; \(advice)",
            details: ["violations": .array(violations)]
        )
    }

    /// The most keys that an error lists, and the most documents for each.
    private static let violationsMax: Int = 100

    private func ids(with key: Document, in index: IndexDefinition, _ collection: Collection) async throws(DocumentError) -> [Value]
    {
        var context: QueryContext = invocation.operation.context
        context.collator = index.collation
        let conditions: [Value] = key.map { [$0.name: ["$eq": $0.value]] } + [.document(index.partialFilter?.source ?? [:])]
        var query: Query = try Query(filter: ["$and": .array(conditions)], context: context)
        query.limit = Self.violationsMax
        let stream: QueryStream = QueryStream(query, on: .collection(collection), invocation.operation)
        var ids: [Value] = []
        while let batch = try await stream.next(wanted: 16) {
            ids += batch.compactMap { (["": $0["_id"] ?? .null] as Document)[""] }
        }
        return ids
    }
}
