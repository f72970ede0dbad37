// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// Moves the conditions of `$match` in front of stages that do not affect them, so that indexes can serve them.
enum MatchPushdown {
    static func apply(to stages: [any Stage], _ context: QueryContext) throws -> [any Stage] {
        var result: [any Stage] = []
        for stage in stages {
            // Splitting filters must not multiply the stages without bound.
            guard let match = stage as? MatchStage, result.count < Pipeline.stageCountMax else {
                result.append(stage)
                continue
            }
            let conditions = try conjuncts(of: match.filter.source).map {
                (condition: $0, position: try position(of: $0, in: result))
            }
            let positions = Set(conditions.map(\.position)).sorted(by: >)
            if positions.count == 1 { result.insert(match, at: positions[0]) }
            for position in positions where positions.count > 1 {
                try charge(conditions.count)
                let moved = conditions.filter { $0.position == position }.map { Value.document($0.condition) }
                result.insert(try MatchStage(["$and": .array(moved)], context), at: position)
            }
        }
        return result
    }

    private static func conjuncts(of filter: Document) -> [Document] {
        filter.flatMap { field in
            field.name == "$and" ? branches(of: field).flatMap(conjuncts) : [[field.name: field.value]]
        }
    }

    private static func branches(of field: Field) -> [Document] { field.value.asArray?.compactMap(\.asDocument) ?? [] }

    /// The earliest place for a condition.
    ///
    /// It stays behind earlier filters, which may guard it.
    private static func position(of condition: Document, in stages: [any Stage]) throws -> Int {
        let tested = fields(of: condition)
        try charge(64 + 16 * stages.count)
        var position = stages.count
        for (index, stage) in stages.enumerated().reversed() where tested == nil || !(stage is MatchStage) {
            guard try isUnaffected(tested, by: stage) else { break }
            position = index
        }
        return position
    }

    private static func isUnaffected(_ tested: [String]?, by stage: any Stage) throws -> Bool {
        if let kept = (stage as? TransformStage)?.keptFields {
            return try tested?.allSatisfy { name in
                try charge(kept.count)
                return kept.contains { $0.hasSameBytes(as: name) }
            } == true
        }
        guard let changed = stage.changedFields else { return false }
        return try changed.isEmpty
            || tested?.allSatisfy { name in
                try charge(changed.count)
                return !changed.contains(name)
            } == true
    }

    /// The top-level fields that a filter tests; nil if it may look at any.
    private static func fields(of filter: Document) -> [String]? {
        var names: [String] = []
        for field in filter {
            guard field.name.startsWithDollar else {
                names.append(field.name.firstPathPart)
                continue
            }
            guard ["$and", "$or", "$nor"].contains(field.name) else { return nil }
            for branch in branches(of: field) {
                guard let inner = fields(of: branch) else { return nil }
                names += inner
            }
        }
        return names
    }
}

extension String {
    var firstPathPart: String { String(decoding: utf8.prefix { $0 != UInt8(ascii: ".") }, as: UTF8.self) }
}
