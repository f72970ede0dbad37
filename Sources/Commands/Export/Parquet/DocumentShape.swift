// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Model
internal import Parquet

/// Finds the Parquet type that holds all values of a field of a collection. What no type holds is Extended JSON.
final class DocumentShape {
    private enum Kind: Equatable {
        case none, decimal, array, document
        case scalar(ParquetType.Scalar)
    }

    /// More fields in an embedded document are probably data, such as the keys of a map.
    private static let embeddedFieldCountMax: Int = 200

    private let depth: Int
    private var kind: Kind = .none
    private var hasNull: Bool = false
    private var decimals: DecimalSize = DecimalSize()
    private var element: DocumentShape?
    /// In the order in which they were first seen.
    private var fields: [(name: String, shape: DocumentShape)] = []
    /// By the bytes of the names, because equal strings may be spelled with different code points.
    private var shapes: [[UInt8]: DocumentShape] = [:]

    init(depth: Int = 0) { self.depth = depth }

    var fieldCount: Int { fields.count }

    func add(_ value: Value) {
        guard let found = Self.kind(of: value) else {
            hasNull = true
            return
        }
        switch (kind, found) {
        case (.none, _), (.scalar(.int32), .scalar(.int64)), (.scalar(.int32), .scalar(.double)): kind = found
        case (found, _), (.scalar(.int64), .scalar(.int32)), (.scalar(.double), .scalar(.int32)): break
        default: return giveUp()
        }
        switch value {
        case .decimal(let number):
            if let digits = DecimalDigits(number.description) { decimals.include(digits.size) } else { giveUp() }
        case .array, .document: if depth < ParquetType.depthMax - 1 { addMembers(of: value) } else { giveUp() }
        default: break
        }
    }

    private func addMembers(of value: Value) {
        guard case .document(let document) = value else {
            let element = element ?? DocumentShape(depth: depth + 1)
            self.element = element
            for value in value.asArray ?? [] { element.add(value) }
            return
        }
        for field in document {
            let key = Array(field.name.utf8)
            let shape = shapes[key] ?? DocumentShape(depth: depth + 1)
            if shapes.updateValue(shape, forKey: key) == nil { fields.append((field.name, shape)) }
            shape.add(field.value)
        }
        if depth > 0, fields.count > Self.embeddedFieldCountMax { giveUp() }
    }

    private func giveUp() {
        kind = .scalar(.extendedJSON)
        element = nil
        fields = []
        shapes = [:]
    }

    /// Nil for null.
    private static func kind(of value: Value) -> Kind? {
        switch value {
        case .null: nil
        case .bool: .scalar(.boolean)
        case .int32: .scalar(.int32)
        case .int64: .scalar(.int64)
        case .double: .scalar(.double)
        case .string: .scalar(.text)
        // Parquet's timestamps count microseconds.
        case .date(let milliseconds) where milliseconds.magnitude < Int64.max / 1000: .scalar(.timestamp)
        case .objectID: .scalar(.objectID)
        case .binary(0, _): .scalar(.blob)
        case .binary(4, let bytes) where bytes.count == 16: .scalar(.uuidText)
        case .decimal: .decimal
        case .array: .array
        case .document: .document
        default: .scalar(.extendedJSON)
        }
    }

    var columns: [ParquetType.Field] {
        fields.map { name, shape in
            var field = ParquetType.Field(name, shape.type)
            if field.type.isTooDeepToWrite { field.type = .scalar(.extendedJSON) }
            field.isSparse = !shape.hasNull
            return field
        }
    }

    /// The fields in which some decimals get another scale.
    var rescaledFields: [String] { fields.filter { $0.1.isRescaled }.map(\.name) }

    private var isRescaled: Bool {
        if case .decimal = kind { decimals.isRescaled } else { element?.isRescaled == true || !rescaledFields.isEmpty }
    }

    private var type: ParquetType {
        switch kind {
        case .none: .scalar(.text)
        case .scalar(let scalar): .scalar(scalar)
        case .decimal:
            decimals.columnScale.map { .decimal(precision: ParquetType.precisionMax, scale: $0) } ?? .scalar(.extendedJSON)
        case .array: .list(element?.type ?? .scalar(.text))
        case .document:
            fields.isEmpty || ParquetWriter.unwritableName(in: fields.map(\.name)) != nil
                ? .scalar(.extendedJSON) : .record(columns)
        }
    }

    /// Canonical Extended JSON, from which the import can tell a field named `$oid` from an ObjectId.
    private static func extendedJSON(_ value: Value) -> String {
        switch value {
        case .array(let values): "[" + values.map(extendedJSON).joined(separator: ",") + "]"
        case .document(let fields):
            "{" + fields.map { "\(ExtendedJSON.escapedName($0.name)):\(extendedJSON($0.value))" }.joined(separator: ",") + "}"
        default: ExtendedJSON.text(value, .canonical)
        }
    }

    /// Appends a value as the JSON that `ParquetWriter` takes.
    static func append(_ value: Value, as type: ParquetType, to bytes: inout [UInt8]) throws(ExportError) {
        func quote(_ text: String) { ExtendedJSON.append(.string(text), .relaxed, to: &bytes) }
        switch (value, type) {
        case (.null, _): bytes += "null".utf8
        case (_, .scalar(.extendedJSON)): quote(extendedJSON(value))
        case (.bool, .scalar(.boolean)), (.string, .scalar(.text)), (.int32, .scalar(.int32)), (.int32, .scalar(.int64)),
            (.int32, .scalar(.double)), (.int64, .scalar(.int64)):
            ExtendedJSON.append(value, .relaxed, to: &bytes)
        case (.double(let number), .scalar(.double)): quote(number.description)
        case (.date(let milliseconds), .scalar(.timestamp)): bytes += String(milliseconds).utf8
        case (.objectID(let id), .scalar(.objectID)): quote(id.description)
        case (.binary(0, let data), .scalar(.blob)): quote(TextDigits.hexadecimal(data))
        case (.binary(4, let data), .scalar(.uuidText)) where data.count == 16: quote(data.withView(CQLType.uuid.display))
        case (.decimal(let number), .decimal(_, let scale)):
            guard let text = DecimalDigits(number.description)?.text(forScale: scale) else { throw .outgrownSchema }
            quote(text)
        case (.array(let values), .list(let element)):
            bytes.append(UInt8(ascii: "["))
            for (index, value) in values.enumerated() {
                if index > 0 { bytes.append(UInt8(ascii: ",")) }
                try append(value, as: element, to: &bytes)
            }
            bytes.append(UInt8(ascii: "]"))
        case (.document(let document), .record(let fields)):
            var left = document.reduce(0) { count, _ in count + 1 }
            for (index, field) in fields.enumerated() {
                let member = document[field.name]
                if member != nil { left -= 1 }
                bytes += ParquetRows.key(index).utf8
                try append(member ?? .null, as: field.type, to: &bytes)
            }
            guard left == 0 else { throw .outgrownSchema }
            bytes.append(UInt8(ascii: "}"))
        default: throw .outgrownSchema
        }
    }
}
