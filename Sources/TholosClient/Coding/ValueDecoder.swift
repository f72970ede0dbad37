// SPDX-License-Identifier: Apache-2.0

internal import Model

extension CodedValue {
    /// Decodes it, or fails with an error that names the field and both types.
    ///
    /// - Parameters:
    ///   - type: what to make of it.
    ///   - name: what errors call the whole value; nil for the name of the type.
    ///   - isCQL: whether names may differ in case and underscores.
    /// - Returns: the Swift value.
    /// - Throws: an error with the reason `decoding`.
    package func decode<T: Decodable>(_ type: T.Type, name: String? = nil, isCQL: Bool) throws(TholosError) -> T {
        try decode(type, name: name, isCQL: isCQL, trace: nil)
    }

    /// Decodes the only cell of a row: as that row if `type` describes one, and otherwise by itself.
    func decode<T: Decodable>(_ type: T.Type, onlyColumn name: String) throws(TholosError) -> T {
        if type is any DirectlyCoded.Type { return try decode(type, name: name, isCQL: true) }
        let trace = DecodingTrace()
        let row = Result { () throws(TholosError) in
            try CodedValue(.fields([(name, self)])).decode(type, name: nil, isCQL: true, trace: trace)
        }
        let isRow =
            if trace.isMap {
                (try? row.get()) != nil
            } else if case .userDefined? = origin as? CQLType {
                trace.hasFoundField
            } else {
                trace.keys != nil
            }
        return isRow ? try row.get() : try decode(type, name: name, isCQL: true)
    }

    /// The coding keys of a type; nil if it has no properties.
    package static func keys(of type: (some Decodable).Type) -> (any CodingKey.Type)? {
        let trace = DecodingTrace()
        _ = try? CodedValue(.other).decode(type, name: "", isCQL: false, trace: trace)
        return trace.keys
    }

    private func decode<T: Decodable>(_ type: T.Type, name: String?, isCQL: Bool, trace: DecodingTrace?) throws(TholosError) -> T {
        do {
            return try ValueDecoder(value: self, codingPath: [], isCQL: isCQL, trace: trace).decode(type)
        } catch {
            let context: DecodingError.Context =
                switch error as? DecodingError {
                case .typeMismatch(_, let context)?, .valueNotFound(_, let context)?, .keyNotFound(_, let context)?,
                    .dataCorrupted(let context)?:
                    context
                default: DecodingError.Context(codingPath: [], debugDescription: "\(error)")
                }
            let path = ([name ?? "\(type)"] + context.codingPath.map(\.stringValue)).joined(separator: ".")
            throw TholosError(.invalidArgument, "cannot decode \(path): \(context.debugDescription)", reason: .decoding)
        }
    }
}

/// What a type has asked of the outermost value, which is the only way to learn its form.
private final class DecodingTrace {
    var keys: (any CodingKey.Type)?
    var isMap: Bool = false
    var hasFoundField: Bool = false
}

private struct ValueDecoder: Decoder, SingleValueDecodingContainer {
    let value: CodedValue
    let codingPath: [any CodingKey]
    let isCQL: Bool
    /// The type that is being decoded, if it is known.
    var target: Any.Type?
    var trace: DecodingTrace?
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    /// CQL stores an empty collection as null.
    private var isEmptyCollection: Bool { value.isNull && (value.origin as? CQLType)?.isCollection == true }
    private var isMap: Bool { target is any MapCoded.Type }
    private var hasNullColumns: Bool { isCQL && value.fields?.contains { $0.value.isNull } == true }

    func child(_ value: CodedValue, at key: any CodingKey) -> ValueDecoder {
        ValueDecoder(value: value, codingPath: codingPath + [key], isCQL: isCQL)
    }

    func context(_ text: String) -> DecodingError.Context { DecodingError.Context(codingPath: codingPath, debugDescription: text) }

    private func mismatch(_ type: Any.Type) -> DecodingError {
        if value.isNull { return .valueNotFound(type, context("expected \(type), got null")) }
        // A number may be refused for its size alone.
        let number: String =
            switch value.shape {
            case .scalar(.int(let number)): " \(number)"
            case .scalar(.double(let number)): " \(number)"
            case .number(let text): " \(text.prefix(50))"
            default: ""
            }
        return .typeMismatch(type, context("expected \(type), got \(value.origin?.typeName ?? "fields")\(number)"))
    }

    func singleValueContainer() -> any SingleValueDecodingContainer { self }
    func decodeNil() -> Bool { value.isNull }

    // The defaults for 128 bits throw.
    func decode(_ type: Int128.Type) throws -> Int128 { try decodeDirectly(type) }
    func decode(_ type: UInt128.Type) throws -> UInt128 { try decodeDirectly(type) }

    private func decodeDirectly<T: DirectlyCoded>(_ type: T.Type) throws -> T {
        guard let result = T(coded: value) ?? value.parsedKey.flatMap({ T(coded: $0) }) else { throw mismatch(type) }
        return result
    }

    func decode<T: Decodable>(_ type: T.Type) throws -> T {
        if let direct = type as? any DirectlyCoded.Type, let result = try decodeDirectly(direct) as? T { return result }
        var decoder = self
        decoder.target = type
        trace?.isMap = decoder.isMap
        let result: T
        do {
            result = try T(from: decoder)
        } catch DecodingError.typeMismatch(_, let context) where context.codingPath.count == codingPath.count && hasNullColumns {
            // An enum with values wants only the field of its case, but CQL has the other fields too, as null.
            let present = CodedValue(.fields((value.fields ?? []).filter { !$0.value.isNull }), origin: value.origin)
            return try ValueDecoder(value: present, codingPath: codingPath, isCQL: true).decode(type)
        }
        if decoder.isMap, let count = (result as? any MapCoded)?.count, count < value.entries?.count ?? 0 {
            throw DecodingError.dataCorrupted(context("\(type) would merge keys that are stored apart; use TholosMap"))
        }
        return result
    }

    func container<Key: CodingKey>(keyedBy _: Key.Type) throws -> KeyedDecodingContainer<Key> {
        trace?.keys = Key.self
        guard let fields = isEmptyCollection ? [] : value.fields else { throw mismatch(target ?? [String: Any].self) }
        return KeyedDecodingContainer(FieldDecoder(self, fields))
    }

    func unkeyedContainer() throws -> any UnkeyedDecodingContainer {
        if isEmptyCollection { return ListDecoder(parent: self, values: []) }
        if isMap, let entries = value.entries { return ListDecoder(parent: self, values: entries.flatMap { [$0.key, $0.value] }) }
        guard !isMap, case .list(let values) = value.shape else { throw mismatch(target ?? [Any].self) }
        return ListDecoder(parent: self, values: values)
    }
}

private protocol Nullable {}

extension Optional: Nullable {}

private struct FieldDecoder<Key: CodingKey>: KeyedDecodingContainerProtocol {
    private let parent: ValueDecoder
    private let fields: [CodedValue.Field]
    private let names: [String]
    /// Empty for a few fields, which are found faster without it.
    private let positions: [String: Int]

    init(_ parent: ValueDecoder, _ fields: [CodedValue.Field]) {
        self.parent = parent
        self.fields = fields
        names = fields.map(\.name)
        positions = names.count > 16 ? Dictionary(zip(names, 0...)) { first, _ in first } : [:]
    }

    var codingPath: [any CodingKey] { parent.codingPath }
    var allKeys: [Key] { names.compactMap(Key.init(stringValue:)) }

    private func position(of key: any CodingKey) -> Int? {
        let name = key.stringValue
        let position = positions[name] ?? (parent.isCQL ? names.firstIndex(resembling: name) : names.firstIndex(of: name))
        if position != nil { parent.trace?.hasFoundField = true }
        return position
    }

    private func decoder(_ key: any CodingKey, for type: Any.Type) throws -> ValueDecoder {
        if let position = position(of: key) { return parent.child(fields[position].value, at: key) }
        // An upsert or another driver stores only the key.
        if key.stringValue == "id", codingPath.isEmpty, let position = names.firstIndex(of: "_id") {
            return parent.child(fields[position].value, at: key)
        }
        let text = "expected \(type), but there is no such \(parent.isCQL ? "column or field" : "field")"
        throw DecodingError.keyNotFound(key, DecodingError.Context(codingPath: codingPath + [key], debugDescription: text))
    }

    func contains(_ key: Key) -> Bool { position(of: key) != nil }
    func decodeNil(forKey key: Key) -> Bool { position(of: key).map { fields[$0].value.isNull } ?? true }
    func decode<T: Decodable>(_ type: T.Type, forKey key: Key) throws -> T { try decoder(key, for: type).decode(type) }
    func superDecoder() throws -> any Decoder { try decoder(PathKey("super"), for: Any.self) }
    func superDecoder(forKey key: Key) throws -> any Decoder { try decoder(key, for: Any.self) }

    /// A document has no field for nil, and null for `.some(nil)`.
    func decodeIfPresent<T: Decodable>(_ type: T.Type, forKey key: Key) throws -> T? {
        guard let position = position(of: key) else { return nil }
        if fields[position].value.isNull, parent.isCQL || !(type is any Nullable.Type) { return nil }
        return .some(try parent.child(fields[position].value, at: key).decode(type))
    }

    // The defaults for 128 bits throw.
    func decode(_ type: Int128.Type, forKey key: Key) throws -> Int128 { try decoder(key, for: type).decode(type) }
    func decode(_ type: UInt128.Type, forKey key: Key) throws -> UInt128 { try decoder(key, for: type).decode(type) }

    func nestedContainer<Nested: CodingKey>(keyedBy type: Nested.Type, forKey key: Key) throws -> KeyedDecodingContainer<Nested> {
        try decoder(key, for: [String: Any].self).container(keyedBy: type)
    }

    func nestedUnkeyedContainer(forKey key: Key) throws -> any UnkeyedDecodingContainer {
        try decoder(key, for: [Any].self).unkeyedContainer()
    }
}

private struct ListDecoder: UnkeyedDecodingContainer {
    let parent: ValueDecoder
    let values: [CodedValue]
    var currentIndex: Int = 0

    var codingPath: [any CodingKey] { parent.codingPath }
    var count: Int? { values.count }
    var isAtEnd: Bool { currentIndex == values.count }

    /// Moves on only if `body` succeeds, so that a caller may try another type.
    private mutating func next<T>(_ body: (ValueDecoder) throws -> T) throws -> T {
        guard !isAtEnd else {
            throw DecodingError.valueNotFound(T.self, parent.context("expected more than \(values.count) elements"))
        }
        let result = try body(parent.child(values[currentIndex], at: PathKey(currentIndex)))
        currentIndex += 1
        return result
    }

    mutating func decodeNil() throws -> Bool { try !isAtEnd && values[currentIndex].isNull && next { _ in true } }
    mutating func decode<T: Decodable>(_ type: T.Type) throws -> T { try next { try $0.decode(type) } }
    mutating func nestedUnkeyedContainer() throws -> any UnkeyedDecodingContainer { try next { try $0.unkeyedContainer() } }
    mutating func superDecoder() throws -> any Decoder { try next { $0 } }

    // The defaults for 128 bits throw.
    mutating func decode(_ type: Int128.Type) throws -> Int128 { try next { try $0.decode(type) } }
    mutating func decode(_ type: UInt128.Type) throws -> UInt128 { try next { try $0.decode(type) } }

    mutating func nestedContainer<Nested: CodingKey>(keyedBy type: Nested.Type) throws -> KeyedDecodingContainer<Nested> {
        try next { try $0.container(keyedBy: type) }
    }
}
