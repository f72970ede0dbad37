// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Bytes
package import Environment
internal import Model

/// The functions that make BSON's types in the shell's syntax, such as `ObjectId(…)` and `new Date()`.
package final class Constructors {
    typealias Function = @Sendable (Constructors, Arguments) throws(ShellError) -> Value

    private let clock: any Clock
    private let random: any RandomSource
    private let readPassword: () -> String?
    /// The last 8 bytes of the newest ObjectId.
    ///
    /// They count up, so that ids keep the order of insertion.
    private var counter: UInt64

    package init(clock: any Clock, random: any RandomSource, readPassword: @escaping () -> String? = { nil }) {
        self.readPassword = readPassword
        self.clock = clock
        self.random = random
        // Beginning with the microsecond also orders the ids of shells that run one after the other within a second.
        counter = UInt64(truncatingIfNeeded: clock.microsecondsSinceEpoch() % 1_000_000) << 44 | random.next() >> 21
    }

    private var now: Int64 { clock.microsecondsSinceEpoch() / 1000 }

    func newObjectID() -> ObjectID {
        counter &+= 1
        return ObjectID(seconds: UInt32(truncatingIfNeeded: now / 1000), rest: counter)
    }

    /// Calls a constructor such as `ObjectId`.
    package func call(_ name: String, with values: [Value]) throws(ShellError) -> Value {
        guard let construct = Self.table[name] else { throw .usage("unknown constructor \(name)") }
        return try construct(self, Arguments(method: name, values: values))
    }

    /// The value of a text such as `ObjectId('…')`; nil unless it begins with a call of a constructor.
    package func value(ofCall text: String) throws(ShellError) -> Value? {
        guard let end = text.firstIndex(of: "("), Self.table[String(text[..<end])] != nil else { return nil }
        let steps: [MethodChain.Step] = try DocumentParser.parse("db.value(\(text))", constructors: self)
        return steps.count == 1 && steps[0].arguments?.count == 1 ? steps[0].arguments?.first : nil
    }

    static let constants: [String: Value] = [
        "true": true, "false": false, "null": .null, "undefined": .null, "NaN": .double(.nan), "Infinity": .double(.infinity),
        "MinKey": .minKey, "MaxKey": .maxKey,
    ]

    static let table: [String: Function] = [
        "ObjectId": objectID, "ISODate": date, "Date": date, "Date.now": { owner, _ in .scriptNumber(owner.now) },
        "NumberInt": int32, "Int32": int32, "NumberLong": int64, "Long": int64, "NumberDecimal": decimal, "Decimal128": decimal,
        "Double": double, "UUID": uuid, "Timestamp": timestamp, "RegExp": regex, "BSONRegExp": regex,
        "BinData": { (_, arguments) throws(ShellError) in try binary(arguments, textAt: 1, subtype: try arguments.integer(0)) },
        "Binary.createFromBase64": { (_, arguments) throws(ShellError) in
            try binary(arguments, textAt: 0, subtype: arguments[1] == nil ? 0 : try arguments.integer(1))
        },
        "HexData": { (_, arguments) throws(ShellError) in
            let text: String = try arguments.string(1)
            let digits: [UInt8] = text.compactMap(\.hexDigitValue).map { UInt8($0) }
            guard digits.count == text.utf8.count, digits.count % 2 == 0 else {
                throw arguments.mismatch(1, expected: "pairs of hexadecimal digits")
            }
            let bytes: [UInt8] = stride(from: 0, to: digits.count, by: 2).map { digits[$0] << 4 | digits[$0 + 1] }
            return binary(bytes, subtype: try arguments.integer(0))
        },
        "passwordPrompt": { (owner, _) throws(ShellError) in
            guard let password = owner.readPassword() else { throw .usage("no password was entered") }
            return .string(password)
        },
        "MinKey": { _, _ in .minKey }, "MaxKey": { _, _ in .maxKey },
    ]

    private static let objectID: Function = { (owner, arguments) throws(ShellError) in
        try arguments.limit(to: 1)
        guard let value = arguments[0] else { return .objectID(owner.newObjectID()) }
        guard let id = value.asString.flatMap(ObjectID.init(hex:)) else {
            throw arguments.mismatch(0, expected: "a string of 24 hexadecimal digits")
        }
        return .objectID(id)
    }

    private static let date: Function = { (owner, arguments) throws(ShellError) in
        guard arguments.values.count < 2 else { return try date(parts: arguments) }
        guard let value = arguments.values.first else { return .date(owner.now) }
        if value.type == .date { return value }
        // Digits alone, such as '2024', would be taken for milliseconds.
        let parsed = value.asString.flatMap { text -> Int64? in
            // In JavaScript, '1-2-24' begins with a month, not with the year 1.
            let hasShortStart = (1...2).contains(text.prefix(while: \.isNumber).count)
            return Int64(text) == nil && !hasShortStart ? TimestampText.parse(Array(text.utf8)[...]) : nil
        }
        guard let milliseconds = parsed ?? value.asExactInt64 else {
            throw arguments.mismatch(0, expected: "a date such as '2024-02-29' or '2024-02-29T12:00:00Z', or milliseconds")
        }
        return .date(milliseconds)
    }

    /// `Date(year, month, day, hour, minute, second, millisecond)` in UTC.
    ///
    /// As in JavaScript, January is 0 and parts carry over.
    private static func date(parts arguments: Arguments) throws(ShellError) -> Value {
        try arguments.limit(to: 7)
        var parts: [Int64] = [0, 0, 1, 0, 0, 0, 0]
        for index in arguments.values.indices { parts[index] = Int64(try arguments.integer(index, as: Int32.self)) }
        let months = parts[0] * 12 + parts[1]
        let month = months % 12 + 1
        guard (12_000..<120_000).contains(months),
            let start = TimestampText.parse(Array("\(months / 12)-\(month < 10 ? "0" : "")\(month)-01".utf8)[...])
        else { throw arguments.mismatch(0, expected: "a year from 1000 to 9999") }
        return .date(start + ((((parts[2] - 1) * 24 + parts[3]) * 60 + parts[4]) * 60 + parts[5]) * 1000 + parts[6])
    }

    private static let int32: Function = { (_, arguments) throws(ShellError) in
        try arguments.limit(to: 1)
        return .int32(try arguments.integer(0))
    }

    private static let int64: Function = { (_, arguments) throws(ShellError) in
        try arguments.limit(to: 1)
        return .int64(try arguments.integer(0))
    }

    private static let double: Function = { (_, arguments) throws(ShellError) in
        try arguments.limit(to: 1)
        guard let number = arguments[0]?.asDouble ?? arguments[0]?.asString.flatMap({ Double($0) }) else {
            throw arguments.mismatch(0, expected: "a number")
        }
        return .double(number)
    }

    private static let decimal: Function = { (_, arguments) throws(ShellError) in
        try arguments.limit(to: 1)
        let text = arguments[0].map { $0.asString ?? $0.asExactInt64.map { String($0) } ?? DocumentText.line($0) }
        guard let number = text.flatMap({ Decimal128($0) }) else {
            throw arguments.mismatch(0, expected: "a number of at most 34 digits, in quotes")
        }
        return .decimal(number)
    }

    private static let uuid: Function = { (owner, arguments) throws(ShellError) in
        try arguments.limit(to: 1)
        guard arguments[0] != nil else { return .binary(subtype: 4, UUID(random: owner.random.next(), owner.random.next()).bytes) }
        let digits = try arguments.string(0).filter { $0 != "-" }
        guard digits.utf8.count == 32, digits.allSatisfy(\.isHexDigit), let number = UInt128(digits, radix: 16) else {
            throw arguments.mismatch(0, expected: "32 hexadecimal digits")
        }
        return .binary(subtype: 4, UUID(high: UInt64(number >> 64), low: UInt64(truncatingIfNeeded: number)).bytes)
    }

    private static let timestamp: Function = { (_, arguments) throws(ShellError) in
        try arguments.limit(to: 2)
        let values = arguments[0]?.asDocument.map { [$0["t"] ?? .null, $0["i"] ?? .null] } ?? arguments.values
        let parts = Arguments(method: arguments.method, values: values.isEmpty ? [0, 0] : values)
        return .timestamp(seconds: try parts.integer(0), increment: try parts.integer(1))
    }

    private static let regex: Function = { (_, arguments) throws(ShellError) in
        try arguments.limit(to: 2)
        return try .scriptRegex(try arguments.string(0), flags: arguments[1] == nil ? "" : try arguments.string(1))
    }

    private static func binary(_ arguments: Arguments, textAt index: Int, subtype: UInt8) throws(ShellError) -> Value {
        try arguments.limit(to: 2)
        guard let bytes = Base64.decode(try arguments.string(index)) else { throw arguments.mismatch(index, expected: "base64") }
        return binary(bytes, subtype: subtype)
    }

    private static func binary(_ bytes: [UInt8], subtype: UInt8) -> Value {
        // The old subtype 2 repeats its length.
        let length = subtype == 2 ? withUnsafeBytes(of: Int32(clamping: bytes.count).littleEndian, Array.init) : []
        return .binary(subtype: subtype, length + bytes)
    }
}
