// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// The arguments of `$rankFusion` or `$scoreFusion`.
struct FusionOptions: Sendable {
    struct Input: Sendable {
        let name: String
        /// Its documents keep their metadata.
        let pipeline: Pipeline
        /// That of its documents; nil for `$scoreFusion`.
        let order: SortOrder?
        let score: Metadata.Source?
        var weight: Double = 1
    }

    enum Normalization: String {
        case none, sigmoid, minMaxScaler
    }

    private static let inputCountMax: Int = 100
    /// They choose and order documents, and change none.
    private static let selectingStages: Set<String> = [
        "$match", "$sort", "$limit", "$skip", "$sample", "$geoNear", SearchStage.name, VectorSearchStage.name,
    ]

    /// In the order of their names.
    private(set) var inputs: [Input] = []
    /// Nil for `$rankFusion`.
    private(set) var normalization: Normalization?
    /// It reads the fields `parts` and `document`.
    private(set) var expression: (node: ExpressionNode, source: Value)?
    let hasDetails: Bool
    private let name: String

    private var isByRank: Bool { name == "$rankFusion" }

    init(_ name: String, _ operand: Value, _ context: QueryContext) throws {
        self.name = name
        let given: [Value?] = try Parameters(
            ["input": .missingField, "combination": nil, "scoreDetails": nil],
            notDocument: .failedToParse,
            unknown: .unknownField
        ).read(operand, of: name)
        guard let hasDetails = (given[2].nonNull ?? false).asBool else {
            throw DocumentError(.typeMismatch, name, needs: "true or false as scoreDetails", got: given[2])
        }
        self.hasDetails = hasDetails
        try readInput(given[0] ?? .null, context)
        if let combination = given[1].nonNull { try readCombination(combination, context) }
    }

    private mutating func readInput(_ operand: Value, _ context: QueryContext) throws {
        let parameters: Parameters =
            isByRank
            ? Parameters(["pipelines": .missingField], notDocument: .typeMismatch, unknown: .unknownField)
            : Parameters(
                ["pipelines": .missingField, "normalization": .missingField],
                notDocument: .typeMismatch,
                unknown: .unknownField
            )
        let given: [Value?] = try parameters.read(operand, of: "\(name).input")
        if !isByRank {
            guard let known = given[1]?.asString.flatMap(Normalization.init) else {
                let code: ErrorCode = given[1]?.type == .string ? .badValue : .typeMismatch
                throw DocumentError(code, name, needs: "\"none\", \"sigmoid\" or \"minMaxScaler\" as normalization", got: given[1])
            }
            normalization = known
        }
        guard let pipelines = given[0]?.asDocument.map(Array.init) else {
            throw DocumentError(.typeMismatch, name, needs: "a document of named pipelines", got: given[0])
        }
        guard (1...Self.inputCountMax).contains(pipelines.count) else {
            throw DocumentError(.badValue, "\(name) needs 1 to \(Self.inputCountMax) input pipelines, got \(pipelines.count)")
        }
        for field in pipelines.sorted(by: { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) }) {
            guard inputs.last?.name.hasSameBytes(as: field.name) != true else {
                throw DocumentError(isByRank ? 9_921_000 : 9_402_203, "\(name) has two pipelines named \(field.name.excerpt)")
            }
            inputs.append(try input(field, context))
        }
    }

    private func input(_ field: Field, _ outer: QueryContext) throws -> Input {
        try ExpressionPath.checkName(field.name)
        let subject: String = "the pipeline \(field.name.excerpt) of \(name)"
        guard let specifications = field.value.asArray else {
            throw DocumentError(.typeMismatch, subject, needs: "to be an array", got: field.value)
        }
        let stages: [Field] = try specifications.map(StageTable.field)
        guard let first = stages.first else { throw DocumentError(isByRank ? 9_834_300 : 9_402_503, "\(subject) is empty") }
        for stage in stages {
            guard !FusionStage.names.contains(stage.name) else {
                throw DocumentError(isByRank ? 10_473_002 : 10_473_003, "\(subject) cannot have another \(stage.name)")
            }
            guard stage.name != "$score" else { throw DocumentError(115, "the stage $score is not supported") }
            let addsFields: Bool =
                stage.name == "$geoNear"
                && stage.subdocument?.contains { ["distanceField", "includeLocs"].contains($0.name) } == true
            guard Self.selectingStages.contains(stage.name), !addsFields else {
                throw DocumentError(
                    isByRank ? 9_191_103 : 9_402_502,
                    "\(subject) must not change documents, as \(stage.name.excerpt) does here; put that behind \(name)"
                )
            }
        }
        var context: QueryContext = outer
        context.metadata.isReturned = true
        let pipeline: Pipeline = try Pipeline(stages: specifications, context: context)
        let kind: Metadata.Kind? = MetadataFlow.kind(searchedBy: stages)
        let source: Metadata.Source? = kind.flatMap { MetadataFlow.carried([$0]).sources[$0] }
        let score: Metadata.Source? = kind == .geoNearDistance ? nil : source
        guard isByRank else {
            guard score != nil else {
                throw DocumentError(9_402_500, "\(subject) has no scores; begin it with $search, $vectorSearch or $text")
            }
            return Input(name: field.name, pipeline: pipeline, order: nil, score: score)
        }
        guard let order = pipeline.lastSort ?? (first.name == "$match" ? nil : source.map(SortOrder.init(by:))) else {
            throw DocumentError(
                9_191_100,
                "\(subject) has no order; add a $sort, or begin it with $search, $vectorSearch or $geoNear"
            )
        }
        return Input(name: field.name, pipeline: pipeline, order: order, score: score)
    }

    private mutating func readCombination(_ operand: Value, _ context: QueryContext) throws {
        let parameters: Parameters =
            isByRank
            ? Parameters(["weights": .missingField], notDocument: .typeMismatch, unknown: .unknownField)
            : Parameters(["weights": nil, "method": nil, "expression": nil], notDocument: .typeMismatch, unknown: .unknownField)
        let given: [Value?] = try parameters.read(operand, of: "\(name).combination")
        if let weights = given[0].nonNull { try readWeights(weights) }
        guard !isByRank else { return }
        let method: Value = given[1].nonNull ?? "avg"
        guard method == "avg" || method == "expression" else {
            let code: ErrorCode = method.type == .string ? .badValue : .typeMismatch
            throw DocumentError(code, name, needs: "\"avg\" or \"expression\" as method", got: method)
        }
        guard (method == "expression") == (given[2] != nil) else {
            throw DocumentError(10_017_300, "\(name) takes an expression if and only if its method is \"expression\"")
        }
        guard let source = given[2] else { return }
        guard given[0].nonNull == nil else { throw DocumentError(10_017_301, "\(name) takes an expression or weights, not both") }
        let variables: [(String, Value)] = inputs.enumerated().map { ($1.name, ["$arrayElemAt": ["$parts", .integer($0)]]) }
        let body: Value = ["$let": ["vars": .document(Document(variables + [("CURRENT", "$document")])), "in": source]]
        expression = (try ExpressionParser(context).parse(body), source)
    }

    private mutating func readWeights(_ operand: Value) throws {
        guard let weights = operand.asDocument.map(Array.init) else {
            throw DocumentError(.typeMismatch, name, needs: "a document as weights", got: operand)
        }
        guard weights.count <= inputs.count else {
            throw DocumentError(9_460_301, "\(name) has \(weights.count) weights for \(inputs.count) pipelines")
        }
        var weighted: Set<Int> = []
        for field in weights {
            let subject: String = "the weight \(field.name.excerpt) of \(name)"
            guard let index = inputs.firstIndex(where: { $0.name.hasSameBytes(as: field.name) }) else {
                throw DocumentError(9_967_500, "\(subject) names no input pipeline")
            }
            guard weighted.insert(index).inserted else { throw DocumentError(9_967_401, "\(subject) is given twice") }
            guard let weight = field.value.asDouble else {
                throw DocumentError(13118, subject, needs: "a number", got: field.value)
            }
            guard weight >= 0 else { throw DocumentError(9_460_300, subject, needs: "a number of 0 or more", got: field.value) }
            inputs[index].weight = weight
        }
    }
}
