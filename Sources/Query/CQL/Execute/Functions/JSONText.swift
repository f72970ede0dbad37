// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// Values as JSON, written as Cassandra writes them.
struct JSONText: JSONValueWriter {
    var strings: JSONString { .cassandra }
    var isSpaced: Bool { true }

    /// A row as an object. The keys are as `key(_:)` gives them; nil is null.
    static func object(_ keys: [String], _ values: [[UInt8]?], _ types: [CQLType]) throws(CQLError) -> [UInt8] {
        var out = ByteWriter(capacity: 256)
        out.append(UInt8(ascii: "{"))
        // What is longer is refused: the rest would be written in vain.
        for (index, key) in keys.enumerated() where out.count <= GenericFunction.resultSizeMax {
            out.append(utf8: (index > 0 ? ", " : "") + key + ": ")
            try JSONText().append(bytes: values[index], types[index], to: &out)
        }
        out.append(UInt8(ascii: "}"))
        return out.array
    }

    /// The name of a column as a key.
    static func key(_ name: String) -> String { JSONString.cassandra.quoted(JSONText().key(ofField: name)) }

    /// A name with capitals is in quotes of its own, as INSERT JSON wants it.
    func key(ofField name: String) -> String { name == name.lowercased() ? name : "\"\(name)\"" }

    func append(_ value: ByteView?, _ type: CQLType, to out: inout ByteWriter) throws(CQLError) {
        try charge(value.map { 32 + $0.count / 2 } ?? 16)
        guard let value else { return out.append(utf8: "null") }
        switch type {
        case .text, .ascii: strings.append(value, to: &out)
        case .blob: strings.append(type.display(value), to: &out)
        case _ where type.isComposed: try appendComposed(value, type, to: &out)
        default: out.append(utf8: value.isEmpty ? "\"\"" : try Self.scalar(value, type))
        }
    }

    func report(_ damage: MalformedBytes, in type: CQLType) throws(CQLError) { throw .invalid("malformed \(type): \(damage)") }

    private static func scalar(_ view: ByteView, _ type: CQLType) throws(CQLError) -> String {
        if type == .timestamp {
            // As cqlsh shows it, but for the zone: 2013-01-01 05:00:00.000Z.
            return "\"\(type.display(view).dropLast(5))Z\""
        }
        let text = try Cast.convert(view.array, from: type, to: .text)
        let plain = text.map { String(decoding: $0, as: UTF8.self) } ?? ""
        switch type {
        case .boolean: return plain
        // JSON has no such numbers.
        case .float, .double: return ["NaN", "Infinity", "-Infinity"].contains(plain) ? "null" : plain
        default: return type.isNumeric ? plain : "\"\(plain)\""
        }
    }
}

extension CQLType {
    /// The elements of a list or set. Computed lists, such as that of `ttl(m)`, may have nulls.
    static func nullableElements(of collection: ByteView) throws(CQLError) -> [ByteView?] {
        try CQL.charge(8 + collection.count / 4)
        do throws(MalformedBytes) {
            var reader = try ElementReader(collection: collection)
            var elements: [ByteView?] = []
            while !reader.isAtEnd { elements.append(try reader.next()) }
            return elements
        } catch {
            throw .invalid("malformed collection: \(error)")
        }
    }
}
