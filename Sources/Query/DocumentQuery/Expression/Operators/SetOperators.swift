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
            for element in try call.array(input, else: 17043) where try set.meteredInsert(element) { try bounded.append(element) }
        }
        return .array(try set.sorted())
    }

    private static func intersection(_ call: Call) throws -> Value? {
        var common: [Value] = []
        for index in 0..<call.count {
            guard let input = try call[index].nonNull else { return .null }
            let set = try ValueSet(metering: call.array(input, else: 17047), collator: call.collator)
            common = try index == 0 ? set.sorted() : common.filter(set.meteredContains)
        }
        return .array(common)
    }

    private static func difference(_ call: Call) throws -> Value? {
        guard case (let first?, let second?) = try (call[0].nonNull, call[1].nonNull) else { return .null }
        let elements = try call.array(first, else: 17048)
        var seen = try ValueSet(metering: call.array(second, else: 17049), collator: call.collator)
        return .array(try elements.filter { try seen.meteredInsert($0) })
    }

    private static func equals(_ call: Call) throws -> Value? {
        func set(_ index: Int) throws -> ValueSet {
            let code: ErrorCode = call.site.arguments[index]?.isLiteral == true ? 5_887_502 : 17044
            return try ValueSet(metering: call.array(call[index], else: code), collator: call.collator)
        }
        let first = try set(0)
        for index in 1..<call.count {
            let held = call.scope.held
            let other = try set(index).values
            guard other.count == first.values.count, try other.allSatisfy(first.meteredContains) else { return false }
            call.scope.held = held
        }
        return true
    }

    private static func isSubset(_ call: Call) throws -> Value? {
        let elements = try call.array(call[0], else: 17046)
        let set = try ValueSet(metering: call.array(call[1], else: 17042), collator: call.collator)
        return .bool(try elements.allSatisfy(set.meteredContains))
    }

    private static func allTrue(_ call: Call) throws -> Value? {
        .bool(try call.array(call[0], else: 17040).allSatisfy(\.isTruthy))
    }

    private static func anyTrue(_ call: Call) throws -> Value? {
        .bool(try call.array(call[0], else: 17041).contains(where: \.isTruthy))
    }
}
