// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Model

/// An SQL value in a pipeline's documents, and the operators that treat it as SQL does.
///
/// MongoDB's operators differ in two ways. They compare null like any other value, and their NaN is the smallest number,
/// where that of SQL is the largest.
struct SQLField {
    /// A field's path or another expression.
    let value: Value
    let type: CQLType
    /// Its heading in a result.
    let title: String

    /// Nil if it is computed.
    var path: String? { value.asString.map { String($0.unicodeScalars.dropFirst()) } }
    var isNumber: Bool { isExactNumber || isFloatingPoint }
    var isFloatingPoint: Bool { type == .double || type == .float }
    var isExactNumber: Bool { [.tinyint, .smallint, .int, .bigint, .counter, .varint, .decimal].contains(type) }
    private var isText: Bool { type == .text || type == .ascii }
    private var isOrdered: Bool {
        isExactNumber || isFloatingPoint || isText || [.boolean, .date, .time, .timestamp].contains(type)
    }

    /// An expression whose values sort as in SQL, apart from null.
    func sortKey() throws -> Value {
        guard isOrdered else { throw SQLSelect.Unsupported() }
        guard isFloatingPoint else { return value }
        // A string sorts after all numbers.
        return ["$cond": [["$eq": [value, .double(.nan)]], "NaN", value]]
    }

    /// An expression for whether neither value is null and the comparison holds.
    func compared(_ comparison: SQLSelect.Comparison, with other: SQLField) throws -> Value {
        guard type == other.type || (isNumber && other.isNumber) || (isText && other.isText) else { throw SQLSelect.Unsupported() }
        let usesDoubles = isFloatingPoint || other.isFloatingPoint
        let keys = try [self, other].map { try (usesDoubles && $0.type == .decimal ? $0.cast(to: "double") : $0).sortKey() }
        return ["$and": [["$gt": [value, .null]], ["$gt": [other.value, .null]], [comparison.rawValue: .array(keys)]]]
    }

    /// Takes the casts that the warnings about `sum` and `avg` advise.
    func cast(to name: String) throws -> SQLField {
        let title = "cast(\(title) as \(name))"
        switch name {
        case "double" where isExactNumber || type == .double:
            return SQLField(value: ["$toDouble": value], type: .double, title: title)
        case "bigint" where isExactNumber && type != .decimal, "varint" where isExactNumber && type != .decimal:
            return SQLField(value: value, type: .varint, title: title)
        default: throw SQLSelect.Unsupported()
        }
    }

    /// Rounds a half away from zero, where `$round` would take the even neighbour.
    func rounded(digits: Int) throws -> SQLField {
        guard isNumber, abs(digits) <= 15, let half = Decimal128("5E\(-digits - 1)"), let scale = Double("1e\(abs(digits))") else {
            throw SQLSelect.Unsupported()
        }
        let (up, down) = digits < 0 ? ("$divide", "$multiply") : ("$multiply", "$divide")
        let scaled: Value = [up: ["$$x", .double(scale)]]
        let whole: Value = ["$subtract": [["$trunc": ["$multiply": [scaled, 2]]], ["$trunc": scaled]]]
        let hasFraction: Value = ["$lt": [["$abs": scaled], .double(0x1p52)]]
        let ofDouble: Value = ["$cond": [hasFraction, [down: [whole, .double(scale)]], "$$x"]]
        let shifted: Value = ["$add": ["$$x", ["$multiply": [["$cmp": ["$$x", 0]], .decimal(half)]]]]
        // Adding 0 turns 1.2E+3 into 1200.
        let ofDecimal: Value = ["$add": [["$trunc": [shifted, .integer(digits)]], 0]]
        func hasType(_ name: Value) -> Value { ["$eq": [["$type": "$$x"], name]] }
        let ofExact: Value = digits < 0 || type == .decimal ? ofDecimal : "$$x"
        let rounded: Value = ["$let": ["vars": ["x": value], "in": ["$cond": [hasType("double"), ofDouble, ofExact]]]]
        return SQLField(value: rounded, type: type, title: digits == 0 ? "round(\(title))" : "round(\(title), \(digits))")
    }

    /// The operators of a filter for the values for which the predicate is `outcome`. For null, only `IS NULL` has an outcome.
    func filter(_ predicate: SQLSelect.Predicate, is outcome: Bool) throws -> Value {
        switch predicate {
        case .isNull:
            // A filter for null would also match a null element.
            if type.isComposed { return ["$exists": .bool(!outcome)] }
            return outcome ? .null : ["$ne": .null]
        case .oneOf(let literals):
            let values = try literals.map(convert)
            guard outcome else { return ["$nin": .array(values + [.null])] }
            return values.count == 1 ? values[0] : ["$in": .array(values)]
        case .compare(let given, let literal):
            guard isOrdered else { throw SQLSelect.Unsupported() }
            let comparison = outcome ? given : given.opposite
            let bound = try convert(literal)
            let includesNaN = isFloatingPoint && (comparison == .greater || comparison == .greaterOrEqual)
            return includesNaN ? ["$not": [comparison.opposite.rawValue: bound], "$ne": .null] : [comparison.rawValue: bound]
        case .like(let pattern):
            guard isText, !pattern.utf8.contains(0) else { throw SQLSelect.Unsupported() }
            return outcome ? Self.regex(like: pattern) : ["$not": Self.regex(like: pattern), "$ne": .null]
        }
    }

    private static func regex(like pattern: String) -> Value {
        let parts = pattern.unicodeScalars.map { scalar -> String in
            switch scalar {
            case "%": ".*"
            case "_": "."
            default: "\\^$.|?*+()[]{}/".unicodeScalars.contains(scalar) ? "\\\(scalar)" : String(scalar)
            }
        }
        return .regex(pattern: "^\(parts.joined())\\z", options: "s")
    }

    /// The literal as the documents of a table have it in a column of this type.
    func convert(_ literal: SQLSelect.Literal) throws -> Value {
        let converted: Value? =
            switch literal {
            case .boolean(let flag) where type == .boolean: .bool(flag)
            case .number(let text) where isExactNumber: Int(text).map { .integer($0) } ?? Decimal128(text).map(Value.decimal)
            case .number(let text) where type == .double: Int(text).map { .integer($0) } ?? Double(text).map(Value.double)
            case .number(let text) where type == .float: Float(text).flatMap { Double($0.description) }.map(Value.double)
            case .string(let text) where isText: .string(text)
            case .string(let text) where type == .uuid || type == .timeuuid: .binary(subtype: 4, try type.parse(text: text))
            case .string(let text) where type == .date || type == .timestamp: try date(text)
            case .string(let text) where type == .time: try time(text)
            default: nil
            }
        guard let converted else { throw SQLSelect.Unsupported() }
        return converted
    }

    /// Documents have a time as text of a fixed width.
    private func time(_ text: String) throws -> Value? {
        guard let match = text.wholeMatch(of: #/(\d\d?):\d\d(:[\d.]+)?/#) else { return nil }
        let whole = (match.1.count == 1 ? "0" : "") + text + (match.2 == nil ? ":00" : "")
        return .string(try type.parse(text: whole).withView(type.display))
    }

    private func date(_ text: String) throws -> Value? {
        guard Self.isPlainTime(text, of: type) else { return nil }
        return try CQLType.timestamp.parse(text: text).withView { Int64(cql: $0) }.map(Value.date)
    }

    /// Whether CQL and SQL read this text alike as a date or a timestamp.
    static func isPlainTime(_ text: String, of type: CQLType) -> Bool {
        let form = String(text.map { $0.isNumber ? "0" : $0 == "T" ? " " : $0 })
        let times = type == .date ? [""] : ["", " 00:00", " 00:00:00", " 00:00:00Z", " 00:00:00.000", " 00:00:00.000Z"]
        return times.contains { form == "0000-00-00" + $0 }
    }
}
