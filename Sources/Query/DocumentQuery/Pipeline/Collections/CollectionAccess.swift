// SPDX-License-Identifier: Apache-2.0

package import BSON

/// The temporary collection that `$out` has filled.
package struct OutputResult: Sendable {
    /// Both names include the database.
    package let temporary: String
    package let target: String
    /// That of the temporary collection before the first insert.
    package let uuid: Value?
    /// What it has copied from the target, without the index `_id_`.
    package let options: Document
    package let indexes: [Document]
}

/// How a pipeline reaches other collections.
package protocol CollectionAccess: Sendable {
    /// The database that the pipeline runs in.
    var database: String { get }
    /// The name of this node.
    var host: String { get }

    /// The matching documents in the order of an unsorted `find`. A collection that does not exist is empty.
    func find(in collection: String, filter: Filter) async throws(DocumentError) -> any DocumentStream

    /// The first matches in an order, or all without a count; nil if the caller must sort those of `find`.
    func findFirst(
        _ count: Int?,
        in collection: String,
        filter: Filter,
        sort: SortOrder?
    ) async throws(DocumentError) -> (any DocumentStream)?

    /// The order in which `findFirst` gives the matches; nil if no key of a document tells its place.
    func order(in collection: String, filter: Filter, sort: SortOrder?) throws(DocumentError) -> DefinedOrder?

    /// What `find` reads from the source of a view; nil if the name is not that of a view.
    func input(ofView name: String, filter: Filter) throws(DocumentError) -> (collection: String, filter: Filter)?

    /// The indexes that `findFirst` can use.
    func indexDefinitions(of collection: String) throws(DocumentError) -> [IndexDefinition]

    /// Runs a command as the pipeline's client, and throws if it fails as a whole.
    func run(_ command: Document, in database: String) async throws(DocumentError) -> Document

    /// A name for the temporary collection of `$out`. The node drops a collection of that name after `release` or a restart.
    func reserveTemporaryName() -> String
    func release(temporaryName: String)

    /// Logs once that an option has no effect.
    func warn(_ text: String)

    /// Renames the temporary collection of `$out` to its target, unless another client has changed either of them.
    func publish(_ result: OutputResult) async throws(DocumentError)

    /// The result of `$indexStats`.
    func indexStatistics(of collection: String) throws(DocumentError) -> [Document]

    /// The `latencyStats` of `$collStats`.
    func latencyStatistics(of collection: String) async throws(DocumentError) -> Document

    /// The result of `$vectorSearch`, best first, as `VectorSearchStage.result` makes it.
    func findNearest(
        _ stage: VectorSearchStage,
        in collection: String
    ) async throws(DocumentError) -> any DocumentStream

    /// The search index of that name, for `$search`; nil if the collection does not exist.
    func searchSource(named index: String, in collection: String) async throws(DocumentError) -> (any SearchSource)?
}

extension CollectionAccess {
    package func findFirst(
        _: Int?,
        in _: String,
        filter _: Filter,
        sort _: SortOrder?
    ) async throws(DocumentError) -> (any DocumentStream)? { nil }

    /// The collection that a view reads in the end; the same name for a collection.
    func source(of name: String, _ context: QueryContext) throws(DocumentError) -> String {
        try input(ofView: name, filter: Filter(Document(), context: context)).map { (input) throws(DocumentError) in
            try source(of: input.collection, context)
        } ?? name
    }

    package func order(in _: String, filter _: Filter, sort _: SortOrder?) throws(DocumentError) -> DefinedOrder? { nil }

    package func input(ofView _: String, filter _: Filter) throws(DocumentError) -> (collection: String, filter: Filter)? { nil }

    package func warn(_: String) {}

    /// Logs once that a result can differ from MongoDB's.
    func note(difference: String) { warn("Unlike in MongoDB, \(difference)") }

    func noteOperatorLikeKey() {
        note(difference: "$lookup, $graphLookup and $merge compare a stored value that looks like an operator as a plain value")
    }

    package func indexDefinitions(of _: String) throws(DocumentError) -> [IndexDefinition] { [] }

    /// Its entry in `listCollections`; nil if the collection does not exist.
    func listing(of collection: String, in database: String) async throws -> Document? {
        firstBatch(of: try await run(["listCollections": 1, "filter": ["name": .string(collection)]], in: database)).first
    }

    /// Nil if the collection does not exist.
    func options(of collection: String, in other: String? = nil) async throws -> Document? {
        try await listing(of: collection, in: other ?? database).map { $0["options"]?.asDocument ?? Document() }
    }

    /// The specifications of a collection's indexes; none if it does not exist.
    func indexes(of collection: String, in database: String) async throws -> [Document] {
        do { return firstBatch(of: try await run(["listIndexes": .string(collection)], in: database)) } catch
            where error.code == .namespaceNotFound
        {
            return []
        }
    }

    func firstBatch(of reply: Document) -> [Document] {
        reply["cursor"]?.asDocument?["firstBatch"]?.asArray?.compactMap(\.asDocument) ?? []
    }
}
