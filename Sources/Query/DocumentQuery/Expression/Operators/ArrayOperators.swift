// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// Array operators that define no variables.
enum ArrayOperators {
    static let table: ExpressionOperator.Table = [
        "$arrayElemAt": ExpressionOperator(2, elementAt),
        "$first": ExpressionOperator(1, first),
        "$last": ExpressionOperator(1, last),
        "$concatArrays": ExpressionOperator(variadic: concatenate),
        "$in": ExpressionOperator(2, contains),
        "$indexOfArray": ExpressionOperator(2...4, indexOf),
        "$isArray": ExpressionOperator(1, isArray),
        "$range": ExpressionOperator(2...3, range),
        "$reverseArray": ExpressionOperator(1, reverse),
        "$size": ExpressionOperator(1, size),
        "$slice": ExpressionOperator(2...3, slice),
        "$sortArray": ExpressionOperator(parse: parseSort),
        "$zip": ExpressionOperator(parse: parseZip),
    ]

    /// `[a, b, …]`.
    static func literal(_ call: Call) throws -> Value? {
        var result = BoundedArray()
        for index in 0..<call.count { try result.append(call[index]) }
        return result.value
    }

    /// `count` elements from `start`, which counts from the end if negative.
    ///
    /// Without a start, the first or the last ones.
    static func slice(_ elements: [Value], start: Int?, count: Int) -> Value {
        guard let start else { return .array(Array(count < 0 ? elements.suffix(-count) : elements.prefix(count))) }
        return .array(Array((start < 0 ? elements.suffix(-start) : elements.dropFirst(start)).prefix(count)))
    }

    private static func elementAt(_ call: Call) throws -> Value? {
        guard case (let input?, let position?) = try (call[0].nonNull, call[1].nonNull) else { return .null }
        let elements = try call.array(input, else: 28689)
        var index = try call.int32(position, notNumber: 28690, notWhole: 28691)
        if index < 0 { index += elements.count }
        return elements.indices.contains(index) ? elements[index] : nil
    }

    private static func first(_ call: Call) throws -> Value? {
        guard let input = try call[0].nonNull else { return .null }
        return try call.array(input, else: 28689).first
    }

    private static func last(_ call: Call) throws -> Value? {
        guard let input = try call[0].nonNull else { return .null }
        return try call.array(input, else: 28689).last
    }

    private static func concatenate(_ call: Call) throws -> Value? {
        var result = BoundedArray()
        for index in 0..<call.count {
            guard let input = try call[index].nonNull else { return .null }
            for element in try call.array(input, else: 28664) { try result.append(element) }
        }
        return result.value
    }

    private static func contains(_ call: Call) throws -> Value? {
        let wanted = try call[0] ?? .undefined
        let elements = try call.array(call[1], else: 40081)
        return .bool(try elements.meteredIndex(of: wanted, in: elements.indices, collator: call.collator) != nil)
    }

    private static func indexOf(_ call: Call) throws -> Value? {
        guard let input = try call[0].nonNull else { return .null }
        let (elements, wanted) = try (call.array(input, else: 40090), call[1] ?? .undefined)
        let (start, end) = try call.searchBounds(notWhole: 9_711_600, negative: 9_711_601)
        let range = elements.indices.prefix(end).dropFirst(start)
        return .integer(try elements.meteredIndex(of: wanted, in: range, collator: call.collator) ?? -1)
    }

    private static func isArray(_ call: Call) throws -> Value? { .bool(try call[0]?.type == .array) }

    private static func range(_ call: Call) throws -> Value? {
        let start = try call.int32(call[0], notNumber: 34443, notWhole: 34444)
        let end = try call.int32(call[1], notNumber: 34445, notWhole: 34446)
        let step = call.has(2) ? try call.int32(call[2], notNumber: 34447, notWhole: 34448) : 1
        guard step != 0 else { throw call.error(34449, "a step other than zero", got: .int32(0)) }
        let count = max((end - start + step - step.signum()) / step, 0)
        try ValueLimits.checkTotalSize(count * MemoryLayout<Value>.stride)
        try charge(count)
        try allocate(count * MemoryLayout<Value>.stride)
        return .array((0..<count).map { .integer(start + $0 * step) })
    }

    private static func reverse(_ call: Call) throws -> Value? {
        guard let input = try call[0].nonNull else { return .null }
        return .array(try call.array(input, else: 34435).reversed())
    }

    private static func size(_ call: Call) throws -> Value? { .integer(try call.array(call[0], else: 17124).count) }

    private static func slice(_ call: Call) throws -> Value? {
        guard case (let input?, let second?) = try (call[0].nonNull, call[1].nonNull) else { return .null }
        let (elements, number) = try (call.array(input, else: 28724), call.int32(second, notNumber: 28725, notWhole: 28726))
        guard call.has(2) else { return slice(elements, start: nil, count: number) }
        guard let third = try call[2].nonNull else { return .null }
        let count = try call.int32(third, notNumber: 28727, notWhole: 28728)
        guard count > 0 else { throw call.error(28729, "a positive count", got: third) }
        return slice(elements, start: number, count: count)
    }

    private static func parseSort(_ name: String, _ operand: Value, _ parser: ExpressionParser) throws -> ExpressionNode {
        let given = try Parameters(["input": 2_942_502, "sortBy": 2_942_503], notDocument: 2_942_500, unknown: 2_942_501)
            .read(operand, of: name)
        let keys = try sortKeys(given[1] ?? .null)
        return try parser.call(name, [given[0].map(parser.parse)]) { call in
            guard let input = try call[0].nonNull else { return .null }
            let sorted = try call.array(input, else: 2_942_504).meteredSorted { element, bytes in
                for key in keys {
                    try charge(key.path.count)
                    let value = try key.path.reduce(Optional(element)) { try child($1, of: $0) } ?? .null
                    try OrderedKey.meteredAppend(value, descending: key.isDescending, collator: call.collator, to: &bytes)
                }
            }
            return .array(sorted)
        }
    }

    private static func child(_ name: String, of value: Value?) throws -> Value? {
        if let document = value?.asDocument {
            try charge(1 + document.size / 16)
            return document[name]
        }
        guard let elements = value?.asArray else { return nil }
        return Int(name).flatMap { elements.indices.contains($0) ? elements[$0] : nil }
    }

    private static func sortKeys(_ order: Value) throws -> [(path: [String], isDescending: Bool)] {
        func invalid(_ code: ErrorCode) -> DocumentError {
            DocumentError(code, "sortBy of $sortArray", needs: "1, -1 or a document of them", got: order)
        }
        func isDescending(_ direction: Value, else code: ErrorCode) throws -> Bool {
            guard direction.asExactInt64?.magnitude == 1 else { throw invalid(code) }
            return direction.asExactInt64 == -1
        }
        guard let fields = order.asDocument else {
            return [([], try isDescending(order, else: order.isNumber ? 2_942_506 : 2_942_507))]
        }
        guard !fields.isEmpty else { throw invalid(2_942_505) }
        return try fields.map { field in
            try charge(32 * field.bytes.count)
            try allocate(16 * field.bytes.count)
            guard let path = try? ExpressionPath(field.name) else { throw invalid(2_942_505) }
            return (path.parts, try isDescending(field.value, else: 2_942_505))
        }
    }

    private static func parseZip(_ name: String, _ operand: Value, _ parser: ExpressionParser) throws -> ExpressionNode {
        let given = try Parameters(["inputs": 34465, "defaults": nil, "useLongestLength": nil], notDocument: 34460, unknown: 34464)
            .read(operand, of: name)
        guard let inputs = given[0]?.asArray else {
            throw DocumentError(34461, name, needs: "an array of inputs", got: given[0])
        }
        guard let defaults = (given[1] ?? []).asArray else {
            throw DocumentError(34462, name, needs: "an array of defaults", got: given[1])
        }
        guard let usesLongest = (given[2] ?? false).asBool else {
            throw DocumentError(34463, "useLongestLength", needs: "true or false", got: given[2])
        }
        guard !inputs.isEmpty else { throw DocumentError(34465, "$zip needs at least one input") }
        guard usesLongest || defaults.isEmpty else { throw DocumentError(34466, "$zip takes defaults only with useLongestLength") }
        guard defaults.isEmpty || defaults.count == inputs.count else {
            throw DocumentError(34467, "$zip needs a default for each input")
        }
        return try parser.call(name, (inputs + defaults).map(parser.parse)) { call in
            var bounded = BoundedArray()
            for index in inputs.indices {
                guard let input = try call[index].nonNull else { return .null }
                try bounded.append(.array(call.array(input, else: 34468)))
            }
            for index in inputs.indices { try bounded.append(call[inputs.count + index]) }
            let columns = bounded.elements.prefix(inputs.count).compactMap(\.asArray)
            let fillers = bounded.elements.suffix(inputs.count)
            let counts = columns.map(\.count)
            var rows = BoundedArray()
            for row in 0..<((usesLongest ? counts.max() : counts.min()) ?? 0) {
                try rows.append(.array(zip(columns, fillers).map { row < $0.count ? $0[row] : $1 }))
            }
            return rows.value
        }
    }
}
