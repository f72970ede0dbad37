// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// A `$group` on one path whose result depends on one document for each value of that path.
struct FirstOfEach {
    /// Which document of a group counts.
    enum Choice {
        case first, last
        /// The first in this order, as for `$top`.
        case best([KeyPattern.Part])
    }

    let path: QueryPath
    let choice: Choice
    private let stage: GroupStage

    /// Nil if the stage needs more documents.
    ///
    /// - Parameter filter: what the stage's input matches.
    init?(_ stage: GroupStage, after filter: Filter?) throws {
        guard let fields = stage.source?.asDocument, let path = try stage.keyPath?.input else { return nil }
        let calls: [Field] = fields.filter { $0.name != "_id" }.compactMap { $0.subdocument?.first }
        (self.path, self.stage) = (QueryPath(path), stage)
        if calls.allSatisfy({ $0.name == "$first" }) {
            choice = .first
        } else if calls.allSatisfy({ $0.name == "$last" }) {
            choice = .last
        } else {
            guard let order = try Self.order(of: calls[0], after: filter, stage.context) else { return nil }
            for call in calls.dropFirst() {
                let other: [KeyPattern.Part]? = try Self.order(of: call, after: filter, stage.context)
                guard other?.map(\.path) == order.map(\.path), other?.map(\.isDescending) == order.map(\.isDescending) else {
                    return nil
                }
            }
            choice = .best(order)
        }
    }

    /// The stage with `$bottom` in place of `$last`, so that it is right for input in any order.
    ///
    /// `$first` after the reversed sort would not be: arrays sort by their least element one way and their greatest the other.
    func unorderedStage(after sort: SortOrder) throws -> GroupStage {
        let fields: [(String, Value)] = (stage.source?.asDocument ?? Document()).map { field in
            guard field.name != "_id" else { return (field.name, field.value) }
            return (field.name, ["$bottom": ["sortBy": .document(sort.source), "output": field.subdocument?["$last"] ?? .null]])
        }
        return try GroupStage(.document(Document(fields)), stage.context)
    }

    /// The sort that puts the chosen document of each group first, if the index gives that order.
    ///
    /// That holds only without arrays in the sort's fields, which the scan must verify before it leaves documents out.
    func order(in index: PlannerIndex, filter: Filter?, sort: SortOrder?) throws -> SortOrder? {
        let definition: IndexDefinition = index.definition
        // The sort decides between ties, so where those can show it may depend on nothing but definitions.
        let isServed: Bool = stage.fields.needsOrder || index.isAvailable && index.multikeyFields == 0
        guard isServed, !definition.isID, !definition.isHidden, !definition.isSparse,
            definition.partialFilter == nil,
            definition.keyPattern.allSatisfy({ $0.type.isNumber }), definition.wildcard == nil,
            Collation.areSame(stage.context.collator, definition.collation)
        else { return nil }
        let fixed: [QueryPath] = (filter?.root.conjuncts ?? []).compactMap {
            if case .field(let test) = $0, test.equality != nil { test.path } else { nil }
        }
        let parts: ArraySlice<KeyPattern.Part> = definition.pattern.parts.drop { $0.path != path && fixed.contains($0.path) }
        guard let first = parts.first, first.path == path else { return nil }
        var wanted: [KeyPattern.Part]
        switch (choice, sort) {
        case (.last, let sort?): wanted = sort.pattern.parts.map(\.reversed)
        case (.best(let order), nil): wanted = order
        default: return nil
        }
        if wanted.first?.path != path {
            wanted.insert(parts.dropFirst().first?.isDescending == wanted[0].isDescending ? first : first.reversed, at: 0)
        }
        let isBackward: Bool = wanted[0].isDescending != first.isDescending
        guard wanted.count <= parts.count,
            zip(wanted, parts).allSatisfy({ $0.path == $1.path && ($0.isDescending != $1.isDescending) == isBackward })
        else { return nil }
        return try SortOrder(Document(wanted.map { ($0.path.text, $0.isDescending ? -1 : 1) }), context: stage.context)
    }

    /// The order in which the first document decides an accumulator.
    private static func order(of call: Field, after filter: Filter?, _ context: QueryContext) throws -> [KeyPattern.Part]? {
        switch call.name {
        case "$top", "$bottom":
            let order: SortOrder = try SortOrder(call.subdocument?["sortBy"]?.asDocument ?? Document(), context: context)
            guard order.isPlain else { return nil }
            return call.name == "$top" ? order.pattern.parts : order.pattern.parts.map(\.reversed)
        case "$min", "$max":
            guard case .field(let argument?) = try ExpressionParser(context).parse(call.value) else { return nil }
            // These ignore null, which a sort does not, so the filter must exclude it.
            let path: QueryPath = QueryPath(argument)
            for case .field(let test) in filter?.root.conjuncts ?? [] where test.path == path && !test.condition.matchesMissing {
                guard let bounds = test.condition.bounds, !bounds.overlaps(.null), !bounds.overlaps(.undefined) else { continue }
                return [KeyPattern.Part(path: path, isDescending: call.name == "$max")]
            }
            return nil
        default: return nil
        }
    }
}

extension GroupStage {
    /// If the key is `"$path"` or an object of only that: the path in the input, and where its value is in the output.
    var keyPath: (input: ExpressionPath, output: [String])? {
        get throws {
            guard let id = source?.asDocument?["_id"] else { return nil }
            let part: Field? = id.asDocument?.count(where: { _ in true }) == 1 ? id.asDocument?.first : nil
            guard part?.name.startsWithDollar != true, case let text = part?.value ?? id, text.type == .string,
                case .field(let path?) = try ExpressionParser(context).parse(text)
            else { return nil }
            return (path, ["_id"] + (part.map { [$0.name] } ?? []))
        }
    }
}

extension QueryPath {
    init(_ path: ExpressionPath) { self.init(components: path.parts.map { Array($0.utf8) }) }
}

extension SortOrder {
    /// Whether it sorts by stored fields only.
    var isPlain: Bool { !isEmpty && natural == nil && random == nil && !isComputed }
}

extension KeyPattern.Part {
    fileprivate var reversed: KeyPattern.Part { KeyPattern.Part(path: path, isDescending: !isDescending) }
}
