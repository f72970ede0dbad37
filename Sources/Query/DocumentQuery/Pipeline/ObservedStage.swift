// SPDX-License-Identifier: Apache-2.0

package import BSON

/// A running stage that counts its results, for `explain`.
package final class ObservedStage: DocumentStream {
    /// The stage as it runs, which may have been moved or split.
    package let specification: Document
    package private(set) var returnedCount: Int = 0
    private let stream: any DocumentStream

    package init(_ specification: Document, _ stream: any DocumentStream) {
        self.specification = specification
        self.stream = stream
    }

    package var spills: SpillCounts? { stream.spills }

    package func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        let batch: [Document]? = try await stream.next(wanted: wanted)
        returnedCount += batch?.count ?? 0
        return batch
    }

    /// Chains the stages of a pipeline that follow its leading ones.
    ///
    /// `$out` and `$merge` only pass their input on.
    ///
    /// - Parameters:
    ///   - pipeline: parsed from `specifications`.
    ///   - specifications: as the client sent them.
    ///   - input: the result of the leading stages.
    ///   - access: called once for each stage, in order.
    package static func chain(
        _ pipeline: Pipeline,
        _ specifications: [Value],
        over input: any DocumentStream,
        access: () -> any CollectionAccess
    ) -> [ObservedStage] {
        var unused: [Document] = specifications.compactMap(\.asDocument)
        var chain: [ObservedStage] = []
        for stage in pipeline.laterStages {
            let (source, access): (any DocumentStream, any CollectionAccess) = (chain.last ?? input, access())
            let stream: any DocumentStream =
                stage is OutStage || stage is MergeStage ? source : stage.stream(over: source, access: access)
            chain.append(ObservedStage(specification(of: stage, &unused), stream))
        }
        return chain
    }

    /// Parsed stages do not keep their text, so most are paired with the next unused specification of their kind.
    private static func specification(of stage: any Stage, _ unused: inout [Document]) -> Document {
        let names: [String]
        switch stage {
        case let match as MatchStage: return ["$match": .document(match.filter.source)]
        case let sort as SortStage:
            return [
                "$sort": .document(
                    Document([("sortKey", .document(sort.order.source))] + (sort.limit.map { [("limit", .integer($0))] } ?? []))
                )
            ]
        case let limit as LimitStage: return ["$limit": .integer(limit.count)]
        case let skip as SkipStage: return ["$skip": .integer(skip.count)]
        case let group as GroupStage where group.source != nil: return ["$group": group.source ?? .null]
        case is GroupStage: names = ["$bucket"]
        case let transform as TransformStage:
            // An earlier projection may have been dropped.
            if let own = transform.fields?.array, let place = unused.firstIndex(where: { $0.first?.container?.array == own }) {
                if unused[place].first?.name == "$project", transform.dropsFields { return unused.remove(at: place) }
            }
            names = ["$project", "$addFields", "$set", "$unset", "$replaceRoot", "$replaceWith", "$fill"]
        case is WindowStage: names = ["$setWindowFields", "$fill"]
        case is UnionStage: names = ["$unionWith"]
        default:
            let name: String = String("\(type(of: stage))".dropLast("Stage".count))
            names = ["$" + name.prefix(1).lowercased() + name.dropFirst()]
        }
        guard let place = unused.firstIndex(where: { names.contains($0.first?.name ?? "") }) else { return [names[0]: [:]] }
        return unused.remove(at: place)
    }
}
