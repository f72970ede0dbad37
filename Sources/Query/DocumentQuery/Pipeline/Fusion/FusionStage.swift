// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// `$rankFusion` and `$scoreFusion`: run several pipelines on one collection, and give each document once, by a combined score.
///
/// The inputs' documents are grouped by `_id` and then sorted, by the stages that users have. So they spill as those do.
struct FusionStage: Sendable {
    /// What one input says of a document.
    struct Vote {
        let rank: Int
        /// Nil if the input has no scores.
        let score: Double?
    }

    /// The least and the greatest score of each input, which are known before the first group is.
    private final class ScoreRanges {
        var ranges: [ClosedRange<Double>?]

        init(count: Int) { ranges = Array(repeating: nil, count: count) }
    }

    static let names: [String] = ["$rankFusion", "$scoreFusion"]

    private let options: FusionOptions
    private let group: GroupStage
    private let sort: SortStage
    private let context: QueryContext

    static func parser(_ name: String) -> SourceStage.Parse {
        { operand, outer in
            var context: QueryContext = outer
            context.metadata = Metadata()
            let stage: FusionStage = try FusionStage(FusionOptions(name, operand, context), context)
            return SourceStage(carrying: stage.options.hasDetails ? [.score, .scoreDetails] : [.score]) { collection, access in
                stage.stream(in: collection, access: access)
            }
        }
    }

    private init(_ options: FusionOptions, _ context: QueryContext) throws {
        (self.options, self.context) = (options, context)
        group = try GroupStage(["_id": "$id", "document": ["$first": "$document"], "votes": ["$push": "$vote"]], context)
        var scored: QueryContext = context
        scored.metadata = MetadataFlow.carried([.score])
        sort = try SortStage(["score": ["$meta": "score"], "_id": 1], scored)
    }

    private func stream(in collection: String, access: any CollectionAccess) -> any DocumentStream {
        let ranges: ScoreRanges = ScoreRanges(count: options.inputs.count)
        let inputs: [any DocumentStream] = options.inputs.indices.map { index in
            votes(
                of: index,
                over: DeferredStream { try await options.inputs[index].pipeline.stream(in: collection, access: access) },
                ranges
            )
        }
        let fused = group.stream(over: Concatenation(inputs), access: access).compactMap(in: context) { try fuse($0, ranges) }
        return sort.stream(over: fused, access: access)
    }

    /// Documents with equal sort keys share a rank, and the next one skips as many.
    private func votes(of index: Int, over documents: any DocumentStream, _ ranges: ScoreRanges) -> any DocumentStream {
        let input: FusionOptions.Input = options.inputs[index]
        var (count, rank, lastKey): (Int, Int, [UInt8]?) = (0, 0, nil)
        return documents.compactMap(in: context) { document in
            let key: [UInt8]? = try input.order?.key(of: document)
            let score: Double? = try input.score?(document)?.asDouble
            let stored: Document = MetadataFlow.stripped(document)
            guard let name = stored["_id"] else {
                throw DocumentError(
                    .badValue,
                    "a fusion tells documents apart by _id, which one lacks; keep that field in the view"
                )
            }
            // As bytes, since the request's collation must not join two documents.
            var id: [UInt8] = []
            try OrderedKey.meteredAppend(name, descending: false, collator: nil, to: &id)
            try charge(document: stored)
            count += 1
            if key == nil || key != lastKey { (rank, lastKey) = (count, key) }
            if let score, !score.isNaN {
                let range: ClosedRange<Double> = ranges.ranges[index] ?? score...score
                ranges.ranges[index] = min(range.lowerBound, score)...max(range.upperBound, score)
            }
            let vote: Value = [.integer(index), .integer(rank), score.map(Value.double) ?? .null]
            return ["id": .binary(subtype: 0, id), "document": .document(stored), "vote": vote]
        }
    }

    private func fuse(_ group: Document, _ ranges: ScoreRanges) throws -> Document {
        var votes: [Vote?] = Array(repeating: nil, count: options.inputs.count)
        try charge(16 * votes.count)
        for case let vote? in group["votes"]?.asArray?.map(\.asArray) ?? [] {
            guard let index = vote[0].asExactInt64, let rank = vote[1].asExactInt64 else { continue }
            // An input meets a document twice only if that has changed meanwhile.
            votes[Int(index)] = votes[Int(index)] ?? Vote(rank: Int(rank), score: vote[2].asDouble)
        }
        let document: Document = group["document"]?.asDocument ?? Document()
        let parts: [Double] = votes.indices.map { options.part(of: votes[$0], input: $0, among: ranges.ranges[$0]) }
        let score: Double = try options.combine(parts, of: document)
        var values: [(String, Value)] = [(Metadata.Kind.score.rawValue, .double(score))]
        if options.hasDetails {
            values.append((Metadata.Kind.scoreDetails.rawValue, options.details(of: score, votes: votes, parts: parts)))
        }
        return MetadataFlow.attaching(values, to: document)
    }
}
