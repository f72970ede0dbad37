// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

/// A function or operator whose result is of a type that follows from its arguments'.
enum GenericFunction: Hashable, Sendable {
    case operation(ArithmeticOperator)
    case negation
    case absolute, exponential, logarithm, decimalLogarithm, rounding
    case mapKeys, mapValues
    case collectionCount, collectionMin, collectionMax, collectionSum, collectionAverage
    case maskNull, maskDefault, maskReplace, maskInner, maskOuter, maskHash
    case floor
    case length, octetLength, formatBytes, formatTime
    case similarity(Similarity)
    case toJSON
    /// The parts of a list, set, map or tuple as one; a map's keys and values alternate.
    case composed
    /// A value as it comes back from a key, where decimals have their shortest form; no statement can name it.
    case canonical
    /// All columns of a result as one JSON object with these keys.
    case jsonRow(keys: [String])

    static let byName: [String: GenericFunction] = [
        "abs": .absolute, "exp": .exponential, "log": .logarithm, "log10": .decimalLogarithm,
        "round": .rounding, "map_keys": .mapKeys, "map_values": .mapValues,
        "collection_count": .collectionCount, "collection_min": .collectionMin,
        "collection_max": .collectionMax, "collection_sum": .collectionSum,
        "collection_avg": .collectionAverage, "mask_null": .maskNull, "mask_default": .maskDefault,
        "mask_replace": .maskReplace, "mask_inner": .maskInner, "mask_outer": .maskOuter,
        "mask_hash": .maskHash, "floor": .floor, "to_json": .toJSON, "tojson": .toJSON,
        "similarity_cosine": .similarity(.cosine), "similarity_euclidean": .similarity(.euclidean),
        "similarity_dot_product": .similarity(.dotProduct),
        "length": .length, "octet_length": .octetLength, "format_bytes": .formatBytes, "format_time": .formatTime,
    ]

    /// The function of a name; nil if there is none.
    static func named(_ name: String) -> GenericFunction? { byName[name.lowercased()] }

    /// The name in messages.
    var title: String {
        switch self {
        case .operation(let sign): sign.rawValue
        case .negation: "-"
        case .toJSON: "to_json"
        case .jsonRow: "SELECT JSON"
        case .canonical: "partition key"
        default: GenericFunction.byName.first { $0.value == self }?.key ?? ""
        }
    }

    /// The name by which drivers know it, of signs too.
    var functionName: String {
        switch self {
        case .operation(let sign): sign.functionName
        case .negation: "_negate"
        default: title
        }
    }

    /// Whether the type of the result says nothing of that of the argument.
    var takesOtherType: Bool {
        switch self {
        case .toJSON, .maskHash, .mapKeys, .mapValues, .collectionCount, .collectionMin, .collectionMax, .collectionSum,
            .collectionAverage, .octetLength, .formatBytes, .formatTime:
            true
        default: false
        }
    }

    /// How many arguments it takes.
    private var argumentCounts: ClosedRange<Int> {
        switch self {
        case .operation, .maskReplace, .similarity: 2...2
        case .maskInner, .maskOuter: 3...4
        case .floor: 2...3
        case .maskHash: 1...2
        case .formatBytes, .formatTime: 1...3
        default: 1...1
        }
    }

    /// Refuses a wrong number of arguments.
    func checkCount(_ count: Int, _ position: SourcePosition) throws(CQLError) {
        guard !argumentCounts.contains(count) else { return }
        throw .invalid("\(position) Invalid number of arguments for function system.\(title): \(count)")
    }

    /// The type that an argument has whatever it is, after others of these types; nil if it says its type itself.
    func argumentType(after types: [CQLType]) -> CQLType? {
        switch (self, types.count) {
        case (.maskInner, 1...2), (.maskOuter, 1...2): .int
        case (.maskInner, 3), (.maskOuter, 3), (.maskHash, 1): .text
        case (.length, 0), (.formatBytes, 1...2), (.formatTime, 1...2): .text
        case (.maskReplace, 1): types[0]
        case (.floor, 1): .duration
        case (.floor, 2): types[0] == .date ? .date : .timestamp
        case (.operation, 1) where types[0] == .timestamp || types[0] == .date: .duration
        default: nil
        }
    }

    /// The function over arguments of these types; `terms` are for the message if they don't fit.
    func resolved(
        _ types: [CQLType],
        _ terms: [Term],
        _ position: SourcePosition
    ) throws(CQLError) -> ScalarFunction {
        for (index, type) in types.enumerated() where index > 0 {
            guard let wanted = argumentType(after: Array(types[..<index])), !type.isAssignable(to: wanted) else { continue }
            if case .operation = self { break }
            throw .invalid("\(position) Function system.\(title) requires an argument of type \(wanted), but found"
                + " argument \(SelectorName.of(terms[index])) of type \(type)")
        }
        if case .similarity = self { try checkVectors(types, terms, position) }
        if let result = resultType(types) { return .generic(self, of: types, result: result) }
        if case .operation(let sign) = self {
            throw .invalid("\(position) the '\(sign.rawValue)' operation is not supported between"
                + " \(SelectorName.of(terms[0])) and \(SelectorName.of(terms[1]))")
        }
        throw .invalid("\(position) Function system.\(title) requires a \(wantedArgument) argument, but found"
            + " argument \(SelectorName.of(terms[0])) of type \(types[0])")
    }

    /// What the first argument has to be, in words.
    private var wantedArgument: String {
        switch self {
        case .mapKeys, .mapValues: "map"
        case .collectionCount: "collection"
        case .collectionMin, .collectionMax: "set or list"
        case .collectionSum, .collectionAverage: "numeric set/list"
        case .maskInner, .maskOuter, .length: "text"
        case .octetLength: "native"
        case .formatBytes, .formatTime: "whole number or text"
        case .floor: "timestamp, timeuuid, date or time"
        default: "numeric"
        }
    }

    /// The type of the result; nil if the function doesn't take arguments of these types.
    private func resultType(_ types: [CQLType]) -> CQLType? {
        let type = types[0]
        switch self {
        case .operation(let sign): return Self.resultType(of: sign, type, types[1])
        case .negation, .absolute, .exponential, .logarithm, .decimalLogarithm, .rounding:
            return type == .counter ? .bigint : type.isNumeric ? type : nil
        case .mapKeys, .mapValues:
            guard case .map(let key, let value, _) = type else { return nil }
            return self == .mapKeys ? .set(key, frozen: true) : .list(value, frozen: true)
        case .collectionCount: return type.isCollection ? .int : nil
        case .collectionMin, .collectionMax: return type.element
        case .collectionSum, .collectionAverage:
            return type.element.flatMap { $0.isNumeric ? $0 : nil }
        case .maskNull, .maskDefault, .maskReplace: return type
        case .maskInner, .maskOuter: return type == .text || type == .ascii ? type : nil
        case .floor:
            if type == .timeuuid { return .timestamp }
            return [.timestamp, .date].contains(type) || (type == .time && types.count == 2) ? type : nil
        case .length: return type == .text || type == .ascii ? .int : nil
        case .octetLength: return type.isComposed ? nil : .int
        case .formatBytes, .formatTime: return QuantityText.argumentTypes.contains(type) ? .text : nil
        case .maskHash: return .blob
        case .similarity: return .float
        case .toJSON, .jsonRow: return .text
        case .composed, .canonical: return nil
        }
    }

    /// The type of what an operator makes of values of two types; nil if it doesn't take them.
    static func resultType(
        of sign: ArithmeticOperator,
        _ left: CQLType,
        _ right: CQLType
    ) -> CQLType? {
        if left.isNumeric, right.isNumeric { return CQLType.ofResult(left, right) }
        switch (sign, left, right) {
        case (.add, .timestamp, .duration), (.subtract, .timestamp, .duration): return .timestamp
        case (.add, .date, .duration), (.subtract, .date, .duration): return .date
        case (.add, .ascii, .ascii): return .ascii
        case (.add, .text, .text), (.add, .text, .ascii), (.add, .ascii, .text): return .text
        default: return nil
        }
    }
}

extension CQLType {
    /// The type of the elements of a list or set; nil for others.
    var element: CQLType? {
        switch self {
        case .list(let element, _), .set(let element, _): element
        default: nil
        }
    }

    /// The type in which two numbers are added and the like: as wide as the wider one, and with a point if one has it.
    fileprivate static func ofResult(_ left: CQLType, _ right: CQLType) -> CQLType {
        let width = max(left.width, right.width)
        if left.hasPoint || right.hasPoint { return width <= 4 ? .float : width == 8 ? .double : .decimal }
        return switch width {
        case 1: .tinyint
        case 2: .smallint
        case 4: .int
        case 8: .bigint
        default: .varint
        }
    }

    private var hasPoint: Bool { self == .float || self == .double || self == .decimal }

    /// The bytes of a number; more than any other for numbers of any length.
    private var width: Int {
        switch self {
        case .tinyint: 1
        case .smallint: 2
        case .int, .float: 4
        case .varint, .decimal: Int.max
        default: 8
        }
    }
}
