// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// Moves `$sort`, `$skip` and `$limit` in front of stages that do not affect them.
///
/// Then an index can serve them, and only the documents of one page are joined or reshaped.
enum SortPushdown {
    static func apply(to stages: [any Stage], _ context: QueryContext) throws -> [any Stage] {
        var result: [any Stage] = []
        for (index, stage) in stages.enumerated() {
            if stage is LimitStage || stage is SkipStage {
                try charge(4 * index)
                result.insert(stage, at: result.lastIndex { !$0.keepsCount }.map { $0 + 1 } ?? 0)
            } else if let sort = stage as? SortStage, sort.order.isPlain, result.contains(where: { !($0 is MatchStage) }) {
                try charge(16 * stages.count)
                let isLimited: Bool = stages[(index + 1)...].first { !$0.keepsCount && !($0 is SkipStage) } is LimitStage
                let (position, paths) = try place(of: sort.order, in: result, mayGrow: isLimited && context.allowsDiskUse)
                let fields: [(String, Value)] = zip(paths, sort.order.source).map { ($0.text, $1.value) }
                let isRenamed: Bool = paths != sort.order.pattern.parts.map(\.path)
                result.insert(isRenamed ? try SortStage(.document(Document(fields)), context) : sort, at: position)
            } else {
                result.append(stage)
            }
        }
        return result
    }

    /// The best place for a sort, and its paths there.
    ///
    /// - Parameter mayGrow: whether the sort may get more or larger documents than it would have.
    private static func place(of order: SortOrder, in stages: [any Stage], mayGrow: Bool) throws -> (Int, [QueryPath]) {
        var paths: [QueryPath] = order.pattern.parts.map(\.path)
        var best: (Int, [QueryPath]) = (stages.count, paths)
        var (passesFilter, passesJoin): (Bool, Bool) = (false, false)
        for index in stages.indices.dropFirst(stages.prefix { $0 is MatchStage }.count).reversed() {
            let stage: any Stage = stages[index]
            guard stage.keepsCount || stage is MatchStage || stage is UnwindStage else { return best }
            if let transform = stage as? TransformStage, transform.fields == nil || (transform.dropsFields && !mayGrow) {
                return best
            }
            if !(stage is MatchStage) {
                let inputs: [QueryPath] = try paths.compactMap(stage.inputPath)
                guard Set(inputs.map(\.components)).count == paths.count else { return best }
                paths = inputs
            }
            passesFilter = passesFilter || !stage.keepsCount
            passesJoin = passesJoin || stage is LookupStage
            if !passesFilter { best = (index, paths) }
        }
        // In front of a filter the limit no longer bounds the sort. That pays if it saves joins and an index may give the order.
        // The sort then sees documents that would have been dropped, so it must be one that no array makes fail.
        let isInfallible: Bool = paths.count { !$0.isID } <= 1 && !paths.contains(where: \.hasPosition)
        return passesJoin && mayGrow && isInfallible ? (stages.prefix { $0 is MatchStage }.count, paths) : best
    }
}

extension Stage {
    /// Whether it gives exactly one document for each that it gets, whatever the others are.
    fileprivate var keepsCount: Bool { self is TransformStage || self is LookupStage || self is GraphLookupStage }
}
