// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// `$regex`: matches strings, and a stored regular expression that is the same.
final class RegexCondition: FieldCondition {
    let expression: RegularExpression
    private let literal: Value

    init(pattern: String, options: String) throws(DocumentError) {
        guard !pattern.utf8.contains(0) else { throw DocumentError(.badValue, "$regex cannot contain NUL; write \\x00") }
        expression = try RegularExpression(pattern: pattern, options: options)
        literal = .regex(pattern: pattern, options: options)
    }

    static func parse(_ clause: FilterParser.Clause) throws(DocumentError) -> FilterNode {
        try charge(clause.siblings.size)
        var pattern = ""
        var options = ""
        for field in clause.siblings {
            switch (field.name, field.value) {
            case ("$regex", .string(let text)): pattern = text
            case ("$regex", .regex(let text, let flags)):
                guard flags.isEmpty || options.isEmpty else { throw DocumentError(51074, conflict) }
                (pattern, options) = (text, options + flags)
            case ("$options", .string(let flags)):
                guard options.isEmpty else { throw DocumentError(51075, conflict) }
                options = flags
            case ("$regex", _), ("$options", _): throw field.unexpected("a string")
            default: break
            }
        }
        let condition = try RegexCondition(pattern: pattern, options: options)
        return .field(FieldTest(clause.path, condition, "$regex", .wrapping(condition.literal)))
    }

    /// `$regex` reads the options; here they only need one.
    static func parseOptions(_ clause: FilterParser.Clause) throws(DocumentError) -> FilterNode {
        try charge(document: clause.siblings)
        guard clause.siblings.field("$regex") != nil else { throw DocumentError(.badValue, "$options needs a $regex beside it") }
        return .and([])
    }

    private static let conflict = "options are set in both $regex and $options; keep one"

    func matches(_ field: Field) throws(DocumentError) -> Bool {
        if let text = field.stringBytes { return try expression.matches(text) }
        guard field.type == .regex else { return false }
        return try field.value.meteredCompare(literal, collator: nil) == 0
    }

    var bounds: ValueBounds? { ValueBounds(intervals(usingPrefix: true), isExact: false) }

    /// A prefix says nothing about collation keys.
    func intervals(usingPrefix: Bool) -> [ValueInterval] {
        guard spend(256 + 4 * expression.size) else { return [] }
        let prefix = usingPrefix ? expression.literalPrefix.bytes : []
        return [
            prefix.isEmpty ? ValueInterval(bracket: .string) : ValueInterval(stringPrefix: prefix), ValueInterval(point: literal),
        ]
    }
}
