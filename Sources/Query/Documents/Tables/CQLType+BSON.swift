// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Model

/// CQL values as BSON, and BSON values as CQL keys.
extension CQLType {
    private static let millisecondsPerDay: Int64 = 86_400_000

    /// The BSON for a value of this type.
    ///
    /// Null stands for null, and for the empty value of a type such as `int`.
    func bson(_ value: ByteView?) throws(MalformedBytes) -> Value {
        guard let value else { return .null }
        switch self {
        case .text, .ascii: return Value(string: value)
        case .blob: return .binary(subtype: 0, value.array)
        case _ where value.isEmpty: return .null
        case .list(let element, _), .set(let element, _):
            return .array(try Self.values(ElementReader(collection: value), [element]))
        case .vector(let element, let dimension):
            return .array(try Self.values(ElementReader(vector: value, of: element, dimension: dimension), [element]))
        case .map(let key, let element, _): return bson(entries: try Self.values(ElementReader(map: value), [key, element]))
        case .tuple(let types):
            let fields = try Self.values(ElementReader(tuple: value), types).prefix(types.count)
            return .array(Array(fields) + repeatElement(.null, count: types.count - fields.count))
        case .userDefined(let type, _):
            let fields = zip(type.fields.map(\.name), try Self.values(ElementReader(tuple: value), type.types))
            return .document(Document(fields.filter { $0.1.type != .null }))
        default:
            guard let scalar = scalar(value) else { throw MalformedBytes(offset: 0, expected: "a value of type \(self)") }
            return scalar
        }
    }

    /// A map from its alternating keys and values: a document if the keys can be field names, otherwise an array of `{k, v}`.
    func bson(entries: [Value]) -> Value {
        let pairs = stride(from: 1, to: entries.count, by: 2).map { (entries[$0 - 1], entries[$0]) }
        if case .map(let key, _, _) = self, key == .text || key == .ascii, pairs.allSatisfy({ $0.0.asIllFormedString == nil }) {
            let fields = pairs.map { ($0.asString ?? "", $1) }
            if !fields.contains(where: { $0.0.utf8.contains(0) }) { return .document(Document(fields)) }
        }
        return .array(pairs.map { ["k": $0, "v": $1] })
    }

    /// The remaining elements, whose types repeat `types`.
    private static func values(_ elements: ElementReader, _ types: [CQLType]) throws(MalformedBytes) -> [Value] {
        var elements = elements
        var values: [Value] = []
        while !elements.isAtEnd { values.append(try types[values.count % types.count].bson(try elements.next())) }
        return values
    }

    private func scalar(_ value: ByteView) -> Value? {
        switch self {
        case .tinyint: Int8(cql: value).map { .int32(Int32($0)) }
        case .smallint: Int16(cql: value).map { .int32(Int32($0)) }
        case .int: Int32(cql: value).map(Value.int32)
        case .bigint, .counter: Int64(cql: value).map(Value.int64)
        case .varint: BigInteger(twosComplement: value).int64.map(Value.int64) ?? Self.decimal(display(value))
        case .decimal: Self.decimal(display(value))
        case .double: Double(cql: value).map(Value.double)
        // By its shortest decimal form, so that a float written as 0.1 matches a filter for 0.1.
        case .float: Float(cql: value).map { .double(Double($0.description) ?? Double($0)) }
        case .boolean: .bool(value[0] != 0)
        case .uuid, .timeuuid: .binary(subtype: 4, value.array)
        case .timestamp: Int64(cql: value).map(Value.date)
        case .date: UInt32(cql: value).map { .date((Int64($0) - 1 << 31) * Self.millisecondsPerDay) }
        case .duration:
            CQLDuration(value).map {
                ["months": .int32($0.months), "days": .int32($0.days), "nanoseconds": .int64($0.nanoseconds)]
            }
        default: .string(display(value))
        }
    }

    /// A number that decimal128 cannot hold exactly stays text.
    private static func decimal(_ text: String) -> Value { Decimal128(text).map(Value.decimal) ?? .string(text) }

    /// The serialized values whose BSON can equal `value` in a filter: none or one.
    ///
    /// Nil if they cannot be listed.
    func keys(matching value: Value) -> [[UInt8]]? {
        let key: [UInt8]?
        switch (self, value) {
        case (_, .null), (_, .undefined), (_, .regex): return nil
        case (.text, .string(let text)), (.ascii, .string(let text)): key = ValueCoding.text(text)
        case (.text, .illFormedString(let bytes)): key = bytes
        case (_, .symbol(let text)): return keys(matching: .string(text))
        case (.inet, .string(let text)), (.time, .string(let text)): key = try? parse(text: text)
        case (.tinyint, _): key = value.asExactInt64.flatMap { Int8(exactly: $0) }.map(ValueCoding.int8)
        case (.smallint, _): key = value.asExactInt64.flatMap { Int16(exactly: $0) }.map(ValueCoding.int16)
        case (.int, _): key = value.asExactInt64.flatMap { Int32(exactly: $0) }.map(ValueCoding.int32)
        case (.bigint, _): key = value.asExactInt64.map(ValueCoding.int64)
        case (.varint, _): return value.asExactInt64.map { [ValueCoding.varint(BigInteger($0))] }
        case (.boolean, _): key = value.asBool.map(ValueCoding.boolean)
        case (.blob, .binary(0, let bytes)), (.uuid, .binary(4, let bytes)), (.timeuuid, .binary(4, let bytes)): key = bytes
        case (.timestamp, .date(let milliseconds)): key = ValueCoding.timestamp(milliseconds: milliseconds)
        case (.date, .date(let milliseconds)):
            key = Int32(exactly: milliseconds / Self.millisecondsPerDay).map { ValueCoding.date(days: $0) }
        // Several serialized values are equal in BSON, such as 0.0 and -0.0.
        case (.float, _), (.double, _), (.decimal, _): return nil
        case _ where isComposed: return nil
        default: key = nil
        }
        guard let key, key.withView({ validate($0) }) == nil else { return [] }
        return [key]
    }
}
