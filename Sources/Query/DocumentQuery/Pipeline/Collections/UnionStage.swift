// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// `$unionWith`: appends the documents of another collection.
struct UnionStage: Stage {
    private let collection: String?
    private let pipeline: Pipeline
    var ordering: StageOrdering { .passes }

    init(_ operand: Value, _ context: QueryContext) throws {
        let parameters = Parameters(["coll": nil, "pipeline": nil], notDocument: .failedToParse, unknown: .unknownField)
        let given = try parameters.read(operand.type == .string ? ["coll": operand] : operand, of: "$unionWith")
        if let name = given[0].nonNull, name.type != .string {
            throw DocumentError(.typeMismatch, "$unionWith", needs: "a string as coll", got: name)
        }
        let stages = try Pipeline.subpipeline(given[1], of: "$unionWith", else: 31441)
        collection = try Pipeline.collection(given[0].nonNull, for: stages, of: "$unionWith")
        pipeline = try Pipeline(stages: stages, context: context)
    }

    func addFieldsRead(to _: inout FieldUse) {}

    func stream(over input: any DocumentStream, access: any CollectionAccess) -> any DocumentStream {
        Concatenation([input, DeferredStream { try await pipeline.stream(in: collection, access: access) }])
    }
}
