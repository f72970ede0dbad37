// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// `$setWindowFields`: computes fields from the neighbours of each document in its sorted partition.
struct WindowStage: Stage {
    private let operand: Value
    private let partitionKey: ExpressionNode
    private let order: SortOrder
    private let outputs: [(path: ExpressionPath, function: WindowFunction)]
    private let context: QueryContext
    var ordering: StageOrdering { .shows }

    init(_ operand: Value, _ context: QueryContext) throws {
        let parameters = Parameters(
            ["output": .missingField, "sortBy": nil, "partitionBy": nil],
            notDocument: .failedToParse,
            unknown: .unknownField
        )
        let given = try parameters.read(operand, of: "$setWindowFields")
        guard let fields = given[0]?.asDocument, let sortBy = (given[1].nonNull ?? [:]).asDocument else {
            let code: ErrorCode = given[0].nonNull == nil ? .missingField : .typeMismatch
            throw DocumentError(code, "$setWindowFields", needs: "documents as output and sortBy", got: operand)
        }
        partitionKey = try ExpressionParser(context).parse(given[2] ?? .null)
        order = try SortOrder(sortBy, context: context, allowsNatural: false)
        let paths = ProjectionNode()
        outputs = try fields.map { field in
            let path = try ExpressionPath(field.name)
            guard paths.add(.keep, at: path.parts[...]) == nil else {
                throw DocumentError(6_307_900, "the output field \(field.name.excerpt) collides with another one")
            }
            return (path, try WindowFunction(field.value, sortBy: sortBy, context))
        }
        (self.operand, self.context) = (operand, context)
    }

    /// `$fill`: window functions for the fields that have a method, then `$ifNull` for those that have a value.
    static func fill(_ operand: Value, _ context: QueryContext) throws -> [any Stage] {
        let given = try Parameters(
            ["output": .missingField, "sortBy": nil, "partitionBy": nil, "partitionByFields": nil],
            notDocument: .failedToParse,
            unknown: .unknownField
        ).read(operand, of: "$fill")
        guard let fields = given[0]?.asDocument, !fields.isEmpty else {
            let code: ErrorCode = given[0].nonNull == nil ? .missingField : given[0]?.type == .document ? 6_050_203 : .typeMismatch
            throw DocumentError(code, "$fill", needs: "a document of fields as output", got: given[0])
        }
        if let partition = given[2] {
            guard partition.type == .document || partition.asString?.startsWithDollar == true else {
                let code: ErrorCode = partition.type == .string ? 16873 : .typeMismatch
                throw DocumentError(code, "$fill", needs: "a path such as \"$field\" or a document as partitionBy", got: partition)
            }
            _ = try ExpressionParser(context).parse(partition)
        }
        guard given[2] == nil || given[3].nonNull == nil else {
            throw DocumentError(6_050_204, "$fill takes partitionBy or partitionByFields, not both")
        }
        var (methods, values) = ([(String, Value)](), [(String, Value)]())
        for field in fields {
            let how = try Parameters(["value": nil, "method": nil], notDocument: 6_050_200, unknown: .unknownField).read(
                field.value,
                of: "$fill"
            )
            let reference = Value.string("$" + field.name)
            switch (how[0], how[1]?.asString) {
            case (let value?, nil): values.append((field.name, ["$ifNull": [reference, value]]))
            case (nil, "locf"): methods.append((field.name, ["$locf": reference]))
            case (nil, "linear"): methods.append((field.name, ["$linearFill": reference]))
            default:
                throw DocumentError(
                    how[1].nonNull?.type ?? .string != .string ? .typeMismatch : how[0] == nil ? 6_050_202 : 6_050_203,
                    "$fill",
                    needs: "a value, or the method linear or locf",
                    got: field.value
                )
            }
        }
        let partition =
            try given[2]
            ?? .document(Document(partitionFields(given[3], of: "$fill").enumerated().map { ("f\($0)", .string("$" + $1.text)) }))
        let window: Value = ["output": .document(Document(methods)), "sortBy": given[1] ?? .null, "partitionBy": partition]
        return (methods.isEmpty ? [] : [try WindowStage(window, context)]) + [
            try TransformStage.addFields(.document(Document(values)), context)
        ]
    }

    static func partitionFields(_ given: Value?, of name: String) throws -> [ExpressionPath] {
        guard let names = (given.nonNull ?? []).asArray, names.allSatisfy({ $0.asString != nil }) else {
            throw DocumentError(.typeMismatch, name, needs: "field names as partitionByFields", got: given)
        }
        return try names.compactMap(\.asString).map(ExpressionPath.init)
    }

    func addFieldsRead(to use: inout FieldUse) { use.add(expressionsIn: operand) }

    func stream(over input: any DocumentStream, access: any CollectionAccess) -> any DocumentStream {
        if outputs.contains(where: \.function.slidesSum) {
            access.note(difference: "floating-point results of a sliding window can have other last digits; round them to compare")
        }
        return BlockingStream(input, context, Windows(self))
    }

    private func partition(of document: Document) throws -> [UInt8] {
        let value = try partitionKey.finalValue(in: document).nonNull ?? .null
        guard value.type != .array else {
            throw DocumentError(.typeMismatch, "partitionBy", needs: "a value that is no array", got: value)
        }
        var key: [UInt8] = []
        try OrderedKey.meteredAppend(value, collator: context.collator, to: &key)
        return key
    }

    /// Sorts the documents, and then loads one partition at a time and computes one result at a time.
    private final class Windows: Collector {
        private let stage: WindowStage
        private let sorter: Sorter
        private let partition: WindowPartition
        private var key: [UInt8] = []
        /// One for each output; nil while the partition is loaded.
        private var evaluators: [WindowFunction.Evaluator]?
        /// The document being computed, with the outputs before `column`, and that column's value once it is known.
        private var (index, column) = (0, 0)
        private var row: Document?
        private var value: Value??

        init(_ stage: WindowStage) {
            self.stage = stage
            sorter = Sorter("$setWindowFields", limit: nil, context: stage.context) {
                try stage.partition(of: $0) + stage.order.key(of: $0)
            }
            partition = WindowPartition(order: stage.order, stage.context)
        }

        var size: Int { sorter.size + partition.size + partition.stateSize }
        var spills: SpillCounts {
            SpillCounts(runs: sorter.spills.runs + partition.spills.runs, bytes: sorter.spills.bytes + partition.spills.bytes)
        }

        func add(_ document: Document) throws { try sorter.add(document) }

        func next() throws -> Document? {
            if evaluators != nil, index == partition.count {
                try charge(partition.size / 16)
                (evaluators, index) = (nil, 0)
                partition.removeAll()
            }
            if evaluators == nil { try load() }
            guard let evaluators, index < partition.count else { return nil }
            var result = try row ?? partition[index]
            while column < evaluators.count {
                if value == nil { value = .some(try evaluators[column](index)) }
                let size = result.size + (try ValueLimits.size(of: value ?? nil))
                try charge(16 + size / 16)
                Work.hold(0)
                try allocate(2 * size)
                result = try ValueLimits.checked(stage.outputs[column].path.setting(value ?? nil, in: result))
                (row, value, column) = (result, nil, column + 1)
            }
            (row, index, column) = (nil, index + 1, 0)
            return result
        }

        private func load() throws {
            while let document = try sorter.peek() {
                let next = try stage.partition(of: document)
                guard partition.count == 0 || next == key else { break }
                try partition.append(document)
                key = next
                sorter.advance()
                Work.hold(0)
            }
            try partition.finish()
            try charge(32 * stage.outputs.count)
            partition.stateSize = 512 * stage.outputs.count
            try partition.reserveState()
            evaluators = stage.outputs.map { $0.function.start(partition) }
        }
    }
}
