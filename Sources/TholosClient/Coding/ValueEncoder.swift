// SPDX-License-Identifier: Apache-2.0

extension CodedValue {
    package init(encoding value: some Encodable) throws(TholosError) {
        do {
            self = try ValueEncoder.encode(value, at: [])
        } catch {
            throw error as? TholosError ?? TholosError(.invalidArgument, "cannot encode \(type(of: value)): \(error)")
        }
    }
}

/// Collects what one `Encodable` value writes. It is its own container for a single value and for a list.
private final class ValueEncoder: Encoder, SingleValueEncodingContainer, UnkeyedEncodingContainer {
    private enum Part {
        case value(CodedValue)
        /// A nested container, which may still be written to.
        case open(ValueEncoder)

        var value: CodedValue {
            switch self {
            case .value(let value): value
            case .open(let encoder): encoder.result
            }
        }
    }

    private enum Form { case fields, list, single }

    let codingPath: [any CodingKey]
    var userInfo: [CodingUserInfoKey: Any] { [:] }
    var count: Int { parts.count }
    private var form: Form = .fields
    private var parts: [(name: String, part: Part)] = []
    /// The index in `parts` of each field.
    private var positions: [String: Int] = [:]

    private init(path: [any CodingKey]) { codingPath = path }

    static func encode(_ value: some Encodable, at path: @autoclosure () -> [any CodingKey]) throws -> CodedValue {
        if let direct = value as? any DirectlyCoded { return try direct.coded() }
        let encoder = ValueEncoder(path: path())
        try value.encode(to: encoder)
        var result = encoder.result
        if value is any MapCoded, case .list(let values) = result.shape { result = CodedValue(.map(CodedValue.pairs(of: values))) }
        return value is any Unordered ? result.sorted : result
    }

    private var result: CodedValue {
        switch form {
        case .fields: CodedValue(.fields(parts.map { ($0.name, $0.part.value) }))
        case .list: CodedValue(.list(parts.map(\.part.value)))
        case .single: parts.last?.part.value ?? CodedValue(.scalar(.null))
        }
    }

    /// A field that is written again, as by a subclass, keeps its last value.
    private func put(_ part: Part, named name: String) {
        if form == .fields {
            if let position = positions[name] { return parts[position].part = part }
            positions[name] = parts.count
        }
        parts.append((name, part))
    }

    fileprivate func add(_ value: CodedValue, named name: String = "") {
        if case .absent = value.shape, positions[name] != nil { return }
        put(.value(value), named: name)
    }

    fileprivate func open(_ key: any CodingKey) -> ValueEncoder {
        if let position = positions[key.stringValue], case .open(let nested) = parts[position].part { return nested }
        let nested = ValueEncoder(path: codingPath + [key])
        put(.open(nested), named: key.stringValue)
        return nested
    }

    func container<Key: CodingKey>(keyedBy _: Key.Type) -> KeyedEncodingContainer<Key> {
        KeyedEncodingContainer(FieldEncoder(encoder: self))
    }

    func unkeyedContainer() -> any UnkeyedEncodingContainer {
        form = .list
        return self
    }

    func singleValueContainer() -> any SingleValueEncodingContainer {
        form = .single
        return self
    }

    func encodeNil() { add(CodedValue(.scalar(.null))) }
    func encode(_ value: some Encodable) throws { add(try Self.encode(value, at: codingPath + [PathKey(count)])) }
    func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer { open(PathKey(count)).unkeyedContainer() }
    func superEncoder() -> any Encoder { open(PathKey(count)) }

    // The defaults for 128 bits throw.
    func encode(_ value: Int128) { add(value.coded()) }
    func encode(_ value: UInt128) { add(value.coded()) }

    func nestedContainer<Key: CodingKey>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> {
        open(PathKey(count)).container(keyedBy: type)
    }
}

private struct FieldEncoder<Key: CodingKey>: KeyedEncodingContainerProtocol {
    let encoder: ValueEncoder
    var codingPath: [any CodingKey] { encoder.codingPath }

    func encodeNil(forKey key: Key) { encoder.add(CodedValue(.scalar(.null)), named: key.stringValue) }
    func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer { encoder.open(key).unkeyedContainer() }
    func superEncoder() -> any Encoder { encoder.open(PathKey("super")) }
    func superEncoder(forKey key: Key) -> any Encoder { encoder.open(key) }

    // The defaults for 128 bits throw.
    func encode(_ value: Int128, forKey key: Key) { encoder.add(value.coded(), named: key.stringValue) }
    func encode(_ value: UInt128, forKey key: Key) { encoder.add(value.coded(), named: key.stringValue) }

    func nestedContainer<Nested: CodingKey>(keyedBy type: Nested.Type, forKey key: Key) -> KeyedEncodingContainer<Nested> {
        encoder.open(key).container(keyedBy: type)
    }

    func encode(_ value: some Encodable, forKey key: Key) throws {
        encoder.add(try ValueEncoder.encode(value, at: codingPath + [key]), named: key.stringValue)
    }

    private func encodeOptional(_ value: (some Encodable)?, _ key: Key) throws {
        guard let value else { return encoder.add(CodedValue(.absent), named: key.stringValue) }
        try encode(value, forKey: key)
    }

    // The defaults of these skip a nil, which could then not be told from a misspelled property.
    func encodeIfPresent(_ value: (some Encodable)?, forKey key: Key) throws { try encodeOptional(value, key) }
    func encodeIfPresent(_ value: Bool?, forKey key: Key) throws { try encodeOptional(value, key) }
    func encodeIfPresent(_ value: String?, forKey key: Key) throws { try encodeOptional(value, key) }
    func encodeIfPresent(_ value: Double?, forKey key: Key) throws { try encodeOptional(value, key) }
    func encodeIfPresent(_ value: Float?, forKey key: Key) throws { try encodeOptional(value, key) }
    func encodeIfPresent(_ value: Int?, forKey key: Key) throws { try encodeOptional(value, key) }
    func encodeIfPresent(_ value: Int8?, forKey key: Key) throws { try encodeOptional(value, key) }
    func encodeIfPresent(_ value: Int16?, forKey key: Key) throws { try encodeOptional(value, key) }
    func encodeIfPresent(_ value: Int32?, forKey key: Key) throws { try encodeOptional(value, key) }
    func encodeIfPresent(_ value: Int64?, forKey key: Key) throws { try encodeOptional(value, key) }
    func encodeIfPresent(_ value: UInt?, forKey key: Key) throws { try encodeOptional(value, key) }
    func encodeIfPresent(_ value: UInt8?, forKey key: Key) throws { try encodeOptional(value, key) }
    func encodeIfPresent(_ value: UInt16?, forKey key: Key) throws { try encodeOptional(value, key) }
    func encodeIfPresent(_ value: UInt32?, forKey key: Key) throws { try encodeOptional(value, key) }
    func encodeIfPresent(_ value: UInt64?, forKey key: Key) throws { try encodeOptional(value, key) }
    func encodeIfPresent(_ value: Int128?, forKey key: Key) throws { try encodeOptional(value, key) }
    func encodeIfPresent(_ value: UInt128?, forKey key: Key) throws { try encodeOptional(value, key) }
}

/// A position in a list, or any name, as a step of a coding path.
struct PathKey: CodingKey {
    let stringValue: String
    let intValue: Int?

    init(_ name: String) {
        stringValue = name
        intValue = nil
    }

    init(_ position: Int) {
        stringValue = String(position)
        intValue = position
    }

    init(stringValue: String) { self.init(stringValue) }
    init(intValue: Int) { self.init(intValue) }
}
