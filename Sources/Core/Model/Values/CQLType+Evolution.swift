// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Values that were serialized for an earlier definition of a type.
extension CQLType {
    /// Whether every serialized value of `earlier` means the same in this type.
    package func reads(valuesOf earlier: CQLType) -> Bool {
        switch (self, earlier) {
        case (.text, .ascii), (.uuid, .timeuuid): return true
        case (.list(let new, _), .list(let old, _)), (.set(let new, _), .set(let old, _)): return new.reads(valuesOf: old)
        case (.map(let key, let value, _), .map(let oldKey, let oldValue, _)):
            return key.reads(valuesOf: oldKey) && value.reads(valuesOf: oldValue)
        case (.vector(let new, let count), .vector(let old, let oldCount)): return count == oldCount && new.reads(valuesOf: old)
        default:
            guard let new = fieldTypes, let old = earlier.fieldTypes else { return self == earlier }
            return new.count >= old.count && zip(new, old).allSatisfy { $0.reads(valuesOf: $1) }
        }
    }

    /// Whether the type is user-defined or contains such a type.
    package var hasUserType: Bool {
        switch self {
        case .userDefined: true
        case .list(let element, _), .set(let element, _), .vector(let element, _): element.hasUserType
        case .map(let key, let value, _): key.hasUserType || value.hasUserType
        case .tuple(let types): types.contains(where: \.hasUserType)
        default: false
        }
    }

    /// A value with a null for each field that its user-defined types have gained since it was written, as its literal has.
    ///
    /// Use it wherever values are compared by their bytes.
    package func padded(_ value: [UInt8]) -> [UInt8] {
        guard hasUserType else { return value }
        return value.withView { (try? padded(view: $0)) ?? value }
    }

    private func padded(view: ByteView) throws(MalformedBytes) -> [UInt8] {
        guard hasUserType, !view.isEmpty else { return view.array }
        switch self {
        case .list(let element, _), .set(let element, _):
            return ValueCoding.collection(try Self.padded(ElementReader(collection: view), [element]))
        case .map(let key, let value, _):
            // Behind its count, a map is laid out as a tuple is.
            return try view.array.prefix(4) + ValueCoding.tuple(Self.padded(ElementReader(map: view), [key, value]))
        case .vector(let element, let dimension):
            let elements = try Self.padded(ElementReader(vector: view, of: element, dimension: dimension), [element])
            return ValueCoding.vector(elements.map { $0 ?? [] }, of: element) ?? view.array
        default:
            guard let types = fieldTypes, !types.isEmpty else { return view.array }
            var fields = try Self.padded(ElementReader(tuple: view), types)
            while isUserDefined, fields.count < types.count { fields.append(nil) }
            return ValueCoding.tuple(fields)
        }
    }

    private static func padded(_ reader: ElementReader, _ types: [CQLType]) throws(MalformedBytes) -> [[UInt8]?] {
        var reader = reader
        var elements: [[UInt8]?] = []
        while !reader.isAtEnd {
            let type = types[elements.count % types.count]
            elements.append(try reader.next().map { (element) throws(MalformedBytes) in try type.padded(view: element) })
        }
        return elements
    }
}
