// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// Values as JSON, written as Cassandra writes them.
enum JSONText {
    /// A row as an object. The keys are as `key(_:)` gives them; nil is null.
    static func object(_ keys: [String], _ values: [[UInt8]?], _ types: [CQLType]) throws(CQLError) -> [UInt8] {
        var text = "{"
        for (index, key) in keys.enumerated() {
            if index > 0 { text += ", " }
            text += key + ": " + (try value(values[index], types[index]))
            // What is longer is refused: the rest would be written in vain.
            if text.utf8.count > GenericFunction.resultSizeMax { break }
        }
        return ValueCoding.text(text + "}")
    }

    /// The name of a column as a key: one with capitals is in quotes of its own, as INSERT JSON wants it.
    static func key(_ name: String) -> String {
        quoted(name == name.lowercased() ? name : "\"\(name)\"")
    }

    /// A value; nil is null.
    static func value(_ bytes: [UInt8]?, _ type: CQLType) throws(CQLError) -> String {
        guard let bytes else { return "null" }
        return try bytes.withView { (view) throws(CQLError) -> String in try value(view, type) }
    }

    private static func value(_ view: ByteView, _ type: CQLType) throws(CQLError) -> String {
        try charge(32 + view.count / 2)
        switch type {
        case .text, .ascii: return quoted(String(cql: view))
        case .blob: return "\"\(type.display(view))\""
        case .list(let element, _), .set(let element, _): return try array(try CQLType.nullableElements(of: view), element)
        case .vector(let element, let dimension):
            return try array(try CQLType.elements(of: view, element, dimension), element)
        case .map(let keyType, let valueType, _):
            var parts: [String] = []
            for entry in try CQLType.entries(of: view) {
                let key = try value(entry.key, keyType)
                // Keys have to be strings. By bytes: a mark that follows the quote is of one character with it.
                let isString = key.utf8.first == UInt8(ascii: "\"")
                parts.append((isString ? key : quoted(key)) + ": " + (try value(entry.value, valueType)))
            }
            return "{" + parts.joined(separator: ", ") + "}"
        case .tuple(let types):
            let parts = try fields(view, types)
            return "[" + parts.joined(separator: ", ") + "]"
        case .userDefined(let type, _):
            let parts = try fields(view, type.types)
            let members = zip(type.fields, parts).map { key($0.name) + ": " + $1 }
            return "{" + members.joined(separator: ", ") + "}"
        default: return view.isEmpty ? "\"\"" : try scalar(view, type)
        }
    }

    private static func array(_ elements: [ByteView?], _ type: CQLType) throws(CQLError) -> String {
        var parts: [String] = []
        for element in elements {
            if let element { parts.append(try value(element, type)) } else { parts.append("null") }
        }
        return "[" + parts.joined(separator: ", ") + "]"
    }

    /// The fields of a tuple or a user-defined type; those that the value hasn't are null.
    private static func fields(_ view: ByteView, _ types: [CQLType]) throws(CQLError) -> [String] {
        var reader = ElementReader(tuple: view)
        var parts: [String] = []
        try charge(16 * types.count)
        for type in types {
            var field: ByteView?
            do throws(MalformedBytes) {
                if !reader.isAtEnd { field = try reader.next() }
            } catch {
                throw .invalid("malformed tuple: \(error)")
            }
            guard let field else {
                parts.append("null")
                continue
            }
            parts.append(try value(field, type))
        }
        return parts
    }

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

    private static func quoted(_ text: String) -> String {
        var bytes: [UInt8] = []
        JSONString.append(text, to: &bytes)
        return String(decoding: bytes, as: UTF8.self)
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
