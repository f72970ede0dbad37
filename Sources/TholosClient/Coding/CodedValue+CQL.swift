// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import FoundationEssentials
package import Model

extension CQLType: ValueOrigin {
    package var typeName: String { "\(self)" }
}

/// Conversion from and to CQL's serialized values.
extension CodedValue {
    package init(_ view: ByteView?, _ type: CQLType) throws(MalformedBytes) {
        // CQL allows a value of no bytes for every type.
        guard let view, !view.isEmpty || [.text, .ascii, .blob].contains(type) else {
            self.init(.scalar(.null), origin: type)
            return
        }
        if type.isComposed {
            self.init(try Self.composed(view, type), origin: type)
            return
        }
        guard let value = TholosValue(view, scalar: type) else {
            throw MalformedBytes(offset: 0, expected: "a value of type \(type)")
        }
        if type == .decimal || type == .varint, let text = value.string {
            self.init(.number(text), origin: type)
        } else {
            self.init(.scalar(value), origin: type)
        }
    }

    private static func composed(_ view: ByteView, _ type: CQLType) throws(MalformedBytes) -> Shape {
        func elements(_ start: ElementReader, _ types: [CQLType]) throws(MalformedBytes) -> [CodedValue] {
            var reader = start
            var values: [CodedValue] = []
            while !reader.isAtEnd, !types.isEmpty {
                values.append(try CodedValue(reader.next(), types[values.count % types.count]))
            }
            return values
        }
        switch type {
        case .list(let element, _), .set(let element, _): return .list(try elements(ElementReader(collection: view), [element]))
        case .vector(let element, let dimension):
            return .list(try elements(ElementReader(vector: view, of: element, dimension: dimension), [element]))
        case .map(let key, let value, _): return .map(pairs(of: try elements(ElementReader(map: view), [key, value])))
        default:
            let types = type.fieldTypes ?? []
            var values = Array(try elements(ElementReader(tuple: view), types).prefix(types.count))
            // Fields at the end may be left out.
            values += types.dropFirst(values.count).map { CodedValue(.scalar(.null), origin: $0) }
            guard case .userDefined(let definition, _) = type else { return .list(values) }
            return .fields(zip(definition.fields, values).map { ($0.name, $1) })
        }
    }

    /// The entries of alternating keys and values.
    static func pairs(of values: [CodedValue]) -> [(key: CodedValue, value: CodedValue)] {
        stride(from: 1, to: values.count, by: 2).map { (values[$0 - 1], values[$0]) }
    }

    /// The serialized value; nil for null.
    ///
    /// `marker` is for the error.
    package func serialized(as type: CQLType, marker: String) throws(TholosError) -> [UInt8]? {
        if isNull { return nil }
        let bytes: [UInt8]? =
            switch shape {
            case _ where type.isComposed: try composed(as: type, marker: marker)
            case .scalar(let value): value.serialized(scalar: type)
            case .number(let text) where type == .decimal || type == .varint: try? type.parse(text: text)
            default: nil
            }
        if let bytes { return bytes }
        throw TholosError(.invalidArgument, "\(marker): expected \(type), got \(summary.prefix(200))")
    }

    private func composed(as type: CQLType, marker: String) throws(TholosError) -> [UInt8]? {
        func all(_ values: [CodedValue], _ type: (Int) -> CQLType) throws(TholosError) -> [[UInt8]?] {
            try values.indices.map { (index) throws(TholosError) in try values[index].serialized(as: type(index), marker: marker) }
        }
        switch (shape, type) {
        case (.list(let values), .list(let element, _)), (.list(let values), .set(let element, _)):
            return ValueCoding.collection(try all(values) { _ in element })
        case (.list(let values), .tuple(let types)) where values.count == types.count:
            return ValueCoding.tuple(try all(values) { types[$0] })
        case (.list(let values), .vector(let element, let dimension)) where values.count == dimension:
            return values.contains(where: \.isNull)
                ? nil : ValueCoding.vector(try all(values) { _ in element }.compactMap { $0 }, of: element)
        case (_, .map(let key, let value, _)):
            guard let entries, !entries.contains(where: { $0.key.isNull || $0.value.isNull }) else { return nil }
            let keys = try all(entries.map(\.key)) { _ in key }
            guard Set(keys).count == keys.count else {
                throw TholosError(.invalidArgument, "\(marker): two keys are equal as \(key), so one entry would be lost")
            }
            return ValueCoding.map(zip(keys, try all(entries.map(\.value)) { _ in value }).map { ($0 ?? [], $1 ?? []) })
        case (_, .userDefined(let definition, _)):
            guard let fields else { return nil }
            let names = definition.fields.map(\.name)
            var values = [[UInt8]?](repeating: nil, count: names.count)
            for (name, value) in fields {
                guard let index = names.firstIndex(resembling: name), values[index] == nil else { return nil }
                values[index] = try value.serialized(as: definition.fields[index].type, marker: "\(marker).\(name)")
            }
            return ValueCoding.tuple(values)
        default: return nil
        }
    }
}

extension TholosValue {
    fileprivate init?(_ view: ByteView, scalar type: CQLType) {
        let value: TholosValue? =
            switch type {
            case .boolean: Bool(cql: view).map { .bool($0) }
            case .tinyint: Int8(cql: view).map { .int(Int64($0)) }
            case .smallint: Int16(cql: view).map { .int(Int64($0)) }
            case .int: Int32(cql: view).map { .int(Int64($0)) }
            case .bigint, .counter: Int64(cql: view).map { .int($0) }
            case .float: Float(cql: view).map { .double(Double($0)) }
            case .double: Double(cql: view).map { .double($0) }
            case .text, .ascii: view.firstInvalidUTF8Index == nil ? .string(String(cql: view)) : .data(Data(view.buffer))
            case .blob: .data(Data(view.buffer))
            case .uuid, .timeuuid:
                view.count == 16 ? .uuid(FoundationEssentials.UUID(uuid: view.buffer.loadUnaligned(as: uuid_t.self))) : nil
            case .timestamp: Int64(cql: view).map { .date(.init(timeIntervalSince1970: Double($0) / 1000)) }
            default: type.validate(view) == nil ? .string(type.display(view)) : nil
            }
        guard let value else { return nil }
        self = value
    }

    fileprivate func serialized(scalar type: CQLType) -> [UInt8]? {
        switch (self, type) {
        case (.bool(let value), .boolean): ValueCoding.boolean(value)
        case (.int(let value), .tinyint): Int8(exactly: value).map(ValueCoding.int8)
        case (.int(let value), .smallint): Int16(exactly: value).map(ValueCoding.int16)
        case (.int(let value), .int): Int32(exactly: value).map(ValueCoding.int32)
        case (.int(let value), .bigint), (.int(let value), .counter): ValueCoding.int64(value)
        case (.int(let value), .varint), (.int(let value), .decimal): try? type.parse(text: String(value))
        case (.int(let value), .float): Float(exactly: value).map(ValueCoding.float)
        case (.int(let value), .double): Double(exactly: value).map(ValueCoding.double)
        case (.double(let value), .float): Float(value).isFinite == value.isFinite ? ValueCoding.float(Float(value)) : nil
        case (.double(let value), .double): ValueCoding.double(value)
        case (.string(let value), .text), (.string(let value), .ascii): ValueCoding.text(value)
        case (.string(let value), _): value.isEmpty ? nil : try? type.parse(text: value)
        case (.data(let value), .blob): Array(value)
        case (.uuid(let value), .uuid), (.uuid(let value), .timeuuid): withUnsafeBytes(of: value.uuid) { Array($0) }
        case (.date(let value), .timestamp): value.storedMilliseconds.map(ValueCoding.int64)
        default: nil
        }
    }
}
