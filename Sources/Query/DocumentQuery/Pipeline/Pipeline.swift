// SPDX-License-Identifier: Apache-2.0

package import BSON

/// An aggregation pipeline.
///
/// The caller runs the `leading` stages as a query, so that indexes serve them, and passes the result to `stream`.
package struct Pipeline: Sendable {
    static let stageCountMax = 1000
    private static let depthMax = 20

    /// The first stages, as a query.
    package struct Leading: Sendable {
        package var filter: Filter?
        package var sort: SortOrder?
        package var skip: Int = 0
        package var limit: Int?
        /// If set, only the first document for each value of this path affects the result, or any one if there is no sort.
        ///
        /// The query may yield others too. Values are those of `$group`: an array is one value, a missing field is null, and
        /// strings compare by the collation. There is no skip or limit then. It holds only if no field of the sort has an array.
        package var firstOfEach: QueryPath?
        /// If set, only so many matches with the best text scores affect the result, with those that tie.
        package var bestCount: Int?
    }

    package private(set) var leading: Leading = Leading()
    private let source: SourceStage?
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
        context.stageCount += specifications.count
        self.context = context
        let fields = try specifications.map(StageTable.field)
        if let early = fields.dropLast().first(where: { $0.name == "$out" || $0.name == "$merge" }) {
            throw DocumentError(40601, "\(early.name) must be the last stage")
        }
        source = try fields.first.flatMap { first in
            if first.name == SearchStage.name { return try SearchStage.parse(first.value, context, before: fields.dropFirst()) }
            return try SourceStage.parsers[first.name]?(first.value, context)
        }
        let parsed = try MetadataFlow.stages(
            fields.dropFirst(source == nil ? 0 : 1),
            context,
            carried: source?.carries ?? [],
            followsSearch: source != nil && fields[0].name == SearchStage.name
        )
        stages = try SortPushdown.apply(to: MatchPushdown.apply(to: parsed), context)
        dropProjectionsBeforeCounts()
        limitSorts()
        orderFirstGroups()
        try dropUnreadFields()
        if source == nil { try takeLeadingStages() }
        if leading.filter?.needsIndex == true { leading.bestCount = TextWords.bestCount(neededBy: fields) }
    }

    /// Whether it ends in `$out` or `$merge`.
    ///
    /// Its stream then writes when it is read, and gives no documents.
    package var writes: Bool { stages.last is OutStage || stages.last is MergeStage }

    /// Whether the order of the documents can show in the result, if there is no leading sort.
    package var needsOrder: Bool {
        let rest: ArraySlice<any Stage> = stages.drop { $0.ordering == .passes }
        if sortsWithoutTies(at: rest.startIndex) { return false }
        // A count is the same whichever documents a skip or a limit lets through.
        return rest.first?.ordering != .hides && rest.drop { $0 is SkipStage || $0 is LimitStage }.first?.fold?.onlyCounts != true
    }

    /// Whether a later stage sorts by the stored `_id` among other fields, which tells all documents of a collection apart.
    private func sortsWithoutTies(at index: Int) -> Bool {
        guard index >= leadingCount, source == nil, let sort = stages[index...].first as? SortStage, sort.order.isTotal else {
            return false
        }
        return stages[..<index].allSatisfy { stage in
            guard let transform = stage as? TransformStage else { return stage is MatchStage }
            return transform.keptFields?.contains("_id") ?? (transform.changedFields?.contains("_id") == false)
        }
    }

    var lastSort: SortOrder? { (stages.last { $0 is SortStage } as? SortStage)?.order }

    var laterStages: ArraySlice<any Stage> { stages[leadingCount...] }

    /// The operand of a `$project` that follows the leading stages and computes nothing.
    package var leadingProjection: Document? { (laterStages.first as? TransformStage).flatMap { $0.onlySelects ? $0.fields : nil } }

    /// The fields of its input that it reads.
    package var fieldsRead: FieldUse { stages.reversed().reduce(into: .all) { $1.addFieldsRead(to: &$0) } }

    /// Runs the stages after the leading ones.
    package func stream(over input: any DocumentStream, access: any CollectionAccess) -> any DocumentStream {
        stream(from: leadingCount, over: input, access: access)
    }

    /// The same, with a spool in front of `$merge`.
    package func stream(over input: any DocumentStream, access: any CollectionAccess, spool: MergeSpool) -> any DocumentStream {
        stages[leadingCount...].reduce(input) { $1.stream(over: $1 is MergeStage ? spool.stream(over: $0) : $0, access: access) }
    }

    /// Runs the stages from `start` on.
    func stream(from start: Int, over input: any DocumentStream, access: any CollectionAccess) -> any DocumentStream {
        stages[start...].reduce(input) { $1.stream(over: $0, access: access) }
    }

    /// The documents of a first stage such as `$documents`, which replace those of the collection; nil if there is no such stage.
    ///
    /// - Parameter collection: nil for `{aggregate: 1}`.
    package func ownInput(of collection: String?, access: any CollectionAccess) throws(DocumentError) -> (any DocumentStream)? {
        guard (source?.needsCollection ?? true) == (collection != nil) else {
            let advice = collection == nil ? "name a collection" : "$documents needs {aggregate: 1}"
            throw DocumentError(.invalidNamespace, "the pipeline cannot run on this target; \(advice)")
        }
        return source.map { source in DeferredStream { try await source.stream(collection ?? "", access) } }
    }

    /// Runs the whole pipeline on a collection.
    ///
    /// - Parameter condition: selects the pipeline's input.
    package func stream(
        in collection: String?,
        where condition: Filter? = nil,
        access: any CollectionAccess
    ) async throws(DocumentError) -> any DocumentStream {
        if let input = try ownInput(of: collection, access: access) {
            let selected = condition.map { filter in input.compactMap(in: context) { try filter.matches($0) ? $0 : nil } }
            return stream(from: 0, over: selected ?? input, access: access)
        }
        let filters = [condition, leading.filter].compactMap(\.self)
        let filter =
            filters.isEmpty ? try Filter(Document(), context: context) : filters.count == 1 ? filters[0] : try Filter(all: filters)
        let matchCount: Int = stages.prefix { $0 is MatchStage }.count
        // With a limit or without, the query must order the ties, or pages would not fit together.
        if leading.limit != nil || leading.sort != nil, leading.sort?.isPlain != false {
            let count: Int? = leading.limit.map { min($0, .max - leading.skip) + leading.skip }
            if let input = try await access.findFirst(count, in: collection ?? "", filter: filter, sort: leading.sort) {
                let isSorted: Bool = stages[matchCount...].first is SortStage
                return stream(from: matchCount + (isSorted ? 1 : 0), over: input, access: access)
            }
        }
        return stream(from: matchCount, over: try await access.find(in: collection ?? "", filter: filter), access: access)
    }

    /// Such a projection changes no count, and would keep an index from giving it.
    private mutating func dropProjectionsBeforeCounts() {
        for index in stages.indices.dropLast().reversed() where (stages[index] as? TransformStage)?.onlySelects == true {
            if stages[index + 1].fold?.onlyCounts == true { stages.remove(at: index) }
        }
    }

    /// If the pipeline takes its input in any order, that must not show in the order of its groups.
    private mutating func orderFirstGroups() {
        guard source == nil, !needsOrder, let index = stages.firstIndex(where: { $0.ordering != .passes }),
            var group = stages[index] as? GroupStage
        else { return }
        group.isKeyOrdered = true
        stages[index] = group
    }

    /// Tells each sort how many documents a later limit lets through.
    private mutating func limitSorts() {
        var needed: Int?
        for index in stages.indices.reversed() {
            switch stages[index] {
            case let limit as LimitStage: needed = min(needed ?? .max, limit.count)
            case let skip as SkipStage: needed = needed.map { min($0, .max - skip.count) + skip.count }
            case var sort as SortStage:
                sort.limit = needed.take()
                stages[index] = sort
            default: needed = nil
            }
        }
    }

    /// Tells the stages that copy documents which fields later ones read, and lets a `$lookup` do the work of its `$unwind`.
    private mutating func dropUnreadFields() throws {
        guard let first = stages.firstIndex(where: { $0 is UnwindStage || $0 is TransformStage }) else { return }
        var use = FieldUse.all
        for index in stages.indices[first...].reversed() {
            try charge(256)
            if !use.isAll, var transform = stages[index] as? TransformStage {
                transform.readFields = use.topLevelFields
                stages[index] = transform
            }
            if index > first || stages[index] is UnwindStage { stages[index].addFieldsRead(to: &use) }
            guard var unwind = stages[index] as? UnwindStage else { continue }
            unwind.kept = use
            if index > 0, var lookup = stages[index - 1] as? LookupStage, unwind.path.text.hasSameBytes(as: lookup.output.text) {
                lookup.unwind = unwind
                stages[index - 1] = lookup
                unwind.isAbsorbed = true
            }
            stages[index] = unwind
        }
    }

    private mutating func takeLeadingStages() throws {
        let filters = stages.prefix { $0 is MatchStage }.compactMap { ($0 as? MatchStage)?.filter }
        leading.filter = filters.count > 1 ? try Filter(all: filters) : filters.first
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
        if let group = try leadingGroup(), case .first = group.choice { leading.firstOfEach = group.path }
    }

    private func leadingGroup() throws -> FirstOfEach? {
        guard let group = laterStages.first as? GroupStage, leading.skip == 0, leading.limit == nil, leading.sort?.isPlain != false,
            leading.filter?.needsIndex != true
        else { return nil }
        return try FirstOfEach(group, after: leading.filter)
    }

    /// Sets `leading.firstOfEach` for a `$group` of `$last`, `$top` and the like, if an index has the order that this needs.
    ///
    /// Without the index, that sort would cost more than it saves.
    package mutating func sortForFirstOfEach(by indexes: @autoclosure () -> [PlannerIndex]) throws(DocumentError) {
        guard source == nil, leading.firstOfEach == nil else { return }
        try withDocumentError {
            guard let group = try leadingGroup() else { return }
            for index in indexes() {
                guard let order = try group.order(in: index, filter: leading.filter, sort: leading.sort) else { continue }
                if let sort = leading.sort { stages[leadingCount] = try group.unorderedStage(after: sort) }
                (leading.sort, leading.firstOfEach) = (order, group.path)
                return
            }
        }
    }
}
