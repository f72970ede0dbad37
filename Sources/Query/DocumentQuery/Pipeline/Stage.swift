// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// A parsed stage of a pipeline.
///
/// It holds no state, so it can run any number of times.
///
/// A stream reads at most one batch of its input for each batch that it gives, and gives an empty one if it has no result yet.
/// `$facet` relies on that to feed several pipelines in turn.
protocol Stage: Sendable {
    var ordering: StageOrdering { get }
    /// The top-level fields that it changes, if a filter on other fields may as well come before it.
    var changedFields: [String]? { get }

    /// Turns the fields that are read of its output into those that are read of its input. By default, all are.
    func addFieldsRead(to use: inout FieldUse)

    func stream(over input: any DocumentStream, access: any CollectionAccess) -> any DocumentStream
}

extension Stage {
    var changedFields: [String]? { nil }

    func addFieldsRead(to use: inout FieldUse) { use = .all }
}

/// What the order of a stage's input does to its output.
enum StageOrdering {
    /// Only the order of the output depends on it.
    case passes
    /// The documents depend on it.
    case shows
    /// Nothing that is promised depends on it.
    case hides
}

/// To add a stage, write its type and add one line here.
enum StageTable {
    typealias Parse = @Sendable (_ operand: Value, QueryContext) throws -> [any Stage]

    private static let parsers: [String: Parse] = [
        "$addFields": one(TransformStage.addFields),
        "$bucket": BucketStage.parse,
        "$bucketAuto": one(BucketAutoStage.init),
        "$count": one(CountStage.init),
        "$densify": one(DensifyStage.init),
        "$facet": one(FacetStage.init),
        "$fill": WindowStage.fill,
        "$graphLookup": one(GraphLookupStage.init),
        "$group": one(GroupStage.init),
        "$limit": one(LimitStage.init),
        "$lookup": one(LookupStage.init),
        "$match": one(MatchStage.init),
        "$merge": one(MergeStage.init),
        "$out": one(OutStage.init),
        "$project": one(TransformStage.project),
        "$redact": one(RedactStage.init),
        "$replaceRoot": one(TransformStage.replaceRoot),
        "$replaceWith": one(TransformStage.replaceWith),
        "$sample": one(SampleStage.init),
        "$set": one(TransformStage.addFields),
        "$setWindowFields": one(WindowStage.init),
        "$skip": one(SkipStage.init),
        "$sort": one(SortStage.init),
        "$sortByCount": GroupStage.sortByCount,
        "$unionWith": one(UnionStage.init),
        "$unset": one(TransformStage.unset),
        "$unwind": one(UnwindStage.init),
    ]

    static var names: [String] { Array(parsers.keys) }

    /// Stages of MongoDB that Tholos does not have.
    private static let unsupported: [String: ErrorCode] = [
        "$listClusterCatalog": 115, "$listSampledQueries": 115,
        "$listSessions": 115, "$listLocalSessions": 115,
        "$planCacheStats": 115, "$querySettings": 115, "$queryStats": 115,
    ]

    private static func one(_ parse: @escaping @Sendable (Value, QueryContext) throws -> any Stage) -> Parse {
        { [try parse($0, $1)] }
    }

    /// The only field of a stage's document.
    static func field(of specification: Value) throws -> Field {
        guard let document = specification.asDocument else {
            throw DocumentError(.typeMismatch, "a pipeline", needs: "documents as its stages", got: specification)
        }
        guard let field = document.first, document.count(where: { _ in true }) == 1 else {
            throw DocumentError(40323, "a stage", needs: "exactly one field", got: specification)
        }
        return field
    }

    static func parse(_ field: Field, _ context: QueryContext) throws -> [any Stage] {
        try charge(256 + field.bytes.count / 4)
        if let parse = parsers[field.name] { return try parse(field.value, context) }
        if let code = unsupported[field.name] { throw DocumentError(code, "the stage \(field.name) is not supported") }
        guard field.name != "$changeStream" else {
            throw DocumentError(40602, "$changeStream must be the first stage of an aggregate command's own pipeline")
        }
        guard field.name != "$changeStreamSplitLargeEvent" else {
            throw DocumentError(.illegalOperation, "\(field.name) can only end a $changeStream pipeline")
        }
        if SourceStage.parsers[field.name] != nil {
            throw DocumentError(
                FusionStage.names.contains(field.name) ? 10_170_100 : 40602,
                "\(field.name) must be the first stage"
            )
        }
        throw DocumentError(40324, "Unrecognized pipeline stage name: \(field.name.excerpt)")
    }
}
