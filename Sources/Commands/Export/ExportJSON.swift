// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Writes CQL values as JSON, in the forms of `SELECT JSON` except that NaN and the infinities are kept, as strings.
struct ExportJSON: JSONValueWriter {
    /// Whether the types that JSON lacks get the wrappers of Extended JSON.
    let isExtended: Bool
    var strings: JSONString { .plain }
    var isSpaced: Bool { false }
    var padsTuples: Bool = true

    func append(_ value: ByteView?, _ type: CQLType, to out: inout ByteWriter) throws(MalformedBytes) {
        guard let value else { return out.append(utf8: "null") }
        switch type {
        case .text, .ascii: strings.append(value, to: &out)
        case _ where value.isEmpty && type != .blob: out.append(utf8: "\"\"")
        case .list, .set, .vector, .map, .tuple, .userDefined: try appendComposed(value, type, to: &out)
        default: if isExtended { appendExtended(value, type, to: &out) } else { Self.appendScalar(value, type, to: &out) }
        }
    }

    func appendKey(_ key: ByteView?, _ type: CQLType, to out: inout ByteWriter) throws(MalformedBytes) {
        try ExportJSON(isExtended: false, padsTuples: padsTuples).appendQuotedJSON(key, type, to: &out)
    }

    func report(_ damage: MalformedBytes, in type: CQLType) throws(MalformedBytes) { throw damage }

    private static func appendScalar(_ value: ByteView, _ type: CQLType, to out: inout ByteWriter) {
        let isBare =
            switch type {
            case .boolean, .tinyint, .smallint, .int, .bigint, .counter, .varint, .decimal: true
            case .double: Double(cql: value)?.isFinite == true
            case .float: Float(cql: value)?.isFinite == true
            default: false
            }
        if !isBare { out.append(UInt8(ascii: "\"")) }
        ValueWriter.append(value, type, to: &out)
        if !isBare { out.append(UInt8(ascii: "\"")) }
    }

    private func appendExtended(_ value: ByteView, _ type: CQLType, to out: inout ByteWriter) {
        func wrap(_ opening: String, as type: CQLType, _ closing: String = #""}"#) {
            out.append(utf8: opening)
            ValueWriter.append(value, type, to: &out)
            out.append(utf8: closing)
        }
        switch type {
        case .bigint, .counter: wrap(#"{"$numberLong":""#, as: .bigint)
        case .double, .float: wrap(#"{"$numberDouble":""#, as: type)
        case .decimal, .varint: wrap(#"{"$numberDecimal":""#, as: type)
        case .uuid, .timeuuid: wrap(#"{"$uuid":""#, as: type)
        case .timestamp: wrap(#"{"$date":{"$numberLong":""#, as: .bigint, #""}}"#)
        case .blob: out.append(utf8: #"{"$binary":{"base64":"\#(Base64.encode(value.buffer))","subType":"00"}}"#)
        default: Self.appendScalar(value, type, to: &out)
        }
    }
}
