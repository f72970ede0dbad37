// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// `$densify`: adds documents for the steps of a range of numbers or dates that have none.
struct DensifyStage: Stage {
    private static let addedCountMax = 500_000

    private enum Bounds {
        /// From the least to the greatest value of all documents.
        case full
        case partition
        /// Without the upper bound.
        case explicit(Value, Value)
    }

    private let path: ExpressionPath
    private let partitionPaths: [ExpressionPath]
    private let step: Value
    private let unit: DateUnit?
    private let bounds: Bounds
    private let context: QueryContext
    var ordering: StageOrdering { .shows }

    init(_ operand: Value, _ context: QueryContext) throws {
        let given = try Parameters(
            ["field": .missingField, "range": .missingField, "partitionByFields": nil],
            notDocument: .failedToParse,
            unknown: .unknownField
        )
        .read(operand, of: "$densify")
        let range = try Parameters(
            ["step": .missingField, "bounds": .missingField, "unit": nil],
            notDocument: .typeMismatch,
            unknown: .unknownField
        )
        .read(given[1] ?? .null, of: "the range of $densify")
        guard let field = given[0]?.asString else {
            throw DocumentError(.typeMismatch, "$densify", needs: "a field name", got: given[0])
        }
        let (path, partitionPaths) = try (ExpressionPath(field), WindowStage.partitionFields(given[2], of: "$densify"))
        for other in partitionPaths where other.parts.starts(with: path.parts) || path.parts.starts(with: other.parts) {
            let code: ErrorCode = other.parts.count < path.parts.count ? 9_554_500 : 8_993_000
            throw DocumentError(code, "$densify cannot fill in \(field.excerpt) and partition by \(other.text.excerpt)")
        }
        guard range[2].nonNull?.type ?? .string == .string else {
            throw DocumentError(.typeMismatch, "$densify", needs: "a string as unit", got: range[2])
        }
        let unit = try range[2].nonNull.map { try DateUnit($0, of: "$densify") }
        guard let step = range[0], step.isNumber, step.compare(.int32(0)) > 0 else {
            throw DocumentError(
                range[0]?.isNumber == true ? 5_733_401 : .typeMismatch,
                "$densify",
                needs: "a positive step",
                got: range[0]
            )
        }
        guard unit == nil || step.asExactInt64 != nil else {
            throw DocumentError(6_586_400, "$densify", needs: "a whole step with a unit", got: step)
        }
        func invalid(_ code: ErrorCode) -> DocumentError {
            DocumentError(
                code,
                "$densify",
                needs: "the bounds full, partition, two ascending numbers, or two dates and a unit",
                got: range[1]
            )
        }
        switch range[1] {
        case .string("full"): bounds = .full
        case .string("partition"):
            guard !partitionPaths.isEmpty else { throw DocumentError(5_733_408, "the bounds \"partition\" need partitionByFields") }
            bounds = .partition
        case .array(let ends):
            guard ends.count == 2 else { throw invalid(5_733_403) }
            guard ends[0].compare(ends[1]) <= 0 else { throw invalid(5_733_402) }
            guard ends.allSatisfy({ unit == nil ? $0.isNumber : $0.type == .date }) else {
                throw invalid(unit == nil ? 5_733_410 : 5_733_409)
            }
            bounds = .explicit(ends[0], ends[1])
        default: throw invalid(range[1]?.type == .string ? 5_946_802 : 5_733_404)
        }
        (self.path, self.partitionPaths) = (path, partitionPaths)
        (self.step, self.unit, self.context) = (step, unit, context)
    }

    func addFieldsRead(to use: inout FieldUse) { for path in [path] + partitionPaths { use.add(path) } }

    func stream(over input: any DocumentStream, access: any CollectionAccess) -> any DocumentStream {
        BlockingStream(input, context, Steps(self))
    }

    private func partition(of document: Document) throws -> [UInt8] {
        var key: [UInt8] = []
        for path in partitionPaths {
            try OrderedKey.meteredAppend(
                ExpressionNode.field(path).evaluate(document) ?? .null,
                collator: context.collator,
                to: &key
            )
        }
        return key
    }

    private func position(of document: Document) throws -> Value? {
        guard let value = path.value(in: document).nonNull else { return nil }
        guard unit == nil ? value.isNumber : value.type == .date else {
            let code: ErrorCode = value.isNumber || value.type == .date ? 6_053_600 : 5_733_201
            throw DocumentError(code, "$densify", needs: "dates with a unit, or numbers without one", got: value)
        }
        return value
    }

    /// Sorts the documents, and then gives them and the missing steps one at a time.
    private final class Steps: Collector {
        /// The least and the greatest position of all documents.
        private final class Extent {
            var ends: (lower: Value, upper: Value)?

            func include(_ value: Value) {
                let (lower, upper) = ends ?? (value, value)
                ends = (value.compare(lower) < 0 ? value : lower, value.compare(upper) >= 0 ? value : upper)
            }
        }

        private let stage: DensifyStage
        private let sorter: Sorter
        private let extent = Extent()
        /// The key of the current partition, and the fields that its added documents have.
        private var partition: (key: [UInt8], template: Document)?
        /// The sorter's next document.
        private var head: (document: Document, key: [UInt8], position: Value?)?
        /// The next step of the partition; nil if there is none, or if its first position is still to come.
        private var step: Value?
        private var hasPosition = false
        private var addedCount = 0

        init(_ stage: DensifyStage) {
            self.stage = stage
            sorter = Sorter("$densify", limit: nil, context: stage.context) { [extent] document in
                let position = try stage.position(of: document)
                if let position { extent.include(position) }
                return try stage.partition(of: document) + OrderedKey.encode(position ?? .null)
            }
        }

        var size: Int { sorter.size }
        var spills: SpillCounts { sorter.spills }

        /// Nil if each partition has its own.
        private var ends: (lower: Value, upper: Value)? {
            switch stage.bounds {
            case .explicit(let lower, let upper): (lower, upper)
            case .full: extent.ends
            case .partition: nil
            }
        }

        func add(_ document: Document) throws { try sorter.add(document) }

        func next() throws -> Document? {
            if head == nil, let document = try sorter.peek() {
                head = try (document, stage.partition(of: document), stage.position(of: document))
            }
            // Without partitions, the steps are added even if there are no documents.
            if partition == nil, stage.partitionPaths.isEmpty { (partition, step) = (([], Document()), ends?.lower) }
            if head?.key != partition?.key, let added = try fill(upTo: nil) { return added }
            guard let (document, key, position) = head else { return nil }
            if key != partition?.key {
                let template = try stage.partitionPaths.reduce(Document()) { template, path in
                    try charge(document: template)
                    return try ValueLimits.checked(path.setting(path.value(in: document), in: template))
                }
                (partition, step, hasPosition) = ((key, template), ends?.lower, false)
            }
            if let position {
                if !hasPosition { (step, hasPosition) = (ends?.lower ?? position, true) }
                if let added = try fill(upTo: position) { return added }
            }
            head = nil
            sorter.advance()
            return document
        }

        /// The document for the next step below `limit`, or for any that remains.
        private func fill(upTo limit: Value?) throws -> Document? {
            guard let value = step, let template = partition?.template, let upper = ends?.upper ?? limit,
                value.compare(upper) < (stage.isInclusive ? 1 : 0), case let order = limit.map({ value.compare($0) }) ?? -1,
                order <= 0
            else { return nil }
            try charge(64 + template.size / 16)
            step = stage.successor(of: value)
            guard order < 0 else { return nil }
            addedCount += 1
            guard addedCount <= DensifyStage.addedCountMax else {
                throw DocumentError(5_897_900, "$densify adds at most \(DensifyStage.addedCountMax) documents")
            }
            return stage.path.setting(value, in: template)
        }
    }

    private var isInclusive: Bool { if case .explicit = bounds { false } else { true } }

    /// Nil if a step leaves the range of dates, or is too small to change the number.
    private func successor(of value: Value) -> Value? {
        if let unit { return unit.add(step.asExactInt64 ?? 1, to: value.asTime ?? 0, in: .utc).map(Value.date) }
        let next = ArithmeticOperators.sum(value, step)
        return next.compare(value) > 0 ? next : nil
    }
}
