// SPDX-License-Identifier: Apache-2.0

package import Model

/// The type of a Parquet column, with DuckDB's names.
package indirect enum ParquetType: Equatable, Sendable {
    case scalar(Scalar)
    case decimal(precision: Int, scale: Int)
    case list(ParquetType)
    case map(ParquetType, ParquetType)
    case record([Field])

    package enum Scalar: String, CaseIterable, Sendable {
        case null = "\"NULL\""
        case boolean = "BOOLEAN"
        case int8 = "TINYINT"
        case int16 = "SMALLINT"
        case int32 = "INTEGER"
        case int64 = "BIGINT"
        case uint8 = "UTINYINT"
        case uint16 = "USMALLINT"
        case uint32 = "UINTEGER"
        case uint64 = "UBIGINT"
        case float = "FLOAT"
        case double = "DOUBLE"
        case text = "VARCHAR"
        case json = "JSON"
        case blob = "BLOB"
        case uuid = "UUID"
        case date = "DATE"
        case time = "TIME"
        case timeNanoseconds = "TIME_NS"
        case timeInUTC = "TIME WITH TIME ZONE"
        case localTimestamp = "TIMESTAMP"
        case localTimestampNanoseconds = "TIMESTAMP_NS"
        case timestamp = "TIMESTAMP WITH TIME ZONE"
        case timestampNanoseconds = "TIMESTAMPTZ_NS"
        case interval = "INTERVAL"
        // These are stored as text, and only the metadata of an export names them.
        case uuidText = "UUID_TEXT"
        case objectID = "OBJECT_ID"
        case extendedJSON = "EXTENDED_JSON"
        // These durations are stored as BIGINT, and only the metadata of Arrow or Spark names them.
        case seconds = "SECONDS"
        case milliseconds = "MILLISECONDS"
        case microseconds = "MICROSECONDS"
        case nanoseconds = "NANOSECONDS"
        // Spark stores this one as INTEGER.
        case months = "MONTHS"
    }

    package struct Field: Equatable, Sendable {
        package let name: String
        package var type: ParquetType
        /// Whether null stands for a field that the exported document did not have.
        package var isSparse: Bool = false
        /// The CQL type that the field was exported from.
        package var origin: String?

        package init(_ name: String, _ type: ParquetType) {
            self.name = name
            self.type = type
        }
    }

    /// The most digits of a decimal that DuckDB and Spark read.
    package static let precisionMax: Int = 38
    /// The key of an export's schema in the metadata of its file.
    static let metadataKey: String = "tholos.schema"

    /// The type that stores a CQL type. Those that Spark cannot read, such as UUID and TIME, are text.
    ///
    /// - Parameter scale: that of the decimals; nil writes decimals and varints as text.
    package init(_ type: CQLType, scale: Int?) {
        func field(_ name: String, _ type: CQLType) -> Field { Field(name, exporting: type, scale: scale) }
        switch type {
        case .boolean: self = .scalar(.boolean)
        case .tinyint: self = .scalar(.int8)
        case .smallint: self = .scalar(.int16)
        case .int: self = .scalar(.int32)
        case .bigint, .counter: self = .scalar(.int64)
        case .float: self = .scalar(.float)
        case .double: self = .scalar(.double)
        case .blob: self = .scalar(.blob)
        case .date: self = .scalar(.date)
        case .timestamp: self = .scalar(.timestamp)
        case .uuid, .timeuuid: self = .scalar(.uuidText)
        case .ascii, .text, .inet, .time, .duration: self = .scalar(.text)
        case .varint, .decimal:
            self = scale.map { .decimal(precision: Self.precisionMax, scale: type == .varint ? 0 : $0) } ?? .scalar(.text)
        case .list(let element, _), .set(let element, _), .vector(let element, _): self = .list(Self(element, scale: scale))
        case .map(let key, let value, _): self = .map(Self(key, scale: scale), Self(value, scale: scale))
        case .tuple(let types): self = .record(types.enumerated().map { field("_\($0 + 1)", $1) })
        case .userDefined(let type, _): self = .record(type.fields.map { field($0.name, $0.type) })
        }
    }

    /// The type as DuckDB reads it, without what only the metadata of an export says.
    var stored: ParquetType {
        switch self {
        case .scalar(.uuidText), .scalar(.objectID), .scalar(.extendedJSON): .scalar(.text)
        case .scalar, .decimal: self
        case .list(let element): .list(element.stored)
        case .map(let key, let value): .map(key.stored, value.stored)
        case .record(let fields): .record(fields.map { Field($0.name, $0.type.stored) })
        }
    }

    var scalars: [Scalar] {
        switch self {
        case .scalar(let scalar): [scalar]
        case .decimal: []
        case .list(let element): element.scalars
        case .map(let key, let value): key.scalars + value.scalars
        case .record(let fields): fields.flatMap(\.type.scalars)
        }
    }

    /// Whether it has more levels of lists and maps than DuckDB writes quickly: each doubles its time and memory.
    package var isTooDeepToWrite: Bool { listDepth > 16 }

    private var listDepth: Int {
        switch self {
        case .scalar, .decimal: 0
        case .list(let element): 1 + element.listDepth
        case .map(let key, let value): 1 + max(key.listDepth, value.listDepth)
        case .record(let fields): fields.map(\.type.listDepth).max() ?? 0
        }
    }

    /// The fields of each record in it.
    var records: [[Field]] {
        switch self {
        case .scalar, .decimal: []
        case .list(let element): element.records
        case .map(let key, let value): key.records + value.records
        case .record(let fields): [fields] + fields.flatMap(\.type.records)
        }
    }

    /// Whether it is a record with the fields `_1`, `_2` and so on, which is how Spark writes a tuple.
    package var isTuple: Bool {
        guard case .record(let fields) = self else { return false }
        return fields.enumerated().allSatisfy { $1.name == "_\($0 + 1)" }
    }
}

extension ParquetType.Field {
    package init(_ name: String, exporting type: CQLType, scale: Int?) {
        self.init(name, ParquetType(type, scale: scale))
        origin = type == .counter ? nil : type.description
    }
}
