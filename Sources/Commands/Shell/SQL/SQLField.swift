// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Model

/// A field of a pipeline's documents that holds an SQL value, and the operators that treat it as SQL does.
///
/// MongoDB's operators differ in two ways. They compare null like any other value, and their NaN is the smallest number,
/// where that of SQL is the largest.
struct SQLField {
    let path: String
    let type: CQLType

    var value: Value { .string("$" + path) }
    var isFloatingPoint: Bool { type == .double || type == .float }
    var isExactNumber: Bool { [.tinyint, .smallint, .int, .bigint, .counter, .varint, .decimal].contains(type) }
    private var isText: Bool { type == .text || type == .ascii }
    private var isOrdered: Bool { isExactNumber || isFloatingPoint || isText || [.boolean, .date, .timestamp].contains(type) }

    /// An expression whose values sort as in SQL, apart from null.
    func sortKey() throws -> Value {
        guard isOrdered else { throw SQLSelect.Unsupported() }
        guard isFloatingPoint else { return value }
        // A string sorts after all numbers.
        return ["$cond": [["$eq": [value, .double(.nan)]], "NaN", value]]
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
    private func convert(_ literal: SQLSelect.Literal) throws -> Value {
        let converted: Value? =
            switch literal {
            case .boolean(let flag) where type == .boolean: .bool(flag)
            case .number(let text) where isExactNumber: Int(text).map { .integer($0) } ?? Decimal128(text).map(Value.decimal)
            case .number(let text) where type == .double: Double(text).map(Value.double)
            case .number(let text) where type == .float: Float(text).flatMap { Double($0.description) }.map(Value.double)
            case .string(let text) where isText: .string(text)
            case .string(let text) where type == .uuid || type == .timeuuid: .binary(subtype: 4, try type.parse(text: text))
            case .string(let text) where type == .date || type == .timestamp: try date(text)
            default: nil
            }
        guard let converted else { throw SQLSelect.Unsupported() }
        return converted
    }

    /// Takes only the forms that CQL and SQL read alike.
    private func date(_ text: String) throws -> Value? {
        let form = String(text.map { $0.isNumber ? "0" : $0 == "T" ? " " : $0 })
        let times = type == .date ? [""] : ["", " 00:00", " 00:00:00", " 00:00:00Z", " 00:00:00.000", " 00:00:00.000Z"]
        guard times.contains(where: { form == "0000-00-00" + $0 }) else { return nil }
        return try CQLType.timestamp.parse(text: text).withView { Int64(cql: $0) }.map(Value.date)
    }
}
