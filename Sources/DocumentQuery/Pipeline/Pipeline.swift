// SPDX-License-Identifier: Apache-2.0

package import BSON

/// The other collections of a pipeline's database.
package protocol CollectionAccess: Sendable {
    /// The matching documents in the order of an unsorted `find`. A collection that does not exist is empty.
    func find(in collection: String, filter: Filter) async throws(DocumentError) -> any DocumentStream
}

/// An aggregation pipeline.
///
/// The caller runs the `leading` stages as a query, so that indexes serve them, and passes the result to `stream`.
package struct Pipeline: Sendable {
    private static let stageCountMax = 1000
    private static let depthMax = 20

    package private(set) var leading: (filter: Filter?, sort: SortOrder?, skip: Int, limit: Int?) = (nil, nil, 0, nil)
    private var stages: [any Stage]
    /// How many of `stages` are in `leading`.
    private var leadingCount = 0
    private let context: QueryContext

    package init(stages specifications: [Value], context: QueryContext) throws(DocumentError) {
        self = try withDocumentError { try Pipeline(parsing: specifications, context: context) }
    }

    private init(parsing specifications: [Value], context outer: QueryContext) throws {
        guard specifications.count <= Self.stageCountMax else {
            throw DocumentError(7_749_501, "a pipeline has at most \(Self.stageCountMax) stages, got \(specifications.count)")
        }
        guard outer.pipelineDepth <= Self.depthMax else { throw DocumentError(232, "pipelines nest at most \(Self.depthMax) deep") }
        var context = outer
        context.pipelineDepth += 1
        self.context = context
        let fields = try specifications.map(StageTable.field)
        stages = try fields.flatMap { try StageTable.parse($0, context) }
        limitSorts()
        try takeLeadingStages()
    }

    /// Whether the order of the documents can show in the result, if there is no leading sort.
    package var needsOrder: Bool { stages.lazy.map(\.ordering).first { $0 != .passes } != .hides }

    /// Runs the stages after the leading ones.
    package func stream(over input: any DocumentStream, access: any CollectionAccess) -> any DocumentStream {
        stream(from: leadingCount, over: input, access: access)
    }

    /// Runs the stages from `start` on.
    func stream(from start: Int, over input: any DocumentStream, access: any CollectionAccess) -> any DocumentStream {
        stages[start...].reduce(input) { $1.stream(over: $0, access: access) }
    }

    /// Runs the first stage alone, which must make its own documents.
    func source(access: any CollectionAccess) -> any DocumentStream { stages[0].stream(over: ArrayStream([]), access: access) }

    /// Runs the whole pipeline on a collection.
    func stream(in collection: String?, access: any CollectionAccess) async throws(DocumentError) -> any DocumentStream {
        guard let collection else { return stream(from: 0, over: ArrayStream([]), access: access) }
        let filter = if let filter = leading.filter { filter } else { try Filter(Document(), context: context) }
        return stream(
            from: stages.prefix { $0 is MatchStage }.count,
            over: try await access.find(in: collection, filter: filter),
            access: access
        )
    }

    /// Tells each sort how many documents a later limit lets through, and moves filters in front of sorts.
    private mutating func limitSorts() {
        for index in stages.indices.dropLast() where stages[index] is SortStage && stages[index + 1] is MatchStage {
            stages.swapAt(index, index + 1)
        }
        var needed: Int?
        for index in stages.indices.reversed() {
            switch stages[index] {
            case let limit as LimitStage: needed = min(needed ?? .max, limit.count)
            case let skip as SkipStage: needed = needed.map { min($0, .max - skip.count) + skip.count }
            case is TransformStage: break
            case var sort as SortStage:
                sort.limit = needed.take()
                stages[index] = sort
            default: needed = nil
            }
        }
    }

    private mutating func takeLeadingStages() throws {
        let filters = stages.prefix { $0 is MatchStage }.compactMap { ($0 as? MatchStage)?.filter }
        leading.filter =
            filters.count > 1 ? try Filter(["$and": .array(filters.map { .document($0.source) })], context: context) : filters.first
        leadingCount = filters.count
        func take<Kind: Stage>(_: Kind.Type) -> Kind? {
            guard let stage = stages[leadingCount...].first as? Kind else { return nil }
            leadingCount += 1
            return stage
        }
        let sort = take(SortStage.self)
        let skip = take(SkipStage.self)?.count ?? 0
        let limit = take(LimitStage.self)?.count ?? sort?.limit.map { max($0 - skip, 1) }
        (leading.sort, leading.skip, leading.limit) = (sort?.order, skip, limit)
    }
}
