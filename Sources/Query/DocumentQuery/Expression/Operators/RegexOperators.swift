// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// Regular expressions in expressions.
enum RegexOperators {
    static let table: ExpressionOperator.Table = [
        "$regexMatch": ExpressionOperator(parameters, matches),
        "$regexFind": ExpressionOperator(parameters, findFirst),
        "$regexFindAll": ExpressionOperator(parameters, findAll),
    ]

    private static let parameters = Parameters(
        ["input": 31022, "regex": 31023, "options": nil],
        notDocument: 51103,
        unknown: 31024
    )

    /// Nil if the input or the pattern is null.
    private static func arguments(_ call: Call) throws -> (bytes: [UInt8], expression: RegularExpression)? {
        let (input, regex, flags) = try (call[0].nonNull, call[1].nonNull, call[2].nonNull)
        if let regex, regex.type != .regex, regex.type != .string { throw call.error(51105, "a pattern", got: regex) }
        var options = try flags.map { try call.text($0, else: 51106) } ?? ""
        var pattern = regex?.type == .string ? try call.string(regex, else: 51105) : nil
        if case .regex(let text, let own) = regex {
            guard own.isEmpty || flags == nil else {
                throw DocumentError(51107, "\(call.name) got options in both regex and options")
            }
            pattern = text
            options += own
        }
        try charge(((pattern?.utf8.count ?? 0) + options.utf8.count) / 4)
        if pattern?.utf8.contains(0) == true { throw call.error(51109, "a pattern without NUL", got: regex) }
        if options.utf8.contains(0) { throw call.error(51110, "options without NUL", got: flags) }
        let expression = try pattern.map { pattern in try call.site.cached(pattern, options) { try compile(pattern, options) } }
        guard let bytes = try input.map({ Array(try call.text($0, else: 51104).utf8) }), let expression else { return nil }
        return (bytes, expression)
    }

    private static func compile(_ pattern: String, _ options: String) throws -> RegularExpression {
        do { return try RegularExpression(pattern: pattern, options: options) } catch {
            throw error.code == 51108 ? error : DocumentError(51111, error.message)
        }
    }

    private static func matches(_ call: Call) throws -> Value? {
        guard let (bytes, expression) = try arguments(call) else { return .bool(false) }
        return .bool(try bytes.withView { try expression.matches($0) })
    }

    private static func findFirst(_ call: Call) throws -> Value? { try find(call, countMax: 1).first ?? .null }

    private static func findAll(_ call: Call) throws -> Value? { .array(try find(call, countMax: .max)) }

    private static func find(_ call: Call, countMax: Int) throws -> [Value] {
        guard let (bytes, expression) = try arguments(call) else { return [] }
        var found = BoundedArray()
        var start = 0
        var counted = (bytes: 0, codePoints: 0)
        repeat {
            guard let groups = try bytes.withView({ try expression.firstMatch(in: $0, from: start) }), let whole = groups[0]
            else { break }
            let end = max(counted.bytes, whole.lowerBound)
            counted = (end, counted.codePoints + bytes[counted.bytes..<end].count { !StringOperators.isContinuation($0) })
            var captures = BoundedArray()
            for group in groups.dropFirst() { try captures.append(group.map { StringOperators.text(bytes[$0]) }) }
            try found.append([
                "match": StringOperators.text(bytes[whole]), "idx": .integer(counted.codePoints), "captures": captures.value,
            ])
            start = max(start + 1, whole.upperBound + (whole.isEmpty ? 1 : 0))
            while start < bytes.count, StringOperators.isContinuation(bytes[start]) { start += 1 }
        } while start < bytes.count && found.elements.count < countMax
        return found.elements
    }
}
