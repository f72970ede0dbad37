// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Reads objects such as `{"$oid": "…"}`.
///
/// Wrappers inside the object have been replaced already.
struct TypeWrapper {
    let object: Document
    /// Where the object ends in the text.
    let offset: Int

    /// Nil for an ordinary document.
    ///
    /// One that has a wrapper's key must have exactly the wrapper's form.
    func value() throws(JSONProblem) -> Value? {
        for field in object {
            let name = field.name
            guard let (value, form) = read(name, field) else { continue }
            let companion = name == "$code" ? "$scope" : name == "$binary" && field.type == .string ? "$type" : nil
            guard let value, count(object) == (companion.flatMap(object.field) == nil ? 1 : 2) else {
                let found = ExtendedJSON.excerpt(.document(object))
                throw JSONProblem(offset: offset, reason: "expected {\"\(name)\": \(form)}, got \(found)")
            }
            return value
        }
        return nil
    }

    /// Whether a field would make its document a wrapper, or a malformed one.
    static func isKey(_ field: Field) -> Bool { TypeWrapper(object: Document(), offset: 0).read(field.name, field) != nil }

    /// Nil if the name is no wrapper's key; otherwise the value if it is well-formed, and the form for the error message.
    private func read(_ name: String, _ field: Field) -> (Value?, form: String)? {
        var text: String? { field.value.asString }
        switch name {
        case "$oid": return (text.flatMap(ObjectID.init(hex:)).map(Value.objectID), "\"24 hexadecimal digits\"")
        case "$numberInt": return (text.flatMap { Int32($0) }.map(Value.int32), "\"32-bit integer\"")
        case "$numberLong": return (text.flatMap { Int64($0) }.map(Value.int64), "\"64-bit integer\"")
        case "$numberDouble": return (text.flatMap(double).map(Value.double), "\"number, Infinity, -Infinity or NaN\"")
        case "$numberDecimal": return (text.flatMap { Decimal128($0) }.map(Value.decimal), "\"number of up to 34 digits\"")
        case "$date": return (date(field.value), #""ISO 8601 date" or {"$numberLong": "milliseconds"}"#)
        case "$binary": return (binary(field.value), #"{"base64": "data", "subType": "2 hexadecimal digits"}"#)
        case "$uuid": return (text.flatMap { UUID($0) }.map { .binary(subtype: 4, $0.bytes) }, "\"8-4-4-4-12 hexadecimal digits\"")
        case "$timestamp": return (timestamp(field.value), #"{"t": seconds, "i": increment}"#)
        case "$regularExpression":
            return (pair(field.value, "pattern", "options").flatMap(regex), #"{"pattern": "text", "options": "letters"}"#)
        // Extended JSON has no form for such a string.
        case "$invalidUTF8": return (text.flatMap(Base64.decode)?.withView(Value.init(string:)), "\"base64\"")
        case "$symbol": return (text.map(Value.symbol), "\"text\"")
        case "$code": return (text.flatMap(code), #""text", "$scope": optional document"#)
        case "$dbPointer": return (dbPointer(field.value), #"{"$ref": "collection", "$id": ObjectId}"#)
        case "$minKey": return (field.value == .int32(1) ? .minKey : nil, "1")
        case "$maxKey": return (field.value == .int32(1) ? .maxKey : nil, "1")
        case "$undefined": return (field.value.asBool == true ? .undefined : nil, "true")
        default: return nil
        }
    }

    private func count(_ document: Document) -> Int { document.count { _ in true } }

    /// The values of a document that has these two fields and no other.
    private func pair(_ value: Value, _ first: String, _ second: String) -> (Value, Value)? {
        guard let document = value.asDocument, count(document) == 2, let a = document[first], let b = document[second] else {
            return nil
        }
        return (a, b)
    }

    private func double(_ text: String) -> Double? {
        switch text {
        case "NaN": .nan
        case "Infinity": .infinity
        case "-Infinity": -.infinity
        // `Double` would also take hexadecimal numbers.
        default: text.utf8.allSatisfy("0123456789+-.eE".utf8.contains) ? Double(text).flatMap { $0.isFinite ? $0 : nil } : nil
        }
    }

    private func date(_ value: Value) -> Value? {
        if case .int64(let milliseconds) = value { return .date(milliseconds) }
        if case .int32(let milliseconds) = value { return .date(Int64(milliseconds)) }
        // Digits alone could be a year, a day or milliseconds.
        guard let text = value.asString, Int64(text) == nil else { return nil }
        return TimestampText.parse(Array(text.utf8)[...]).map(Value.date)
    }

    private func binary(_ value: Value) -> Value? {
        let parts = value.type == .string ? object["$type"].map { (value, $0) } : pair(value, "base64", "subType")
        guard case (.string(let text), .string(let digits))? = parts, digits.utf8.count <= 2, digits.allSatisfy(\.isHexDigit),
            let subtype = UInt8(digits, radix: 16), let data = Base64.decode(text)
        else { return nil }
        var innerLength: [UInt8] = []
        if subtype == 2 { innerLength.append(integer: Int32(clamping: data.count).littleEndian) }
        return .binary(subtype: subtype, innerLength + data)
    }

    private func timestamp(_ value: Value) -> Value? {
        guard let (t, i) = pair(value, "t", "i"), let seconds = t.asExactInt64.flatMap(UInt32.init(exactly:)),
            let increment = i.asExactInt64.flatMap(UInt32.init(exactly:))
        else { return nil }
        return .timestamp(seconds: seconds, increment: increment)
    }

    private func regex(_ pattern: Value, _ options: Value) -> Value? {
        guard let pattern = pattern.asString, let options = options.asString, !(pattern + options).utf8.contains(0) else {
            return nil
        }
        return .regex(pattern: pattern, options: options.sortedOptions)
    }

    private func code(_ text: String) -> Value? {
        guard let scope = object["$scope"] else { return .code(text) }
        return scope.asDocument.map { .codeWithScope(text, $0) }
    }

    private func dbPointer(_ value: Value) -> Value? {
        guard case (.string(let name), .objectID(let id))? = pair(value, "$ref", "$id") else { return nil }
        return .dbPointer(name, id)
    }
}

extension String {
    /// The options of a regular expression in alphabetical order, as the specification asks.
    var sortedOptions: String { String(String.UnicodeScalarView(unicodeScalars.sorted())) }
}
