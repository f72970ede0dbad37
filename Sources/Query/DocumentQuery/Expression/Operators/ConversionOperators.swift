// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// `$convert` and its shorthands.
enum ConversionOperators {
    static let table: ExpressionOperator.Table = [
        "$convert": ExpressionOperator(parameters, convert),
        "$toBool": shorthand(Conversion(target: .bool)),
        "$toInt": shorthand(Conversion(target: .int32)),
        "$toLong": shorthand(Conversion(target: .int64)),
        "$toDouble": shorthand(Conversion(target: .double)),
        "$toDecimal": shorthand(Conversion(target: .decimal)),
        "$toDate": shorthand(Conversion(target: .date)),
        "$toObjectId": shorthand(Conversion(target: .objectID)),
        "$toString": shorthand(Conversion(target: .string, format: .auto)),
        "$toUUID": shorthand(Conversion(target: .binary, subtype: 4, format: .uuid)),
    ]

    private static let parameters = Parameters(
        ["input": 9, "to": 9, "onError": nil, "onNull": nil, "format": nil, "byteOrder": nil],
        notDocument: .failedToParse,
        unknown: .failedToParse
    )

    private static func shorthand(_ conversion: Conversion) -> ExpressionOperator {
        ExpressionOperator(1...1, wrongCount: 50723) { try $0[0].nonNull.map(conversion.apply) ?? .null }
    }

    private static func convert(_ call: Call) throws -> Value? {
        let (input, to) = try (call[0].nonNull, call[1].nonNull)
        var conversion = try to.map { try target($0, call) }
        if let format = try call[4].nonNull {
            guard let known = Conversion.Format(rawValue: try call.string(format, else: 4_341_114)) else {
                throw call.error(4_341_125, "the format auto, base64, base64url, hex, utf8 or uuid", got: format)
            }
            conversion?.format = known
        }
        if let order = try call[5].nonNull {
            let name = try call.string(order, else: 9_130_001)
            guard name == "big" || name == "little" else { throw call.error(9_130_002, "the byteOrder big or little", got: order) }
            conversion?.isBigEndian = name == "big"
        }
        guard let input else { return call.has(3) ? try call[3] : .null }
        do {
            return try conversion?.apply(to: input) ?? .null
        } catch let error as DocumentError where error.code == .conversionFailure && call.has(2) {
            return try call[2]
        }
    }

    private static func target(_ to: Value, _ call: Call) throws -> Conversion {
        let type = to.type == .document ? to.asDocument?["type"] : to
        let target: BSONType?
        if let name = type?.asString {
            target = BSONType.allCases.first { $0.name == name }
            guard target != nil || name == "missing" else { throw call.error(.badValue, "the name of a type", got: type) }
        } else {
            let number = type.asExactInt32
            target = BSONType.allCases.first { Int(Int8(bitPattern: $0.rawValue)) == number }
            guard target != nil || number == 0 else { throw call.error(.failedToParse, "the name or number of a type", got: type) }
        }
        guard target == .binary, let given = to.asDocument?["subtype"] else { return Conversion(target: target) }
        let subtype = try call.int32(given, notNumber: 4_341_108, notWhole: 4_341_106)
        guard (0...9).contains(subtype) || (128...255).contains(subtype) else {
            throw call.error(4_341_107, "a subtype from 0 to 9 or from 128 to 255", got: given)
        }
        return Conversion(target: target, subtype: UInt8(subtype))
    }
}
