// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Environment
internal import Model

/// A value of a JSON text.
indirect enum JSONValue {
    case null
    case boolean(Bool)
    /// As it is written.
    case number(String)
    case string(String)
    case array([JSONValue])
    /// In the order of the text; of a key that is there twice, the last counts.
    case object([(key: String, value: JSONValue)])
}

// MARK: Reading

extension JSONValue {
    /// The most values that a text may have: each takes a hundred times the memory of the two bytes that it may have.
    private static let countMax = 1_000_000

    /// The value of a whole text.
    static func parse(_ text: [UInt8]) throws(JSONProblem) -> JSONValue {
        try text.withView { (view) throws(JSONProblem) -> JSONValue in
            var scanner = JSONScanner(view)
            guard Work.charge(view.count / 2) else { throw scanner.problem("reading was stopped") }
            if let offset = view.firstInvalidUTF8Index {
                throw JSONProblem(offset: offset, reason: "the text is not UTF-8; bind such a value to its own marker")
            }
            var count = 0
            let value = try read(&scanner, depth: 0, &count)
            guard scanner.isAtEnd() else { throw scanner.problem("expected nothing after the value") }
            return value
        }
    }

    /// - Parameter count: of the values so far.
    private static func read(
        _ scanner: inout JSONScanner,
        depth: Int,
        _ count: inout Int
    ) throws(JSONProblem) -> JSONValue {
        try scanner.checkDepth(depth)
        count += 1
        guard count <= countMax else { throw scanner.problem("there are more than \(countMax) values") }
        guard Work.charge(16) else { throw scanner.problem("reading was stopped") }
        guard let next = scanner.peek() else { throw scanner.problem("expected a JSON value") }
        switch next {
        case UInt8(ascii: "\""): return .string(try readString(&scanner))
        case UInt8(ascii: "["):
            var elements: [JSONValue] = []
            try readMembers(&scanner, "[", "]") { (scanner) throws(JSONProblem) in
                elements.append(try read(&scanner, depth: depth + 1, &count))
            }
            return .array(elements)
        case UInt8(ascii: "{"):
            var entries: [(key: String, value: JSONValue)] = []
            try readMembers(&scanner, "{", "}") { (scanner) throws(JSONProblem) in
                let key = try readString(&scanner)
                try scanner.expect(UInt8(ascii: ":"))
                entries.append((key, try read(&scanner, depth: depth + 1, &count)))
            }
            return .object(entries)
        default:
            let literal = String(cql: try scanner.literal())
            return switch literal {
            case "null": .null
            case "true": .boolean(true)
            case "false": .boolean(false)
            default: .number(literal)
            }
        }
    }

    /// What stands between two brackets, with commas between.
    private static func readMembers(
        _ scanner: inout JSONScanner,
        _ open: Unicode.Scalar,
        _ close: Unicode.Scalar,
        _ readMember: (inout JSONScanner) throws(JSONProblem) -> Void
    ) throws(JSONProblem) {
        try scanner.expect(UInt8(ascii: open))
        if scanner.take(UInt8(ascii: close)) { return }
        repeat { try readMember(&scanner) } while scanner.take(UInt8(ascii: ","))
        try scanner.expect(UInt8(ascii: close))
    }

    private static func readString(_ scanner: inout JSONScanner) throws(JSONProblem) -> String {
        var text = ByteWriter()
        try scanner.string(into: &text)
        return String(cql: text.view)
    }

    /// A text as messages have it: its beginning, if it is long.
    static func shown(_ text: [UInt8]) -> String {
        let limit = 200
        guard text.count > limit else { return String(decoding: text, as: UTF8.self) }
        return String(decoding: text.prefix(limit), as: UTF8.self) + "…"
    }
}

// MARK: As a value of CQL

extension JSONValue {
    /// What `fromJson` makes of a text; nil is null.
    static func value(in text: [UInt8], of type: CQLType) throws(CQLError) -> [UInt8]? {
        do throws(CQLError) {
            return try decoded(text).value(of: type)
        } catch {
            throw CQLError(
                .functionFailure(keyspace: "system", function: "from_json", arguments: ["text"]),
                "execution of 'system.from_json[text]' failed: \(error.message)"
            )
        }
    }

    private static func decoded(_ text: [UInt8]) throws(CQLError) -> JSONValue {
        do throws(JSONProblem) {
            return try parse(text)
        } catch {
            throw .invalid("Could not decode JSON string '\(shown(text))': \(error.reason) at byte \(error.offset + 1)")
        }
    }

    /// The serialized value of type `type` that this stands for; nil for null.
    func value(of type: CQLType) throws(CQLError) -> [UInt8]? {
        try charge(32)
        switch (self, type) {
        case (.null, _): return nil
        // Inside of strings, collections are JSON again.
        case (.string(let text), _) where type.isComposed: return try Self.decoded([UInt8](text.utf8)).collection(type)
        case _ where type.isComposed: return try collection(type)
        case (.boolean(let isTrue), .boolean): return ValueCoding.boolean(isTrue)
        // What SELECT JSON writes for a value without bytes.
        case (.string(""), _) where type.meansNothingWithoutBytes: return []
        case (.string(let text), _): return try Self.scalar(text, type)
        case (.number(let text), .int), (.number(let text), .bigint):
            guard let value = try? type.parse(text: text) else { throw mismatch(type) }
            return value
        case (.number(let text), _) where type.isNumeric || type == .timestamp: return try Self.scalar(text, type)
        default: throw mismatch(type)
        }
    }

    private func collection(_ type: CQLType) throws(CQLError) -> [UInt8]? {
        switch (self, type) {
        case (.null, _): return nil
        case (.array(let elements), .list(let element, _)):
            return ValueCoding.collection(try Self.required(elements, element, "element in list"))
        case (.array(let elements), .set(let element, _)):
            let values = try Self.required(elements, element, "element in set")
            return ValueCoding.collection(try Expression.sortedUnique(values, element))
        case (.object(let entries), .map(let keyType, let valueType, _)):
            let keys = try Self.required(entries.map { .string($0.key) }, keyType, "key in map")
            let values = try Self.required(entries.map(\.value), valueType, "value in map")
            var pairs: [(key: [UInt8], value: [UInt8])] = []
            for (key, value) in zip(keys, values) { pairs.append((key, value)) }
            return ValueCoding.map(try Expression.sortedUnique(pairs, keyType))
        case (.array(let fields), .tuple(let types)):
            guard fields.count == types.count else {
                let problem = fields.count > types.count ? "contains extra" : "is missing"
                throw .invalid("Tuple \(problem) items (expected \(types.count)): there are \(fields.count)")
            }
            var values: [[UInt8]?] = []
            for (field, type) in zip(fields, types) { values.append(try field.value(of: type)) }
            return ValueCoding.tuple(values)
        case (.object(let entries), .userDefined(let type, _)): return try Self.fields(entries, of: type)
        case (.array(let elements), .vector(let element, let dimension)):
            guard elements.count == dimension else {
                throw .invalid("List had incorrect size: expected \(dimension) but given \(elements.count)")
            }
            let values = try Self.required(elements, element, "element in list")
            guard let vector = ValueCoding.vector(values, of: element) else { throw .invalid("Invalid null element in list") }
            return vector
        default: throw mismatch(type)
        }
    }

    /// A value of a user-defined type; fields that the object doesn't name are null.
    private static func fields(
        _ entries: [(key: String, value: JSONValue)],
        of type: UserType
    ) throws(CQLError) -> [UInt8] {
        try charge(type.types.count)
        var values = [[UInt8]?](repeating: nil, count: type.types.count)
        for entry in entries {
            try charge(type.types.count)
            let name = JSONRow.name(ofKey: entry.key)
            guard let place = type.place(of: name) else {
                throw .invalid("Unknown field '\(name)' in value of user defined type \(type.name)")
            }
            values[place] = try entry.value.value(of: type.types[place])
        }
        return ValueCoding.tuple(values)
    }

    private static func required(
        _ elements: [JSONValue],
        _ type: CQLType,
        _ place: String
    ) throws(CQLError) -> [[UInt8]] {
        var values: [[UInt8]] = []
        values.reserveCapacity(elements.count)
        for element in elements {
            guard let value = try element.value(of: type) else { throw .invalid("Invalid null \(place)") }
            values.append(value)
        }
        return values
    }

    private static func scalar(_ text: String, _ type: CQLType) throws(CQLError) -> [UInt8] {
        try charge(type.isNumeric ? ValueWork.ofDigits(text.utf8.count) : text.utf8.count / 4)
        do throws(ValueParseError) {
            return try type.parse(text: text)
        } catch {
            throw .invalid("\(type.refusal(ofJSON: error.text)): expected \(error.expected)")
        }
    }

    private func mismatch(_ type: CQLType) -> CQLError {
        let found =
            switch self {
            case .null: "null"
            // With these names clients know them from Cassandra.
            case .boolean(let isTrue): "a Boolean: \(isTrue)"
            case .number(let text):
                (text.contains(where: { ".eE".contains($0) }) ? "a Double: " : "a Integer: ") + Self.shown([UInt8](text.utf8))
            case .string(let text): "a String: \(Self.shown([UInt8](text.utf8)))"
            case .array: "a list"
            case .object: "a map"
            }
        return .invalid("Expected \(type.wantedJSON), but got \(found)")
    }
}

extension CQLType {
    /// Whether a value without bytes stands for none, as in Cassandra, and isn't an empty text or the like.
    var meansNothingWithoutBytes: Bool {
        switch self {
        case .int, .bigint, .counter, .decimal, .float, .double, .boolean, .timestamp, .uuid, .timeuuid, .inet: true
        default: false
        }
    }

    /// Says that a text in JSON isn't a value of this type: of a few, not in the words for a constant of CQL.
    fileprivate func refusal(ofJSON text: String) -> String {
        switch self {
        case .blob: "Value '\(text)' is not a valid blob representation"
        case .varint, .decimal: "Value '\(text)' is not a valid representation of a \(self) value"
        default: refusal(of: text)
        }
    }

    /// What JSON has to have for the type, in the words that users know from Cassandra.
    fileprivate var wantedJSON: String {
        switch self {
        case .list, .vector: "a list"
        case .set: "a list (representing a set)"
        case .map, .userDefined: "a map"
        case .tuple: "a list representation of a tuple"
        case .text: "a UTF-8 string"
        case .ascii: "an ascii string"
        case .int: "an int value"
        case .smallint: "a short value"
        case .tinyint: "a byte value"
        case .timestamp: "a long or a datestring representation of a timestamp value"
        case .date, .time: "a string representation of a \(self) value"
        case .inet: "a string representation of an inet value"
        case .uuid, .timeuuid, .duration, .blob: "a string representation of a \(self)"
        case .bigint, .counter, .varint, .decimal, .float, .double, .boolean: "a \(self) value"
        }
    }
}
