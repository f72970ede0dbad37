// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

extension GenericFunction {
    /// The most bytes that a result may have: inside of each other, calls could make a text twice as long at every level.
    static let resultSizeMax = 64 << 20

    /// Calls the function with arguments of these types; the value is of type `result`, or null.
    func call(
        _ arguments: [[UInt8]?],
        _ types: [CQLType],
        _ result: CQLType
    ) throws(CQLError) -> [UInt8]? {
        try charge(work(on: arguments, types))
        let value = try compute(arguments, types, result)
        let size = value?.count ?? 0
        guard size <= Self.resultSizeMax else {
            throw .invalid("The result of \(title) has \(size) bytes; at most \(Self.resultSizeMax) are allowed")
        }
        return value
    }

    /// The units of `Work` for a function that takes long in one step. The others charge as they go.
    private func work(on arguments: [[UInt8]?], _ types: [CQLType]) -> Int {
        let size: Int = (arguments.first ?? nil)?.count ?? 0
        switch self {
        case .maskDefault: return 8 * types[0].maskedCount
        case .maskInner, .maskOuter, .maskHash: return 64 + 2 * size
        case .mapKeys, .mapValues, .similarity, .length: return size / 2
        case .floor, .formatBytes, .formatTime: return 64
        case .canonical: return 2 * (arguments[0]?.withView(types[0].work) ?? 0)
        case .operation, .rounding, .exponential, .logarithm, .decimalLogarithm:
            guard types.contains(where: { $0 == .decimal || $0 == .varint }) else { return 0 }
            var digits: Int = 0
            for case (let value?, let type) in zip(arguments, types) {
                // The exponent of a `double` has up to 324 digits in it.
                let stored: Int = ValueWork.digits(inBytes: value.count) + (type == .double ? 324 : 0)
                digits += type == .decimal ? value.withView(ValueWork.expandedDigits) : stored
            }
            let arithmetic: Int = 128 + 2 * ValueWork.ofDigits(digits)
            guard self == .exponential || self == .logarithm || self == .decimalLogarithm else { return arithmetic }
            // A series has about as many terms as the result has digits.
            let precision: Int = min(ValueWork.digits(inBytes: size), DecimalFunctions.precisionMax) + 72
            return arithmetic + 4 * precision * (64 + ValueWork.ofDigits(precision))
        default: return 0
        }
    }

    private func compute(
        _ arguments: [[UInt8]?],
        _ types: [CQLType],
        _ result: CQLType
    ) throws(CQLError) -> [UInt8]? {
        switch self {
        case .maskNull: return nil
        case .maskDefault: return types[0].masked
        case .maskReplace: return arguments[1]
        case .maskInner, .maskOuter: return try Mask.part(arguments, isInner: self == .maskInner)
        case .maskHash: return try Mask.hash(arguments)
        case .floor: return try TimeFloor.compute(arguments, types[0])
        case .toJSON:
            // Where no bytes mean nothing they are null, as in Cassandra.
            let isNull = arguments[0]?.isEmpty == true && ![.text, .ascii, .blob].contains(types[0])
            return try JSONText().json(isNull ? nil : arguments[0], types[0])
        case .composed: return try Self.composed(arguments, result)
        case .jsonRow(let keys): return try JSONText.object(keys, arguments, types)
        default: break
        }
        guard let value = arguments[0] else { return nil }
        switch self {
        case .operation(let sign):
            guard let other = arguments[1] else { return nil }
            return try Arithmetic.compute(sign, (value, types[0]), (other, types[1]), result)
        case .similarity(let similarity):
            guard let other = arguments[1] else { return nil }
            return ValueCoding.float(try similarity.of(value, other))
        case .negation, .absolute, .exponential, .logarithm, .decimalLogarithm, .rounding:
            return try Arithmetic.apply(self, to: value, result)
        case .length: return ValueCoding.int32(Int32(clamping: value.withView(Self.length)))
        case .octetLength: return ValueCoding.int32(Int32(clamping: value.count))
        case .formatBytes: return try QuantityText.bytes.text(of: value, types[0], symbols: arguments.dropFirst())
        case .formatTime: return try QuantityText.time.text(of: value, types[0], symbols: arguments.dropFirst())
        case .canonical: return value.withView(result.canonical)
        case .mapKeys, .mapValues:
            return try value.withView { (view) throws(CQLError) -> [UInt8] in
                let entries = try CQLType.entries(of: view)
                return ValueCoding.collection(entries.map { self == .mapKeys ? $0.key.array : $0.value.array })
            }
        default: return try fold(value, types[0])
        }
    }

    /// Cassandra counts the UTF-16 units of a text.
    static func length(of text: ByteView) -> Int { String(decoding: text.buffer, as: UTF8.self).utf16.count }

    /// A value of the parts that a row has for it. Sets and maps have no null.
    private static func composed(_ parts: [[UInt8]?], _ type: CQLType) throws(CQLError) -> [UInt8] {
        switch type {
        case .tuple, .userDefined: return ValueCoding.tuple(parts)
        case .vector(let element, let dimension):
            let elements = parts.compactMap { $0 }
            guard elements.count == dimension, let vector = ValueCoding.vector(elements, of: element) else {
                throw .nullInVector
            }
            return vector
        case .set(let element, _):
            return ValueCoding.collection(try Expression.sortedUnique(parts.compactMap { $0 }, element))
        case .map(let keyType, _, _):
            var entries: [(key: [UInt8], value: [UInt8])] = []
            for index in stride(from: 0, to: parts.count - 1, by: 2) {
                if let key = parts[index], let value = parts[index + 1] { entries.append((key, value)) }
            }
            return ValueCoding.map(try Expression.sortedUnique(entries, keyType))
        default: return ValueCoding.collection(parts)
        }
    }

    /// What aggregates make of the elements of a collection.
    private func fold(_ collection: [UInt8], _ type: CQLType) throws(CQLError) -> [UInt8]? {
        try collection.withView { (view) throws(CQLError) -> [UInt8]? in
            if case .map = type {
                return ValueCoding.int32(Int32(truncatingIfNeeded: try CQLType.entries(of: view).count))
            }
            let elements = try CQLType.nullableElements(of: view)
            let kind: Aggregate.Kind
            switch self {
            case .collectionMin: kind = .min
            case .collectionMax: kind = .max
            case .collectionSum: kind = .sum
            case .collectionAverage: kind = .average
            default: return ValueCoding.int32(Int32(truncatingIfNeeded: elements.count))
            }
            guard let element = type.element else { return nil }
            var state = AggregateState(Aggregate(kind: kind, argument: nil, type: element))
            for case let element? in elements {
                try charge(4)
                try state.add(element)
            }
            return try state.result()
        }
    }
}
