// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Glibc

/// `$bucket`: a `$group` by the range that a value lies in, and a sort.
enum BucketStage {
    static func parse(_ operand: Value, _ context: QueryContext) throws -> [any Stage] {
        let parameters = Parameters(
            ["groupBy": 40198, "boundaries": 40198, "default": nil, "output": nil],
            notDocument: 40201,
            unknown: 40197
        )
        let given = try parameters.read(operand, of: "$bucket")
        let parser = ExpressionParser(context)
        let input = try groupBy(given[0], parser, else: 40202)
        let boundaries = try boundaries(given[1], parser)
        let index: @Sendable (Value) -> Int? = { value in
            let above = boundaries.prefixCount { $0.compare(value, collator: context.collator) <= 0 }
            return above == 0 || above == boundaries.count ? nil : above - 1
        }
        let fallback = try given[2].map { value in
            guard let constant = try parser.parse(value).constant else {
                throw DocumentError(40195, "$bucket", needs: "a constant default", got: value)
            }
            guard index(constant) == nil else {
                throw DocumentError(40199, "$bucket", needs: "a default outside the boundaries", got: value)
            }
            return constant
        }
        let key = try parser.call("$bucket", [input]) { call in
            let value = try call[0]
            try charge(ordering: 8 * ValueLimits.shallowSize(of: value), collator: context.collator)
            guard let key = index(value ?? .undefined).map({ boundaries[$0] }) ?? fallback else {
                throw call.error(7_158_303, "a default, or values within the boundaries", got: value)
            }
            return key
        }
        return [
            GroupStage(key: key, fields: try output(given[3], context, else: 40196), context: context, origin: operand),
            try SortStage(["_id": 1], context),
        ]
    }

    private static func boundaries(_ given: Value?, _ parser: ExpressionParser) throws -> [Value] {
        func invalid(_ code: ErrorCode) -> DocumentError {
            DocumentError(code, "$bucket", needs: "two or more ascending constants of one type as boundaries", got: given)
        }
        guard let elements = given?.asArray else { throw invalid(40200) }
        let values = try elements.compactMap { try parser.parse($0).constant }
        guard values.count == elements.count else { throw invalid(40191) }
        guard values.count >= 2 else { throw invalid(40192) }
        for (lower, upper) in zip(values, values.dropFirst()) {
            try charge(ordering: 64 + 2 * ValueLimits.shallowSize(of: upper), collator: parser.context.collator)
            guard lower.type.rank == upper.type.rank else { throw invalid(40193) }
            guard lower.compare(upper, collator: parser.context.collator) < 0 else { throw invalid(40194) }
        }
        return values
    }

    static func groupBy(_ given: Value?, _ parser: ExpressionParser, else code: ErrorCode) throws -> ExpressionNode {
        guard let given, (given.asString ?? given.asDocument?.first?.name)?.startsWithDollar == true else {
            throw DocumentError(code, "groupBy", needs: "a path such as \"$field\" or an operator", got: given)
        }
        return try parser.parse(given)
    }

    static func output(_ given: Value?, _ context: QueryContext, else code: ErrorCode) throws -> AccumulatedFields {
        guard let fields = (given ?? ["count": ["$sum": 1]]).asDocument else {
            throw DocumentError(code, "output", needs: "a document", got: given)
        }
        return try AccumulatedFields(fields, context)
    }
}

/// `$bucketAuto`: groups sorted values into ranges of about equal counts.
struct BucketAutoStage: Stage {
    private let operand: Value
    private let input: ExpressionNode
    private let count: Int
    private let fields: AccumulatedFields
    private let granularity: Granularity?
    private let context: QueryContext
    var ordering: StageOrdering { fields.needsOrder ? .shows : .hides }

    init(_ operand: Value, _ context: QueryContext) throws {
        let parameters = Parameters(
            ["groupBy": 40246, "buckets": 40246, "output": nil, "granularity": nil],
            notDocument: 40240,
            unknown: 40245
        )
        let given = try parameters.read(operand, of: "$bucketAuto")
        input = try BucketStage.groupBy(given[0], ExpressionParser(context), else: 40239)
        guard let count = given[1].asExactInt32, count > 0 else {
            let code: ErrorCode = given[1]?.isNumber != true ? 40241 : given[1].asExactInt32 == nil ? 40242 : 40243
            throw DocumentError(code, "$bucketAuto", needs: "a positive whole number of buckets", got: given[1])
        }
        self.count = count
        fields = try BucketStage.output(given[2]?.asDocument?.isEmpty == true ? nil : given[2], context, else: 40244)
        granularity = try given[3].map(Granularity.init)
        (self.operand, self.context) = (operand, context)
    }

    func addFieldsRead(to use: inout FieldUse) {
        use = .nothing
        use.add(expressionsIn: operand)
    }

    func stream(over source: any DocumentStream, access: any CollectionAccess) -> any DocumentStream {
        BlockingStream(source, context, Buckets(self))
    }

    private func key(of document: Document) throws -> Value {
        let value = try input.finalValue(in: document) ?? .null
        guard granularity != nil else { return value }
        guard value.isNumber, !value.isNaN, value.compare(.int32(0)) >= 0 else {
            let code: ErrorCode = !value.isNumber ? 40258 : value.isNaN ? 40259 : 40260
            throw DocumentError(code, "a granularity", needs: "numbers that are not negative", got: value)
        }
        return value
    }

    /// Sorts the documents, and then fills one bucket at a time.
    private final class Buckets: Collector {
        private let stage: BucketAutoStage
        private let sorter: Sorter
        /// Its only group is the current bucket.
        private let table: GroupTable
        private let lease: MemoryLease
        private var (finishedCount, documentCount) = (0, 0)
        private var lower: Value?
        /// The key of the last document within the bucket's share.
        private var last = Value.null { didSet { rounded = nil } }
        private var rounded: Value?

        init(_ stage: BucketAutoStage) {
            self.stage = stage
            sorter = Sorter("$bucketAuto", limit: nil, context: stage.context) { document in
                var key: [UInt8] = []
                try OrderedKey.meteredAppend(stage.key(of: document), collator: stage.context.collator, to: &key)
                return key
            }
            table = GroupTable(GroupStage(key: .literal(.null), fields: stage.fields, context: stage.context), isPositioned: false)
            lease = MemoryLease("one bucket of $bucketAuto", stage.context)
        }

        var size: Int { sorter.size + table.size }
        var spills: SpillCounts { sorter.spills }

        func add(_ document: Document) throws { try sorter.add(document) }

        private func upper() throws -> Value {
            if rounded == nil { rounded = try stage.granularity?.round(last, up: true) }
            return rounded ?? last
        }

        func next() throws -> Document? {
            let granularity = stage.granularity
            let share =
                finishedCount == stage.count - 1 ? .max : max(1, Int((Double(sorter.count) / Double(stage.count)).rounded()))
            while let document = try sorter.peek() {
                let key = try stage.key(of: document)
                if documentCount >= share, try key.meteredCompare(last, collator: stage.context.collator) != 0,
                    try granularity == nil || key.compare(upper()) >= 0
                {
                    return try close(
                        at: granularity == nil || !upper().isTruthy ? granularity?.round(key, up: false) ?? key : upper()
                    )
                }
                lower = try lower ?? granularity?.round(key, up: false) ?? key
                try lease.hold(table.size)
                try table.add(document)
                if documentCount < share { last = key }
                documentCount += 1
                sorter.advance()
                Work.hold(0)
            }
            return documentCount > 0 ? try close(at: upper()) : nil
        }

        private func close(at end: Value) throws -> Document {
            let result = try table.result(0, key: ["min": lower ?? .null, "max": end])
            table.removeAll()
            defer { lease.release() }
            (lower, documentCount, finishedCount) = (end, 0, finishedCount + 1)
            return try ValueLimits.checked(result.finish())
        }
    }
}

/// A series of preferred numbers (ISO 3, IEC 60063), or the powers of two.
private struct Granularity: Sendable {
    private static let r40 = [
        100, 106, 112, 118, 125, 132, 140, 150, 160, 170, 180, 190, 200, 212, 224, 236, 250, 265, 280, 300, 315, 335, 355, 375, 400,
        425,
        450, 475, 500, 530, 560, 600, 630, 670, 710, 750, 800, 850, 900, 950,
    ]
    private static let r80 = [
        103, 109, 115, 122, 128, 136, 145, 155, 165, 175, 185, 195, 206, 218, 230, 243, 258, 272, 290, 307, 325, 345, 365, 387, 412,
        437,
        462, 487, 515, 545, 575, 615, 650, 690, 730, 775, 825, 875, 925, 975,
    ]
    private static let e24 = [10, 11, 12, 13, 15, 16, 18, 20, 22, 24, 27, 30, 33, 36, 39, 43, 47, 51, 56, 62, 68, 75, 82, 91]
    private static let e192 = (0..<192).map { $0 == 185 ? 920 : Int((100 * pow(10, Double($0) / 192)).rounded()) }

    /// The numbers of one decade; nil for the powers of two.
    private let series: [Int]?

    init(_ name: Value) throws {
        func every(_ step: Int, of all: [Int]) -> [Int] { stride(from: 0, to: all.count, by: step).map { all[$0] } }
        series =
            switch name.asString {
            case "R5": [10, 16, 25, 40, 63]
            case "R10": every(4, of: Self.r40)
            case "R20": every(2, of: Self.r40)
            case "R40": Self.r40
            case "R80": Self.r80
            case "1-2-5": [10, 20, 50]
            case "E6": every(4, of: Self.e24)
            case "E12": every(2, of: Self.e24)
            case "E24": Self.e24
            case "E48": every(4, of: Self.e192)
            case "E96": every(2, of: Self.e192)
            case "E192": Self.e192
            case "POWERSOF2": nil
            default:
                throw DocumentError(
                    name.type == .string ? 40257 : 40261,
                    "granularity",
                    needs: "a series such as R5, E12 or POWERSOF2",
                    got: name
                )
            }
    }

    /// The nearest number of the series that is greater, or less.
    ///
    /// Zero and infinity stay.
    func round(_ value: Value, up: Bool) throws -> Value {
        guard let number = value.asDouble, number > 0, number.isFinite else { return value }
        try charge((series?.count ?? 1) * (value.type == .decimal ? 512 : 16))
        let candidates: [Value]
        if let series {
            let decade = Int((log10(number) - log10(Double(series[0]))).rounded(.down))
            candidates = (decade - 1...decade + 1).flatMap { power -> [Value] in
                let factor = (0..<abs(power)).reduce(1.0) { factor, _ in power < 0 ? factor / 10 : factor * 10 }
                return series.map {
                    value.type == .decimal
                        ? Value.decimal(Decimal128(Double($0) * factor)) : Value.double(Double($0) * factor)
                }
            }
        } else {
            candidates = (number.exponent - 1...number.exponent + 1).map { exponent in
                let power = exp2(Double(exponent))
                if value.type == .decimal { return .decimal(Decimal128(precisely: power)) }
                return value.type == .double ? .double(power) : Int(exactly: power).map(Value.integer) ?? .double(power)
            }
        }
        return (up ? candidates.first { $0.compare(value) > 0 } : candidates.last { $0.compare(value) < 0 }) ?? value
    }
}
