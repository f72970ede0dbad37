// SPDX-License-Identifier: Apache-2.0

public import FoundationEssentials

/// A value of a CQL column.
public enum TholosValue: Hashable, Sendable {
    /// No value.
    ///
    /// An empty collection that is not frozen is null too.
    case null
    /// `boolean`.
    case bool(Bool)
    /// `tinyint`, `smallint`, `int`, `bigint` and `counter`.
    case int(Int64)
    /// `float` and `double`.
    case double(Double)
    /// `text` and `ascii`; also `varint`, `decimal`, `date`, `time`, `duration` and `inet`, in CQL's notation.
    case string(String)
    /// `blob`.
    case data(Data)
    /// `uuid` and `timeuuid`.
    case uuid(UUID)
    /// `timestamp`, to the millisecond.
    case date(Date)
    /// `list`, `set`, `tuple` and `vector`.
    case array([TholosValue])
    /// `map`, and a user-defined type with its field names as keys.
    ///
    /// `TholosMap` keeps the order of a map, and keys that differ only in Unicode normalization.
    case dictionary([TholosValue: TholosValue])

    /// The value if it is `.bool`.
    public var bool: Bool? { if case .bool(let value) = self { value } else { nil } }
    /// The value if it is `.int`.
    public var int: Int? { if case .int(let value) = self { Int(exactly: value) } else { nil } }
    /// The value if it is `.double`.
    public var double: Double? { if case .double(let value) = self { value } else { nil } }
    /// The value if it is `.string`.
    public var string: String? { if case .string(let value) = self { value } else { nil } }
    /// The value if it is `.data`.
    public var data: Data? { if case .data(let value) = self { value } else { nil } }
    /// The value if it is `.uuid`.
    public var uuid: UUID? { if case .uuid(let value) = self { value } else { nil } }
    /// The value if it is `.date`.
    public var date: Date? { if case .date(let value) = self { value } else { nil } }
    /// The value if it is `.array`.
    public var array: [TholosValue]? { if case .array(let value) = self { value } else { nil } }
    /// The value if it is `.dictionary`.
    public var dictionary: [TholosValue: TholosValue]? { if case .dictionary(let value) = self { value } else { nil } }
}

/// A type whose values can be bound to a statement's markers.
public protocol TholosBindable: Sendable {
    /// The value to bind.
    ///
    /// It is converted to the marker's type, and refused if it does not fit.
    var tholosValue: TholosValue { get }
}

extension TholosValue: TholosBindable {
    /// The value to bind.
    public var tholosValue: TholosValue { self }
}

extension Bool: TholosBindable {
    /// The value to bind.
    public var tholosValue: TholosValue { .bool(self) }
}

extension Int: TholosBindable {
    /// The value to bind.
    public var tholosValue: TholosValue { .int(Int64(self)) }
}

extension Int32: TholosBindable {
    /// The value to bind.
    public var tholosValue: TholosValue { .int(Int64(self)) }
}

extension Int64: TholosBindable {
    /// The value to bind.
    public var tholosValue: TholosValue { .int(self) }
}

extension Float: TholosBindable {
    /// The value to bind.
    public var tholosValue: TholosValue { .double(Double(self)) }
}

extension Double: TholosBindable {
    /// The value to bind.
    public var tholosValue: TholosValue { .double(self) }
}

extension String: TholosBindable {
    /// The value to bind.
    public var tholosValue: TholosValue { .string(self) }
}

extension Data: TholosBindable {
    /// The value to bind.
    public var tholosValue: TholosValue { .data(self) }
}

extension UUID: TholosBindable {
    /// The value to bind.
    public var tholosValue: TholosValue { .uuid(self) }
}

extension Date: TholosBindable {
    /// The value to bind.
    public var tholosValue: TholosValue { .date(self) }
}

extension Optional: TholosBindable where Wrapped: TholosBindable {
    /// The value to bind.
    public var tholosValue: TholosValue { self?.tholosValue ?? .null }
}

extension Array: TholosBindable where Element: TholosBindable {
    /// The value to bind.
    public var tholosValue: TholosValue { .array(map(\.tholosValue)) }
}

extension Set: TholosBindable where Element: TholosBindable {
    /// The value to bind.
    public var tholosValue: TholosValue { CodedValue(.array(map(\.tholosValue))).sorted.tholosValue }
}

extension Dictionary: TholosBindable where Key: TholosBindable, Value: TholosBindable {
    /// The value to bind.
    public var tholosValue: TholosValue { .dictionary(.init(map { ($0.tholosValue, $1.tholosValue) }) { $1 }) }
}
