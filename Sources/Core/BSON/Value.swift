// SPDX-License-Identifier: Apache-2.0

/// A decoded BSON value.
///
/// Embedded documents stay encoded and share the memory of their parent.
///
/// `==` is identity: the same type and bytes. Queries use `compare`.
package enum Value: Sendable {
    case double(Double)
    case string(String)
    case document(Document)
    case array([Value])
    /// For the old subtype 2, the bytes include its inner length.
    case binary(subtype: UInt8, [UInt8])
    case undefined
    case objectID(ObjectID)
    case bool(Bool)
    /// Milliseconds since 1970.
    case date(Int64)
    case null
    /// Neither text may contain NUL.
    indirect case regex(pattern: String, options: String)
    indirect case dbPointer(String, ObjectID)
    case code(String)
    case symbol(String)
    indirect case codeWithScope(String, Document)
    case int32(Int32)
    case timestamp(seconds: UInt32, increment: UInt32)
    case int64(Int64)
    case decimal(Decimal128)
    /// A string that is not valid UTF-8. Make it with `init(string:)`.
    case illFormedString([UInt8])
    case minKey
    case maxKey

    /// An int32 if the number fits, otherwise an int64.
    package static func integer(_ number: Int) -> Value { Int32(exactly: number).map(Value.int32) ?? .int64(Int64(number)) }

    package var type: BSONType {
        switch self {
        case .double: .double
        case .string, .illFormedString: .string
        case .document: .document
        case .array: .array
        case .binary: .binary
        case .undefined: .undefined
        case .objectID: .objectID
        case .bool: .bool
        case .date: .date
        case .null: .null
        case .regex: .regex
        case .dbPointer: .dbPointer
        case .code: .code
        case .symbol: .symbol
        case .codeWithScope: .codeWithScope
        case .int32: .int32
        case .timestamp: .timestamp
        case .int64: .int64
        case .decimal: .decimal
        case .minKey: .minKey
        case .maxKey: .maxKey
        }
    }

    package var asString: String? { if case .string(let text) = self { text } else { nil } }
    package var asDocument: Document? { if case .document(let document) = self { document } else { nil } }
    package var asArray: [Value]? { if case .array(let values) = self { values } else { nil } }
    package var asBool: Bool? { if case .bool(let flag) = self { flag } else { nil } }

    /// The levels of documents and arrays in it; 0 for other values.
    package var depth: Int { asDocument?.depth ?? asArray.map { 1 + $0.reduce(0) { max($0, $1.depth) } } ?? 0 }

    /// Whether it is null or undefined.
    package var isNullish: Bool { type == .null || type == .undefined }

    /// False for null, undefined, false and every zero; true for all else.
    package var isTruthy: Bool {
        switch self {
        case .null, .undefined: false
        case .bool(let flag): flag
        case .int32(let number): number != 0
        case .int64(let number): number != 0
        case .double(let number): number != 0
        case .decimal(let number): !number.isZero
        default: true
        }
    }
}

extension Value: Equatable {
    package static func == (a: Value, b: Value) -> Bool {
        guard a.type == b.type else { return false }
        return a.type == .string || a.type == .bool || a.type == .int32 ? a.compare(b) == 0 : (["": a] as Document) == ["": b]
    }
}

extension Value: ExpressibleByStringInterpolation, ExpressibleByIntegerLiteral, ExpressibleByFloatLiteral,
    ExpressibleByBooleanLiteral, ExpressibleByArrayLiteral, ExpressibleByDictionaryLiteral
{
    package init(stringLiteral text: String) { self = .string(text) }
    package init(integerLiteral number: Int) { self = .integer(number) }
    package init(floatLiteral number: Double) { self = .double(number) }
    package init(booleanLiteral flag: Bool) { self = .bool(flag) }
    package init(arrayLiteral values: Value...) { self = .array(values) }
    package init(dictionaryLiteral fields: (String, Value)...) { self = .document(Document(fields)) }
}
