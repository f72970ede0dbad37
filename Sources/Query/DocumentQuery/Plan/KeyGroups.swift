// SPDX-License-Identifier: Apache-2.0

package import BSON
package import Bytes

/// A path for each of whose values a command needs only the first document.
package struct GroupedPath: Sendable {
    let path: QueryPath
    /// For `distinct`, each element of an array is a value, and a missing field has none.
    let isDistinct: Bool

    package init(firstOfEach path: QueryPath) { (self.path, isDistinct) = (path, false) }

    package init(distinct key: String) { (path, isDistinct) = (QueryPath(text: key), true) }
}

/// Divides the terms of an index into runs with one value of a `GroupedPath`, so that a scan jumps from run to run.
package struct KeyGroups: Sendable {
    private let layout: KeyLayout
    private let field: Int
    /// Set if the keys of missing fields and empty arrays stand for no value.
    private let distinctPath: FieldPath?
    /// Its components.
    private let distinctNames: [[UInt8]]

    private init(_ layout: KeyLayout, field: Int, distinctNames: [[UInt8]]) {
        self.layout = layout
        self.field = field
        self.distinctNames = distinctNames
        distinctPath = distinctNames.isEmpty ? nil : FieldPath(distinctNames)
    }

    /// Nil if the source is malformed.
    package init?(source: Document) {
        guard let layout = KeyLayout(source: source["descending"]), let field = KeyLayout.field(source: source["field"]),
            case .binary(_, let path)? = source["distinct"]
        else { return nil }
        let names: [[UInt8]] = path.split(separator: 0, omittingEmptySubsequences: false).dropLast().map(Array.init)
        self.init(layout, field: field, distinctNames: names)
    }

    /// What a replica needs to make the same groups.
    package var source: Document {
        [
            "descending": layout.source, "field": .integer(field),
            "distinct": .binary(subtype: 0, distinctNames.flatMap { $0 + [0] }),
        ]
    }

    /// The length of the prefix that a document's run shares; nil if the document lacks the run's value.
    package func prefixLength(of term: ByteView, document: ByteView) -> Int? {
        var fields: KeyFields = KeyFields(term, layout)
        guard let start = fields.offset(of: field), let end = fields.offset(of: field + 1) else { return nil }
        guard let distinctPath else { return end }
        switch layout.isDescending(field) ? ~term[start] : term[start] {
        case BSONType.undefined.rank: return nil
        case BSONType.null.rank:
            guard case .null = distinctPath.value(in: document) else { return nil }
            return end
        default: return end
        }
    }

    /// A plan that jumps; nil unless the bounds of an index decide the filter, and fix the fields before the path.
    ///
    /// - Parameter jumps: false for the same scan without jumps, which has the same first documents.
    static func plan(
        _ grouped: GroupedPath,
        on index: PlannerIndex,
        _ analyzed: AnalyzedFilter,
        sort: SortOrder?,
        jumps: Bool
    ) -> QueryPlan? {
        let (definition, parts): (IndexDefinition, [KeyPattern.Part]) = (index.definition, index.definition.pattern.parts)
        guard let field = parts.firstIndex(where: { $0.path == grouped.path && !$0.isHashed }), !grouped.path.hasPosition,
            Collation.areSame(analyzed.filter.collator, definition.collation)
        else { return nil }
        let isLast: Bool = field == parts.count - 1
        // Of strings that collate alike, `distinct` gives that of the lowest `_id`. Unique values leave nothing to jump over.
        guard isLast ? !definition.isUnique && !definition.isID : !grouped.isDistinct || definition.collation == nil else {
            return nil
        }
        let candidate: IndexCandidate = IndexCandidate(index, filter: analyzed, sort: sort)
        let plan: QueryPlan = QueryPlan(candidate, analyzed, sort: sort)
        guard candidate.isComplete || (grouped.isDistinct && definition.partialFilter == nil), plan.isSorted,
            candidate.alternatives.allSatisfy({ $0.fields.count >= field && $0.fields.prefix(field).allSatisfy(\.hasOnlyPoints) }),
            case .index(var scan) = plan.access, let proving = scan.provingFields, scan.keyFilter == nil, scan.ranges.count <= 1024
        else { return nil }
        // Bounds on an array would hide its other elements.
        let allowsArrays: Bool =
            grouped.isDistinct && candidate.alternatives.allSatisfy { $0.fields.count == field }
            && !parts[..<field].contains { $0.path.components[0] == grouped.path.components[0] }
        var singleValued: UInt32 = allowsArrays ? 0 : 1 << field
        // With an array in the sort, the first document of a run is not the one that `$last` or `$max` wants.
        for (number, part) in parts.enumerated() where sort?.pattern.parts.contains(where: { $0.path == part.path }) == true {
            singleValued |= 1 << number
        }
        guard singleValued & index.multikeyFields == 0 else { return nil }
        scan.singleValuedFields |= proving | singleValued
        let names: [[UInt8]] = grouped.isDistinct ? grouped.path.components : []
        if jumps { scan.groups = KeyGroups(KeyLayout(definition.pattern), field: field, distinctNames: names) }
        plan.access = .index(scan)
        return plan
    }
}
