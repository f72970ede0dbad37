// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment

/// `$jsonSchema`: draft 4 of JSON Schema with `bsonType`, and without references, formats and the type `integer`.
///
/// A keyword about one type, such as `minimum`, accepts values of all other types.
struct JSONSchema: Sendable {
    private typealias Rule = @Sendable (Value) throws(DocumentError) -> Bool

    private let rules: [Rule]

    static func parse(_ parser: FilterParser, _ operand: Field) throws(DocumentError) -> FilterNode {
        try parser.require(.jsonSchema, for: operand)
        let schema = try JSONSchema(operand)
        return .document(
            DocumentTest(source: operand) { [isCarried = parser.context.metadata.isCarried] document throws(DocumentError) in
                try schema.accepts(.document(isCarried ? MetadataFlow.stripped(document) : document))
            }
        )
    }

    private init(rules: [Rule]) { self.rules = rules }

    private init(_ field: Field) throws(DocumentError) {
        guard let schema = field.subdocument else { throw field.unexpected("a schema document", code: .typeMismatch) }
        try charge(8)
        var seen: Set<String> = []
        var rules: [Rule] = []
        for keyword in schema {
            try charge(128 + keyword.bytes.count / 4)
            try allocate(256)
            guard seen.insert(keyword.name).inserted else { throw Self.invalid(keyword, "occurs twice") }
            if let rule = try Self.rule(keyword, in: schema) { rules.append(rule) }
        }
        self.rules = rules
    }

    /// `additionalItems` and `additionalProperties` also take a boolean.
    private init(orBool field: Field) throws(DocumentError) {
        if let allowed = field.value.asBool { self.init(rules: [{ _ in allowed }]) } else { try self.init(field) }
    }

    private func accepts(_ value: Value) throws(DocumentError) -> Bool {
        try charge(2 + rules.count * (4 + ValueLimits.shallowSize(of: value) / 8))
        for rule in rules where try !rule(value) { return false }
        return true
    }

    private static func rule(_ keyword: Field, in schema: Document) throws(DocumentError) -> Rule? {
        switch keyword.name {
        case "type", "bsonType": return try typeRule(keyword, in: schema)
        case "enum": return try enumRule(keyword)
        case "allOf", "anyOf", "oneOf": return try combinationRule(keyword)
        case "not":
            let inner = try JSONSchema(keyword)
            return { value throws(DocumentError) in try !inner.accepts(value) }
        case "minimum": return try limitRule(keyword, isExclusive: schema["exclusiveMinimum"]?.asBool == true, sign: 1)
        case "maximum": return try limitRule(keyword, isExclusive: schema["exclusiveMaximum"]?.asBool == true, sign: -1)
        case "exclusiveMinimum", "exclusiveMaximum":
            let limit = keyword.name == "exclusiveMinimum" ? "minimum" : "maximum"
            guard schema[limit] != nil else { throw invalid(keyword, "needs \(limit) beside it") }
            guard keyword.type == .bool else { throw keyword.unexpected("a boolean", code: .typeMismatch) }
            return nil
        case "multipleOf": return try multipleRule(keyword)
        case "minLength", "maxLength": return try countRule(keyword, StringOperators.codePointCount(of:))
        case "minItems", "maxItems": return try countRule(keyword) { $0.asArray?.count }
        case "minProperties", "maxProperties": return try countRule(keyword) { $0.asDocument?.count { _ in true } }
        case "pattern":
            guard let pattern = keyword.value.asString else { throw keyword.unexpected("a string", code: .typeMismatch) }
            let condition = try RegexCondition(pattern: pattern, options: "")
            return { value throws(DocumentError) in value.type == .string ? try condition.matches(.wrapping(value)) : true }
        case "items", "additionalItems": return try itemsRule(keyword, in: schema)
        case "uniqueItems":
            guard let isOn = keyword.value.asBool else { throw keyword.unexpected("a boolean", code: .typeMismatch) }
            return { value throws(DocumentError) in
                guard isOn, let elements = value.asArray else { return true }
                return try identities(elements).count == elements.count
            }
        case "required": return try requiredRule(keyword)
        case "properties", "dependencies": return try propertiesRule(keyword)
        case "patternProperties", "additionalProperties": return try otherPropertiesRule(keyword, in: schema)
        case "encrypt", "encryptMetadata": return try encryptionRule(keyword, in: schema)
        case "title", "description":
            guard keyword.type == .string else { throw keyword.unexpected("a string", code: .typeMismatch) }
            return nil
        default: throw invalid(keyword, "is unknown or not supported")
        }
    }

    private static func invalid(_ keyword: Field, _ problem: String) -> DocumentError {
        DocumentError(.failedToParse, "$jsonSchema keyword \(ExtendedJSON.quoted(keyword.name)) \(problem)")
    }

    /// Equal for values that JSON Schema calls equal: the order of fields does not count.
    private static func identity(_ value: Value) throws(DocumentError) -> [UInt8] {
        var parts: [[UInt8]] = []
        let held = Work.held
        defer { Work.hold(held) }
        switch value {
        case .document(let fields):
            for field in fields { parts.append(try kept([1] + field.nameBytes.array + [0] + identity(field.value))) }
            try withDocumentError {
                try parts.sort { a, b in
                    try charge(2 + a.count / 16)
                    return a.lexicographicallyPrecedes(b)
                }
            }
        case .array(let elements): for element in elements { parts.append(try kept(identity(element))) }
        default:
            var key: [UInt8] = []
            try OrderedKey.meteredAppend(value, collator: nil, to: &key)
            return key
        }
        return [value.type.rank] + parts.joined() + [0]
    }

    private static func identities(_ values: [Value]) throws(DocumentError) -> Set<[UInt8]> {
        var found: Set<[UInt8]> = []
        for value in values { found.insert(try kept(identity(value))) }
        return found
    }

    /// Counts an identity that stays in memory.
    private static func kept(_ key: [UInt8]) throws(DocumentError) -> [UInt8] {
        try charge(16 + key.count / 4)
        try allocate(64 + key.count)
        return key
    }

    /// A non-empty array of distinct strings.
    private static func names(_ keyword: Field) throws(DocumentError) -> [String] {
        guard let items = keyword.value.asArray, case let names = items.compactMap(\.asString), names.count == items.count else {
            throw keyword.unexpected("an array of strings", code: .typeMismatch)
        }
        guard !names.isEmpty, try identities(items).count == names.count else {
            throw invalid(keyword, "needs at least one name, and each only once")
        }
        return names
    }

    private static func schemas(_ keyword: Field) throws(DocumentError) -> [JSONSchema] {
        guard let elements = keyword.elements else { throw keyword.unexpected("an array of schemas", code: .typeMismatch) }
        return try Array(elements).map(JSONSchema.init(_:))
    }

    private static func typeRule(_ keyword: Field, in schema: Document) throws(DocumentError) -> Rule {
        guard schema["type"] == nil || schema["bsonType"] == nil else { throw invalid(keyword, "conflicts: give type or bsonType") }
        let types = try types(keyword)
        return { types.contains($0.type) }
    }

    private static func types(_ keyword: Field) throws(DocumentError) -> [BSONType] {
        let jsonNames = [
            "object": "object", "array": "array", "number": "number", "boolean": "bool", "string": "string", "null": "null",
        ]
        var types: [BSONType] = []
        for name in keyword.type == .string ? [keyword.value.asString ?? ""] : try names(keyword) {
            guard name != "integer" else { throw invalid(keyword, "does not support \"integer\"; use bsonType int or long") }
            let found = TypeCondition.types(named: keyword.name == "type" ? jsonNames[name] ?? "" : name)
            guard !found.isEmpty else { throw keyword.unexpected("the name of a type") }
            types += found
        }
        return types
    }

    private static func encryptionRule(_ keyword: Field, in schema: Document) throws(DocumentError) -> Rule? {
        let options = try EncryptionKeywords.options(of: keyword)
        guard keyword.name == "encrypt" else {
            if options.isEmpty { throw invalid(keyword, "needs algorithm or keyId") }
            return nil
        }
        if let other = ["type", "bsonType", "encryptMetadata"].first(where: { schema.field($0) != nil }) {
            throw invalid(keyword, "conflicts with \(other) beside it")
        }
        let clearTypes = try options.field("bsonType").map(types)
        return { EncryptionKeywords.isCiphertext($0, of: clearTypes) }
    }

    private static func enumRule(_ keyword: Field) throws(DocumentError) -> Rule {
        guard let values = keyword.value.asArray else { throw keyword.unexpected("an array", code: .typeMismatch) }
        let allowed = try identities(values)
        guard !values.isEmpty, allowed.count == values.count else {
            throw invalid(keyword, "needs at least one value, and each only once")
        }
        return { value throws(DocumentError) in allowed.contains(try identity(value)) }
    }

    private static func combinationRule(_ keyword: Field) throws(DocumentError) -> Rule {
        let parts = try schemas(keyword)
        guard !parts.isEmpty else { throw keyword.unexpected("at least one schema") }
        let wanted = (keyword.name == "allOf" ? parts.count : 1)...(keyword.name == "oneOf" ? 1 : parts.count)
        return { value throws(DocumentError) in
            var count = 0
            for part in parts where try part.accepts(value) { count += 1 }
            return wanted.contains(count)
        }
    }

    private static func limitRule(_ keyword: Field, isExclusive: Bool, sign: Int) throws(DocumentError) -> Rule {
        let limit = keyword.value
        guard limit.isNumber else { throw keyword.unexpected("a number", code: .typeMismatch) }
        return { !$0.isNumber || ($0.isNaN == limit.isNaN && $0.compare(limit) * sign >= (isExclusive ? 1 : 0)) }
    }

    private static func multipleRule(_ keyword: Field) throws(DocumentError) -> Rule {
        guard let divisor = keyword.value.asDecimal else { throw keyword.unexpected("a number", code: .typeMismatch) }
        guard !divisor.isZero, !divisor.isNegative else { throw invalid(keyword, "must be positive") }
        return { value throws(DocumentError) in
            guard let number = value.asDecimal else { return true }
            try charge(64 + 4 * abs(number.exponent - divisor.exponent))
            return isMultiple(number, of: divisor)
        }
    }

    /// Exact, also where the quotient would have more digits than a decimal holds.
    private static func isMultiple(_ number: Decimal128, of divisor: Decimal128) -> Bool {
        guard number.isFinite, divisor.isFinite, !number.isZero else { return number.isZero && !divisor.isNaN }
        var rest = number.coefficient
        for _ in 0..<max(0, divisor.exponent - number.exponent) {
            guard rest % 10 == 0 else { return false }
            rest /= 10
        }
        for _ in 0..<max(0, number.exponent - divisor.exponent) { rest = rest % divisor.coefficient * 10 }
        return rest % divisor.coefficient == 0
    }

    private static func countRule(_ keyword: Field, _ count: @escaping @Sendable (Value) -> Int?) throws(DocumentError) -> Rule {
        guard let limit = keyword.value.asExactInt64, limit >= 0 else {
            throw keyword.unexpected("a whole number that is not negative", code: .failedToParse)
        }
        let isMinimum = keyword.name.hasPrefix("min")
        return { value in count(value).map { isMinimum ? $0 >= limit : $0 <= limit } ?? true }
    }

    private static func itemsRule(_ keyword: Field, in schema: Document) throws(DocumentError) -> Rule? {
        var leading: [JSONSchema] = []
        var others = JSONSchema(rules: [])
        if keyword.name == "additionalItems" {
            let additional = try JSONSchema(orBool: keyword)
            guard let listed = schema.field("items")?.elements else { return nil }
            (leading, others) = (listed.map { _ in others }, additional)
        } else if keyword.type == .array {
            leading = try schemas(keyword)
        } else {
            others = try JSONSchema(keyword)
        }
        return { [leading, others] value throws(DocumentError) in
            for (index, element) in (value.asArray ?? []).enumerated() {
                guard try (index < leading.count ? leading[index] : others).accepts(element) else { return false }
            }
            return true
        }
    }

    private static func requiredRule(_ keyword: Field) throws(DocumentError) -> Rule {
        let required = try SchemaProperties(names(keyword))
        return { value throws(DocumentError) in try required.allSatisfy(in: value) { !$1.isEmpty } }
    }

    /// If a named field is there, `properties` checks the field and `dependencies` the document that has it.
    private static func propertiesRule(_ keyword: Field) throws(DocumentError) -> Rule {
        guard let entries = keyword.subdocument else { throw keyword.unexpected("a document", code: .typeMismatch) }
        let checksParent = keyword.name == "dependencies"
        let schemas = try Array(entries).map { entry throws(DocumentError) in
            try checksParent && entry.type == .array ? JSONSchema(rules: [requiredRule(entry)]) : JSONSchema(entry)
        }
        let properties = try SchemaProperties(entries.map(\.name))
        return { value throws(DocumentError) in
            try properties.allSatisfy(in: value) { position, children throws(DocumentError) in
                for child in children where try schemas[position].accepts(checksParent ? value : child) { return true }
                return children.isEmpty
            }
        }
    }

    /// `patternProperties` checks the fields whose names match, `additionalProperties` those that no other keyword covers.
    private static func otherPropertiesRule(_ keyword: Field, in schema: Document) throws(DocumentError) -> Rule {
        let additional = try keyword.name == "additionalProperties" ? JSONSchema(orBool: keyword) : nil
        guard additional != nil || keyword.type == .document else { throw keyword.unexpected("a document", code: .typeMismatch) }
        let patterns = try Array(schema["patternProperties"]?.asDocument ?? [:]).map { entry throws(DocumentError) in
            let schema = try additional == nil ? JSONSchema(entry) : JSONSchema(rules: [])
            do throws(DocumentError) {
                return (try RegularExpression(pattern: entry.name, options: ""), schema)
            } catch {
                throw DocumentError(.badValue, error.message)
            }
        }
        let named = Set(schema["properties"]?.asDocument?.map(\.nameBytes.array) ?? [])
        return { value throws(DocumentError) in
            for field in value.asDocument ?? Document() {
                try charge(16)
                var isCovered = named.contains(field.nameBytes.array)
                for (pattern, schema) in patterns where try pattern.matches(field.nameBytes) {
                    guard try schema.accepts(field.value) else { return false }
                    isCovered = true
                }
                if !isCovered, try additional?.accepts(field.value) == false { return false }
            }
            return true
        }
    }
}
