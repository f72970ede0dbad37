// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// Hides parts of texts.
enum Mask {
    /// The text with a padding character in place of all but its ends, or of its ends.
    static func part(_ arguments: [[UInt8]?], isInner: Bool) throws(CQLError) -> [UInt8]? {
        var padding: Unicode.Scalar = "*"
        if arguments.count > 3, let given = arguments[3] {
            let text = String(decoding: given, as: UTF8.self)
            guard let first = text.unicodeScalars.first, text.unicodeScalars.count == 1 else {
                throw .invalid("The padding argument for function system.\(isInner ? "mask_inner" : "mask_outer")"
                    + " should be single-character, but '\(text)' has \(text.unicodeScalars.count) characters.")
            }
            padding = first
        }
        guard let value = arguments[0] else { return nil }
        let begin = length(arguments[1])
        // It goes by bytes, so that an encoded surrogate is one character, and stays as it is.
        let end = value.count { !UTF8.isContinuation($0) } - 1 - length(arguments[2])
        var masked: [UInt8] = []
        var index = -1
        for byte in value {
            if !UTF8.isContinuation(byte) { index += 1 }
            if (index >= begin && index <= end) != isInner {
                masked.append(byte)
            } else if !UTF8.isContinuation(byte) {
                masked += padding.utf8
            }
        }
        return masked
    }

    /// The hash of a value's bytes.
    static func hash(_ arguments: [[UInt8]?]) throws(CQLError) -> [UInt8]? {
        var algorithm = SecureHash.sha256
        if arguments.count > 1, let given = arguments[1] {
            guard let named = SecureHash(name: String(decoding: given, as: UTF8.self)) else {
                let names = SecureHash.allCases.map(\.rawValue).joined(separator: ", ")
                throw .invalid("Hash algorithm not found: \(JSONValue.shown(given)); there are \(names)")
            }
            algorithm = named
        }
        return arguments[0].map { algorithm.hash($0) }
    }

    private static func length(_ argument: [UInt8]?) -> Int {
        argument?.withView { Int32(cql: $0) }.map { Int($0) } ?? 0
    }
}

extension CQLType {
    /// How many values `masked` puts together.
    var maskedCount: Int {
        if case .vector(let element, let dimension) = self { return element.maskedCount + dimension }
        return fieldTypes?.reduce(1) { $0 + $1.maskedCount } ?? 1
    }

    /// What `mask_default` shows in place of each value of the type.
    var masked: [UInt8] {
        switch self {
        case .text, .ascii: ValueCoding.text("****")
        case .blob: []
        case .boolean, .tinyint, .varint: [0]
        case .smallint: [0, 0]
        case .int, .float, .inet, .list, .set, .map: [0, 0, 0, 0]
        case .bigint, .counter, .double, .timestamp, .time: ValueCoding.int64(0)
        case .date: ValueCoding.date(days: 0)
        case .decimal: CQLDecimal.zero.bytes
        case .duration: [0, 0, 0]
        case .uuid: [UInt8](repeating: 0, count: 16)
        case .timeuuid: TimeUUID.bound(milliseconds: 0, isMin: true).bytes
        case .tuple(let types): ValueCoding.tuple(types.map(\.masked))
        case .userDefined(let type, _): ValueCoding.tuple(type.types.map(\.masked))
        case .vector(let element, let dimension):
            ValueCoding.vector(Array(repeating: element.masked, count: dimension), of: element) ?? []
        }
    }
}
