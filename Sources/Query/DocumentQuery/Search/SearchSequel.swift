// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// What the stages after a `$search` need of it. They are parsed later, which finds their mistakes before it runs.
struct SearchSequel {
    /// The stages that give one document for each, in the same order.
    private static let reshaping: Set<String> = ["$project", "$addFields", "$set", "$unset"]

    /// Whether they use `$$SEARCH_META`.
    let wantsSummary: Bool
    /// Whether they use `{$meta: "searchSequenceToken"}`.
    let wantsTokens: Bool
    /// Those of the `$match` stages that see its documents as they are.
    let filters: [Document]
    /// How many documents they need at most, of those that pass `filters`.
    let limit: Int?

    init(_ stages: ArraySlice<Field>) {
        wantsSummary = stages.contains(where: MetadataFlow.mentionsSearchSummary)
        wantsTokens = stages.contains(where: Self.mentionsToken)
        filters = Self.filters(in: stages)
        limit = Self.limit(of: stages.dropFirst(filters.count))
    }

    /// The filters, for a search to test them first; nil if one may use variables, or decide otherwise the second time.
    func repeatableFilters(_ context: QueryContext) throws(DocumentError) -> [Filter]? {
        let parsed: [Filter] = filters.compactMap { try? Filter($0, context: context, allows: []) }
        try charge(0)
        return parsed.count == filters.count ? parsed : nil
    }

    private static func filters(in stages: ArraySlice<Field>) -> [Document] {
        stages.prefix { $0.name == "$match" }.compactMap { $0.value.asDocument?.detached }
    }

    private static func limit(of stages: ArraySlice<Field>) -> Int? {
        var skipped: Int = 0
        for stage in stages where !reshaping.contains(stage.name) {
            guard let count = stage.value.asExactInt64, (0..<1 << 40).contains(count) else { return nil }
            guard stage.name == "$skip" else { return stage.name == "$limit" ? skipped + Int(count) : nil }
            skipped += Int(count)
        }
        return nil
    }

    private static func mentionsToken(_ field: Field) -> Bool {
        field.name == "$meta" && field.value.asString == Metadata.Kind.searchSequenceToken.rawValue
            || field.container?.contains(where: mentionsToken) == true
    }
}
