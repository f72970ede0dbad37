// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Glibc

/// MongoDB's formulas for the score of a fusion.
extension FusionOptions {
    /// It keeps the first few ranks of one input from outweighing all others.
    private static var rankOffset: Double { 60 }

    /// What an input adds to the score of a document; 0 if it lacks that.
    ///
    /// - Parameter range: that of the input's scores.
    func part(of vote: FusionStage.Vote?, input: Int, among range: ClosedRange<Double>?) -> Double {
        guard let vote else { return 0 }
        let weight: Double = inputs[input].weight
        guard let normalization else { return weight * (1 / (Self.rankOffset + Double(vote.rank))) }
        guard let score = vote.score else { return 0 }
        switch normalization {
        case .none: return weight * score
        case .sigmoid: return weight * (1 / (1 + exp(-score)))
        case .minMaxScaler:
            guard let range, range.lowerBound < range.upperBound else { return 0 }
            return weight * ((score - range.lowerBound) / (range.upperBound - range.lowerBound))
        }
    }

    func combine(_ parts: [Double], of document: Document) throws -> Double {
        guard let expression else { return parts.reduce(0, +) / (normalization == nil ? 1 : Double(parts.count)) }
        let value: Value? = try expression.node.finalValue(in: [
            "parts": .array(parts.map(Value.double)), "document": .document(document),
        ])
        guard let score = value?.asDouble else {
            throw DocumentError(.typeMismatch, "the expression of $scoreFusion", needs: "to give a number", got: value)
        }
        return score
    }

    /// The value of `{$meta: "scoreDetails"}`.
    func details(of score: Double, votes: [FusionStage.Vote?], parts: [Double]) -> Value {
        let details: [Value] = inputs.indices.map { index in
            let (vote, weight): (FusionStage.Vote?, Value) = (votes[index], .double(inputs[index].weight))
            var fields: [(String, Value)] = [("inputPipelineName", .string(inputs[index].name))]
            if normalization != nil {
                fields += [("inputPipelineRawScore", vote?.score.map(Value.double) ?? 0), ("weight", weight)]
                fields.append(("value", vote == nil ? 0 : .double(parts[index])))
            } else if let vote {
                fields += [("rank", .integer(vote.rank)), ("weight", weight)] + (vote.score.map { [("value", .double($0))] } ?? [])
            } else {
                fields.append(("rank", "NA"))
            }
            return .document(Document(fields + (vote == nil ? [] : [("details", [])])))
        }
        guard let normalization else {
            let description: Value = "the sum of weight / (60 + rank) over the input pipelines that have the document"
            return ["value": .double(score), "description": description, "details": .array(details)]
        }
        let combination: Value =
            expression.map { ["method": "custom expression", "expression": .string(ExtendedJSON.text($0.source))] } ?? [
                "method": "average"
            ]
        return [
            "value": .double(score), "description": "the combination of the normalized scores of the input pipelines",
            "normalization": .string(normalization.rawValue), "combination": combination, "details": .array(details),
        ]
    }
}
