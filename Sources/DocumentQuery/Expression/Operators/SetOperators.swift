// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// Operators that treat arrays as sets.
enum SetOperators {
    static let table: ExpressionOperator.Table = [
        "$setUnion": ExpressionOperator(variadic: union),
        "$setIntersection": ExpressionOperator(variadic: intersection),
        "$setDifference": ExpressionOperator(2, difference),
        "$setEquals": ExpressionOperator(2...Int.max, wrongCount: 17045, equals),
        "$setIsSubset": ExpressionOperator(2, isSubset),
        "$allElementsTrue": ExpressionOperator(1, allTrue),
        "$anyElementTrue": ExpressionOperator(1, anyTrue),
    ]

    private static func union(_ call: Call) throws -> Value? {
        var set = ValueSet(collator: call.collator)
        var bounded = BoundedArray()
        for index in 0..<call.count {
            guard let input = try call[index].nonNull else { return .null }
            for element in try call.array(input, else: 17043) where set.insert(element).isNew { try bounded.append(element) }
        }
        return .array(set.sorted)
    }

    private static func intersection(_ call: Call) throws -> Value? {
        var common: [Value] = []
        for index in 0..<call.count {
            guard let input = try call[index].nonNull else { return .null }
            var set = ValueSet(try call.array(input, else: 17047), collator: call.collator)
            common = index == 0 ? set.sorted : common.filter { set.contains($0) }
        }
        return .array(common)
    }

    private static func difference(_ call: Call) throws -> Value? {
        guard case (let first?, let second?) = try (call[0].nonNull, call[1].nonNull) else { return .null }
        let elements = try call.array(first, else: 17048)
        var seen = ValueSet(try call.array(second, else: 17049), collator: call.collator)
        return .array(elements.filter { seen.insert($0).isNew })
    }

    private static func equals(_ call: Call) throws -> Value? {
        func set(_ index: Int) throws -> Value {
            let code: ErrorCode = call.site.arguments[index]?.isLiteral == true ? 5_887_502 : 17044
            return .array(ValueSet(try call.array(call[index], else: code), collator: call.collator).sorted)
        }
        let first = try set(0)
        return .bool(try (1..<call.count).allSatisfy { try set($0).compare(first, collator: call.collator) == 0 })
    }

    private static func isSubset(_ call: Call) throws -> Value? {
        let elements = try call.array(call[0], else: 17046)
        var set = ValueSet(try call.array(call[1], else: 17042), collator: call.collator)
        return .bool(elements.allSatisfy { set.contains($0) })
    }

    private static func allTrue(_ call: Call) throws -> Value? {
        .bool(try call.array(call[0], else: 17040).allSatisfy(\.isTruthy))
    }

    private static func anyTrue(_ call: Call) throws -> Value? {
        .bool(try call.array(call[0], else: 17041).contains(where: \.isTruthy))
    }
}
