// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// Writes CQL values as JSON. `SELECT JSON`, the shell and the export each have their own forms of scalars, and share the layout of
/// collections, tuples and user-defined types.
package protocol JSONValueWriter {
    associatedtype Failure: Error

    var strings: JSONString { get }
    /// Whether a space follows each comma and colon.
    var isSpaced: Bool { get }
    /// Whether the fields that are missing at the end of a tuple are written as null.
    var padsTuples: Bool { get }

    /// Appends any value, and leaves those that contain others to `appendComposed`.
    func append(_ value: ByteView?, _ type: CQLType, to out: inout ByteWriter) throws(Failure)
    /// Appends a map's key as a string. By default that is its JSON: see `appendQuotedJSON`.
    func appendKey(_ key: ByteView?, _ type: CQLType, to out: inout ByteWriter) throws(Failure)
    /// The key for a field of a user-defined type.
    func key(ofField name: String) -> String
    /// Called for a malformed value. If it returns, the value ends before the damage.
    func report(_ damage: MalformedBytes, in type: CQLType) throws(Failure)
}

extension JSONValueWriter {
    package var padsTuples: Bool { true }

    package func key(ofField name: String) -> String { name }

    package func append(bytes: [UInt8]?, _ type: CQLType, to out: inout ByteWriter) throws(Failure) {
        guard let bytes else { return try append(nil, type, to: &out) }
        try bytes.withView { (view) throws(Failure) in try append(view, type, to: &out) }
    }

    /// The UTF-8 of one value.
    package func json(_ bytes: [UInt8]?, _ type: CQLType) throws(Failure) -> [UInt8] {
        var out: ByteWriter = ByteWriter()
        try append(bytes: bytes, type, to: &out)
        return out.array
    }

    package func appendKey(_ key: ByteView?, _ type: CQLType, to out: inout ByteWriter) throws(Failure) {
        try appendQuotedJSON(key, type, to: &out)
    }

    /// Appends a value's JSON, in quotes unless it is a string already.
    package func appendQuotedJSON(_ key: ByteView?, _ type: CQLType, to out: inout ByteWriter) throws(Failure) {
        let start: Int = out.count
        try append(key, type, to: &out)
        guard out.view[start] != UInt8(ascii: "\"") else { return }
        let json: [UInt8] = out.view.dropFirst(start).array
        out.truncate(to: start)
        json.withView { strings.append($0, to: &out) }
    }

    /// Appends a map or a user-defined type as an object, and a list, set, vector or tuple as an array.
    package func appendComposed(_ value: ByteView, _ type: CQLType, to out: inout ByteWriter) throws(Failure) {
        var (reader, isFirst): (ElementReader?, Bool) = (nil, true)
        let (comma, colon): (String, String) = isSpaced ? (", ", ": ") : (",", ":")
        func next() throws(Failure) -> ByteView?? {
            guard reader?.isAtEnd == false else { return .none }
            do throws(MalformedBytes) { return .some(try reader?.next()) } catch { try report(error, in: type) }
            reader = nil
            return .none
        }
        func separate(_ out: inout ByteWriter) { if isFirst { isFirst = false } else { out.append(utf8: comma) } }
        var isObject: Bool = true
        do throws(MalformedBytes) {
            switch type {
            case .map: reader = try ElementReader(map: value)
            case .userDefined: reader = ElementReader(tuple: value)
            case .tuple: (isObject, reader) = (false, ElementReader(tuple: value))
            case .vector(let element, let count):
                (isObject, reader) = (false, ElementReader(vector: value, of: element, dimension: count))
            default:
                isObject = false
                reader = try ElementReader(collection: value)
            }
        } catch {
            try report(error, in: type)
        }
        out.append(UInt8(ascii: isObject ? "{" : "["))
        switch type {
        case .list(let elementType, _), .set(let elementType, _), .vector(let elementType, _):
            while let element = try next() {
                separate(&out)
                try append(element, elementType, to: &out)
            }
        case .map(let keyType, let valueType, _):
            while let key = try next(), let value = try next() {
                separate(&out)
                try appendKey(key, keyType, to: &out)
                out.append(utf8: colon)
                try append(value, valueType, to: &out)
            }
        default:
            for (index, fieldType) in (type.fieldTypes ?? []).enumerated() {
                let field: ByteView?? = try next()
                guard field != nil || isObject || padsTuples else { break }
                separate(&out)
                if case .userDefined(let definition, _) = type {
                    strings.append(key(ofField: definition.fields[index].name), to: &out)
                    out.append(utf8: colon)
                }
                try append(field ?? nil, fieldType, to: &out)
            }
        }
        out.append(UInt8(ascii: isObject ? "}" : "]"))
    }
}
