// SPDX-License-Identifier: Apache-2.0

internal import Model
internal import Parquet
internal import ToolSupport

/// Chooses the CQL types for the columns of Parquet files. A record becomes a user-defined type.
struct ParquetColumns {
    let table: TableName
    private var typeNames: Set<String> = []

    init(table: TableName) { self.table = table }

    mutating func type(of field: ParquetType.Field) -> CQLType { type(of: field, in: table.table) }

    private mutating func type(of field: ParquetType.Field, in parent: String) -> CQLType {
        field.origin.flatMap { CQLType(parsing: $0) }
            ?? type(field.type, named: parent + "_" + (FieldName.plain(field.name) ?? "type"))
    }

    private mutating func type(_ type: ParquetType, named name: String) -> CQLType {
        switch type {
        case .scalar(let scalar): return Self.type(scalar)
        case .decimal: return .decimal
        case .list(let element): return .list(self.type(element, named: name).frozen, frozen: false)
        case .map(let key, let value):
            return .map(self.type(key, named: name + "_key").frozen, self.type(value, named: name).frozen, frozen: false)
        case .record(let fields):
            let members = fields.map { UserType.Field($0.name, self.type(of: $0, in: name).frozen) }
            guard !type.isTuple else { return .tuple(members.map(\.type)) }
            var name = name
            while !typeNames.insert(name).inserted { name += "_" }
            return .userDefined(UserType(keyspace: table.keyspace, name: name, fields: members), frozen: true)
        }
    }

    private static func type(_ scalar: ParquetType.Scalar) -> CQLType {
        switch scalar {
        case .boolean: .boolean
        case .int8: .tinyint
        case .int16, .uint8: .smallint
        case .int32, .uint16: .int
        case .int64, .uint32: .bigint
        case .uint64: .varint
        case .float: .float
        case .double: .double
        case .blob: .blob
        case .uuid, .uuidText: .uuid
        case .date: .date
        case .time, .timeNanoseconds, .timeInUTC: .time
        case .timestamp, .timestampNanoseconds, .localTimestamp, .localTimestampNanoseconds: .timestamp
        case .interval, .seconds, .milliseconds, .microseconds, .nanoseconds, .months: .duration
        case .null, .text, .json, .objectID, .extendedJSON: .text
        }
    }
}

extension ParquetType.Field {
    /// A field that holds the values of this one and of another file's.
    func holding(_ other: Self) -> Self {
        var field = Self(name, type.holding(other.type))
        field.origin = type == .scalar(.null) ? other.origin : other.type == .scalar(.null) || other.origin == origin ? origin : nil
        return field
    }
}

extension ParquetType {
    /// Text holds everything.
    fileprivate func holding(_ other: ParquetType) -> ParquetType {
        switch (self, other) {
        case (_, .scalar(.null)), (_, self): return self
        case (.scalar(.null), _): return other
        case (.list(let a), .list(let b)): return .list(a.holding(b))
        case (.map(let keyA, let a), .map(let keyB, let b)): return .map(keyA.holding(keyB), a.holding(b))
        case (.record(var fields), .record(let others)):
            for other in others {
                guard let index = fields.firstIndex(where: { $0.name == other.name }) else {
                    fields.append(other)
                    continue
                }
                fields[index] = fields[index].holding(other)
            }
            return .record(fields)
        case (.scalar(let a), .scalar(let b)):
            if let bitsA = a.integerBits, let bitsB = b.integerBits { return bitsA >= bitsB ? self : other }
            if let wider = a.wider, wider == b.wider { return .scalar(wider) }
        default: break
        }
        // CQL's decimal has any precision and scale.
        return isNumber && other.isNumber ? .decimal(precision: Self.precisionMax, scale: 0) : .scalar(.text)
    }

    private var isNumber: Bool {
        switch self {
        case .decimal, .scalar(.float), .scalar(.double): true
        case .scalar(let scalar): scalar.integerBits != nil
        default: false
        }
    }
}

extension ParquetType.Scalar {
    /// The type that holds this one and others of its kind.
    fileprivate var wider: Self? {
        switch self {
        case .int8, .int16, .int32, .uint8, .uint16, .float, .double: .double
        case .uuid, .uuidText: .uuid
        case .time, .timeNanoseconds, .timeInUTC: .time
        case .interval, .seconds, .milliseconds, .microseconds, .nanoseconds, .months: .interval
        default: isTimestamp || self == .date ? .timestamp : nil
        }
    }
}
