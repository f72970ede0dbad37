// SPDX-License-Identifier: Apache-2.0

package import Model

// What the protocol has no id for is a custom type, which is called as Cassandra's class: vectors, and v4's durations. Drivers
// read the names of the types inside of it too.

extension CQLType {
    private static let classPrefix = "org.apache.cassandra.db.marshal."

    private static let scalarClasses: [CQLType: String] = [
        .ascii: "AsciiType", .bigint: "LongType", .blob: "BytesType", .boolean: "BooleanType", .counter: "CounterColumnType",
        .date: "SimpleDateType", .decimal: "DecimalType", .double: "DoubleType", .duration: "DurationType", .float: "FloatType",
        .inet: "InetAddressType", .int: "Int32Type", .smallint: "ShortType", .text: "UTF8Type", .time: "TimeType",
        .timestamp: "TimestampType", .timeuuid: "TimeUUIDType", .tinyint: "ByteType", .uuid: "UUIDType", .varint: "IntegerType",
    ]

    fileprivate static let scalarsByClass = Dictionary(uniqueKeysWithValues: scalarClasses.map { ($0.value, $0.key) })

    /// The scalar type of a class of Cassandra's, which may be named without its package; nil if there is none.
    package static func scalar(ofClass name: String) -> CQLType? {
        scalarsByClass[name.hasPrefix(classPrefix) ? String(name.dropFirst(classPrefix.count)) : name]
    }

    /// The name of Cassandra's class, with those of the types inside.
    ///
    /// It leaves out `FrozenType`: in a vector all is frozen, and older versions of the Rust driver fail on that name.
    /// The blanks are Cassandra's, since the Node.js driver takes any other for a part of a name.
    var className: String {
        switch self {
        case .list(let element, _): CQLType.className("ListType", [element.className])
        case .set(let element, _): CQLType.className("SetType", [element.className])
        case .map(let key, let value, _): CQLType.className("MapType", [key.className, value.className])
        case .tuple(let types): CQLType.className("TupleType", types.map(\.className))
        case .vector(let element, let dimension): CQLType.className("VectorType", ["\(element.className) , \(dimension)"])
        case .userDefined(let type, _):
            CQLType.className(
                "UserType",
                [type.keyspace, TextDigits.hexadecimal(type.name.utf8)] + type.fields.map { CQLType.parameter(of: $0) }
            )
        default: CQLType.classPrefix + (CQLType.scalarClasses[self] ?? "BytesType")
        }
    }

    private static func className(_ name: String, _ parameters: [String]) -> String {
        classPrefix + name + "(" + parameters.joined(separator: ",") + ")"
    }

    private static func parameter(of field: UserType.Field) -> String {
        "\(TextDigits.hexadecimal(field.name.utf8)):\(field.type.className)"
    }
}

/// Reads the names of Cassandra's classes, as `CQLType.className` and servers write them.
package struct TypeClassParser {
    private var rest: Substring

    /// The type that a name stands for; nil if there is none.
    package static func type(_ name: String) -> CQLType? {
        var parser = TypeClassParser(rest: Substring(name))
        guard let type = parser.type(depth: 0), parser.rest.isEmpty else { return nil }
        return type
    }

    private mutating func type(depth: Int) -> CQLType? {
        guard depth < typeDepthMax else { return nil }
        let name = word().split(separator: ".").last.map { String($0) } ?? ""
        guard take("(") else { return CQLType.scalarsByClass[name] }
        if name == "UserType" { return userType(depth) }
        guard let first = type(depth: depth + 1) else { return nil }
        if name == "VectorType" {
            guard take(","), let dimension = Int(word()), take(")") else { return nil }
            return CQLType(vectorOf: first, dimension: dimension)
        }
        var types = [first]
        while take(",") {
            guard let next = type(depth: depth + 1) else { return nil }
            types.append(next)
        }
        guard take(")") else { return nil }
        switch (name, types.count) {
        case ("FrozenType", 1): return first.frozen
        case ("ListType", 1): return .list(first, frozen: true)
        case ("SetType", 1): return .set(first, frozen: true)
        case ("MapType", 2): return .map(first, types[1], frozen: true)
        case ("TupleType", _): return .tuple(types)
        default: return nil
        }
    }

    /// A user-defined type behind its bracket: its keyspace, its name, and each field's name and type.
    private mutating func userType(_ depth: Int) -> CQLType? {
        let keyspace = word()
        guard take(","), let name = TypeClassParser.text(word()) else { return nil }
        var fields: [UserType.Field] = []
        while take(",") {
            guard let field = TypeClassParser.text(word()), take(":"), let value = type(depth: depth + 1) else { return nil }
            fields.append(UserType.Field(field, value))
        }
        guard take(")") else { return nil }
        return .userDefined(UserType(keyspace: keyspace, name: name, fields: fields), frozen: true)
    }

    /// What is there up to a space or a sign.
    private mutating func word() -> String {
        skipSpaces()
        let word = rest.prefix { !" (),:".contains($0) }
        rest = rest.dropFirst(word.count)
        return String(word)
    }

    private mutating func take(_ sign: Character) -> Bool {
        skipSpaces()
        guard rest.first == sign else { return false }
        rest = rest.dropFirst()
        return true
    }

    private mutating func skipSpaces() { rest = rest.drop { $0 == " " } }

    /// The text whose bytes are written as hexadecimal digits.
    private static func text(_ digits: String) -> String? {
        let digits = Array(digits.utf8)
        guard digits.count % 2 == 0 else { return nil }
        var bytes: [UInt8] = []
        for index in stride(from: 0, to: digits.count, by: 2) {
            let pair = String(decoding: digits[index...(index + 1)], as: UTF8.self)
            guard let byte = UInt8(pair, radix: 16) else { return nil }
            bytes.append(byte)
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}
