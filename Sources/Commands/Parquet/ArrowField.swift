// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// What Arrow's schema says of a column, beyond its Parquet type. pyarrow, pandas and polars store that schema in the metadata.
///
/// The numbers are the slots and union tags of Arrow's Message.fbs and Schema.fbs.
struct ArrowField {
    static let metadataKey: String = "ARROW:schema"
    /// The extension types whose stored values say everything.
    private static let plainExtensions: Set<String> = ["arrow.uuid", "arrow.json"]

    let name: String
    /// For each scalar in it, in the order of the schema: its type if it is a duration.
    private(set) var durations: [ParquetType.Scalar?] = []
    /// The meanings that an import cannot keep.
    private(set) var warnings: [String] = []

    /// The columns of a schema in Base64; nil if it is damaged.
    static func columns(of text: String) -> [ArrowField]? {
        guard let bytes = Base64.decode(text) else { return nil }
        return try? bytes.withView { view in
            // The message follows its size and, since Arrow 0.15, a marker.
            let message = try FlatTable(view: view, start: 0).following(bytes.starts(with: [255, 255, 255, 255]) ? 8 : 4)
            // Offsets may be shared, so a few bytes could describe a huge tree.
            var budget = view.count
            return try message.table(2)?.tables(1).map { table in
                var field = ArrowField(name: try table.string(0) ?? "")
                try field.add(table, depth: 0, budget: &budget)
                return field
            }
        }
    }

    private mutating func add(_ field: FlatTable, depth: Int, budget: inout Int) throws {
        let children = try field.tables(5)
        let entries = try field.tables(6)
        budget -= children.count + entries.count
        guard budget > 0, depth < 200 else { throw MalformedBytes(offset: field.start, expected: "a smaller schema") }
        let type = try field.table(3)
        var duration: ParquetType.Scalar?
        switch try field.number(2, as: UInt8.self) {
        case 2 where try type?.number(0, as: Int32.self) == 128:
            warnings.append("has integers of 128 bits, which are imported as 16 bytes; cast it to a decimal or to text first")
        case 10:
            guard let zone = try type?.string(1), !["", "UTC", "Etc/UTC", "+00:00"].contains(zone) else { break }
            warnings.append("has the time zone \(zone); the instants are imported, but not the zone")
        case 18:
            let units: [ParquetType.Scalar] = [.seconds, .milliseconds, .microseconds, .nanoseconds]
            duration = units.dropFirst(Int(try type?.number(0, as: UInt16.self) ?? 1)).first
        default: break
        }
        for entry in entries where try entry.string(0) == "ARROW:extension:name" {
            guard let name = try entry.string(1), !Self.plainExtensions.contains(name) else { continue }
            warnings.append("has the type \(name), of which only the stored values are imported")
        }
        if children.isEmpty { durations.append(duration) }
        for child in children { try add(child, depth: depth + 1, budget: &budget) }
    }

    /// A column's type with durations in place of their numbers; nil if that cannot be, as in the keys of a map.
    func withDurations(_ type: ParquetType) -> ParquetType? {
        var rest = durations[...]
        func visit(_ type: ParquetType) -> ParquetType? {
            switch type {
            case .scalar, .decimal:
                guard let leaf = rest.popFirst(), leaf == nil || type == .scalar(leaf == .months ? .int32 : .int64) else {
                    return nil
                }
                return leaf.map(ParquetType.scalar) ?? type
            case .list(let element): return visit(element).map(ParquetType.list)
            case .map(let key, let value): return visit(key) == key ? visit(value).map { .map(key, $0) } : nil
            case .record(let fields):
                let members = fields.compactMap { field in visit(field.type).map { ParquetType.Field(field.name, $0) } }
                return members.count == fields.count ? .record(members) : nil
            }
        }
        return visit(type).flatMap { rest.isEmpty ? $0 : nil }
    }
}

extension ArrowField {
    static let sparkMetadataKey: String = "org.apache.spark.sql.parquet.row.metadata"

    /// The columns of Spark's schema, which says the same in JSON; nil if it is damaged.
    static func columns(ofSpark text: String) -> [ArrowField]? {
        (try? ExtendedJSON.parse(text))?.asDocument?["fields"]?.asArray?.compactMap(\.asDocument).map { column in
            var field = ArrowField(name: column["name"]?.asString ?? "")
            field.add(sparkType: column["type"] ?? .null)
            return field
        }
    }

    private mutating func add(sparkType type: Value) {
        guard let composed = type.asDocument else {
            let name = type.asString ?? ""
            let unit: ParquetType.Scalar = name.hasSuffix("year") || name.hasSuffix("month") ? .months : .microseconds
            return durations.append(name.hasPrefix("interval ") ? unit : nil)
        }
        for key in ["elementType", "keyType", "valueType", "sqlType"] {
            if let inner = composed[key] { add(sparkType: inner) }
        }
        for member in composed["fields"]?.asArray ?? [] { add(sparkType: member.asDocument?["type"] ?? .null) }
    }
}

/// A table in a FlatBuffer, whose offsets are checked.
private struct FlatTable {
    private static let stringSizeMax: Int = 4096

    let view: ByteView
    let start: Int

    func number<Number: FixedWidthInteger>(_ slot: Int, as type: Number.Type) throws -> Number? {
        try place(of: slot).map { try load($0, as: type) }
    }

    func table(_ slot: Int) throws -> FlatTable? { try place(of: slot).map(following) }

    func tables(_ slot: Int) throws -> [FlatTable] {
        guard let vector = try vector(slot, elementSize: 4) else { return [] }
        return try stride(from: vector.lowerBound, to: vector.upperBound, by: 4).map(following)
    }

    func string(_ slot: Int) throws -> String? {
        try vector(slot, elementSize: 1).map { String(decoding: view[$0].buffer.prefix(Self.stringSizeMax), as: UTF8.self) }
    }

    /// What the offset at `place` points to.
    func following(_ place: Int) throws -> FlatTable { FlatTable(view: view, start: place + Int(try load(place, as: UInt32.self))) }

    private func vector(_ slot: Int, elementSize: Int) throws -> Range<Int>? {
        guard let start = try table(slot)?.start else { return nil }
        return try checked(start + 4, count: Int(try load(start, as: UInt32.self)) * elementSize)
    }

    /// Nil for a field that has its default.
    private func place(of slot: Int) throws -> Int? {
        let vtable = start - Int(try load(start, as: Int32.self))
        guard try load(vtable, as: UInt16.self) > 4 + 2 * slot else { return nil }
        let offset = try load(vtable + 4 + 2 * slot, as: UInt16.self)
        return offset == 0 ? nil : start + Int(offset)
    }

    private func load<Number: FixedWidthInteger>(_ offset: Int, as type: Number.Type) throws -> Number {
        view[try checked(offset, count: Number.bitWidth / 8)].loadLittleEndian(0, as: type)
    }

    private func checked(_ offset: Int, count: Int) throws -> Range<Int> {
        guard offset >= 0, offset + count <= view.count else { throw MalformedBytes(offset: offset, expected: "\(count) bytes") }
        return offset..<offset + count
    }
}
