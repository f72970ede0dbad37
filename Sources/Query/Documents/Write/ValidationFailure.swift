// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Environment

/// Names the rules of a validator that a document breaks, in the form of MongoDB's `errInfo.details`.
///
/// Each rule is tested as a filter of its own, so an explanation cannot disagree with the matcher.
struct ValidationFailure {
    private typealias Fields = [(String, Value)]

    /// Larger values are not quoted, and larger or deeper explanations are cut short.
    private static let valueSizeMax: Int = 4 << 10
    private static let sizeMax: Int = 256 << 10
    private static let depthMax: Int = 12

    private static let reasons: [String: String] = [
        "$in": "no matching value found in array", "$nin": "matching value found in array", "$ne": "comparison succeeded",
        "$regex": "regular expression did not match", "$type": "type did not match", "$not": "child expression matched",
        "$size": "array length was not equal to given size", "$all": "array did not contain all specified values",
        "$elemMatch": "array did not satisfy the child predicate", "$mod": "$mod did not evaluate to expected remainder",
        "pattern": "regular expression did not match", "enum": "value was not found in enum",
        "minLength": "specified string length was not satisfied", "maxLength": "specified string length was not satisfied",
        "minItems": "array did not match specified length", "maxItems": "array did not match specified length",
        "minProperties": "specified number of properties was not satisfied", "uniqueItems": "found a duplicate item",
        "maxProperties": "specified number of properties was not satisfied", "type": "type did not match",
        "multipleOf": "considered value is not a multiple of the specified value", "bsonType": "type did not match",
        "minimum": "comparison failed", "maximum": "comparison failed",
    ]

    /// The keywords of `$jsonSchema` in the order of MongoDB's explanations, each with those that its meaning depends on.
    private static let keywords: [(name: String, companions: [String])] = [
        ("pattern", []), ("maxLength", []), ("minLength", []), ("multipleOf", []), ("maximum", ["exclusiveMaximum"]),
        ("minimum", ["exclusiveMinimum"]), ("minItems", []), ("maxItems", []), ("uniqueItems", []), ("items", []),
        ("additionalItems", ["items"]), ("properties", []), ("patternProperties", []),
        ("additionalProperties", ["properties", "patternProperties"]), ("required", []), ("minProperties", []),
        ("maxProperties", []), ("dependencies", []), ("allOf", []), ("anyOf", []), ("oneOf", []), ("not", []), ("enum", []),
        ("type", []), ("bsonType", []), ("encrypt", []),
    ]

    let context: QueryContext

    func details(of validator: Document, on document: Document) -> Document {
        let details: Document = explain(validator, document, depth: 0)
        return details.size <= Self.sizeMax ? details : ["operatorName": details["operatorName"] ?? .null, "truncated": true]
    }

    // MARK: Query operators

    private func matches(_ filter: Document, _ document: Document) -> Bool {
        (try? Filter(filter, context: context).matches(document)) ?? false
    }

    /// The filter's conditions, each as a filter with one operator.
    private static func clauses(of filter: Document) -> [Document] {
        filter.flatMap { field -> [Document] in
            guard !field.name.hasPrefix("$"), let operators = field.value.asDocument, operators.first?.name.hasPrefix("$") == true,
                operators["$ref"] == nil
            else { return [[field.name: field.value]] }
            return operators.filter { $0.name != "$options" }.compactMap { one in
                guard Work.charge(operators.size) else { return nil }
                let parts: [Field] = operators.filter { $0.name == one.name || (one.name == "$regex" && $0.name == "$options") }
                return [field.name: .document(Document(parts.map { ($0.name, $0.value) }))]
            }
        }
    }

    private func explain(_ filter: Document, _ document: Document, depth: Int) -> Document {
        let clauses: [Document] = Self.clauses(of: filter)
        guard clauses.count == 1, let field = filter.first else { return explain("$and", clauses, document, depth: depth) }
        switch field.name {
        case "$and", "$or", "$nor":
            return explain(field.name, field.value.asArray?.compactMap(\.asDocument) ?? [], document, depth: depth)
        case "$jsonSchema":
            let schema: Document = field.value.asDocument ?? Document()
            let broken: Value = brokenRules(of: schema, on: .document(document), depth: depth)
            return Document([("operatorName", "$jsonSchema")] + Self.labels(of: schema) + [("schemaRulesNotSatisfied", broken)])
        case let name where name.hasPrefix("$"):
            return ["operatorName": .string(name), "specifiedAs": .document(filter), "reason": "expression did not match"]
        default: return explain(field: field, document)
        }
    }

    private func explain(_ name: String, _ clauses: [Document], _ document: Document, depth: Int) -> Document {
        let isNegated: Bool = name == "$nor"
        let entries: [Value] = clauses.enumerated().filter { matches($1, document) == isNegated }.map { index, clause in
            let isLeaf: Bool = isNegated || depth >= Self.depthMax
            let details: Document = isLeaf ? ["specifiedAs": .document(clause)] : explain(clause, document, depth: depth + 1)
            return ["index": .integer(index), "details": .document(details)]
        }
        return ["operatorName": .string(name), isNegated ? "clausesSatisfied" : "clausesNotSatisfied": .array(entries)]
    }

    private func explain(field: Field, _ document: Document) -> Document {
        let given: String? = field.value.asDocument?.map(\.name).first { $0.hasPrefix("$") && $0 != "$options" && $0 != "$ref" }
        let name: String = given ?? (field.type == .regex ? "$regex" : "$eq")
        var values: [Value] = field.name.split(separator: ".").reduce([.document(document)]) { parents, part in
            parents.flatMap { $0.asArray ?? [$0] }.compactMap { $0.asDocument?[String(part)] }
        }
        var fields: Fields = [("operatorName", .string(name)), ("specifiedAs", [field.name: field.value])]
        if name == "$exists" { return Document(fields + [("reason", values.isEmpty ? "path does not exist" : "path does exist")]) }
        guard !values.isEmpty else { return Document(fields + [("reason", "field was missing")]) }
        if !["$size", "$all", "$elemMatch"].contains(name) { values = values.flatMap { $0.asArray ?? [$0] } }
        fields.append(("reason", .string(Self.reasons[name] ?? "comparison failed")))
        fields += values.count == 1 ? Self.quoting(values[0]) : Self.quoting(.array(values), as: "consideredValues")
        if name == "$type", values.count == 1 { fields.append(("consideredType", .string(values[0].type.name))) }
        return Document(fields)
    }

    private static func quoting(_ value: Value, as name: String = "consideredValue") -> Fields {
        ([name: value] as Document).size <= valueSizeMax ? [(name, value)] : []
    }

    // MARK: JSON Schema

    /// A test of values against a schema.
    private func test(_ schema: Value) -> (Value) -> Bool {
        let filter: Filter? = try? Filter(["$jsonSchema": ["properties": ["value": schema]]], context: context)
        return { (try? filter?.matches(["value": $0])) ?? false }
    }

    private static func labels(of schema: Document) -> Fields {
        ["title", "description"].compactMap { name in schema[name].map { (name, $0) } }
    }

    private func brokenRules(of schema: Document, on value: Value, depth: Int) -> Value {
        guard depth < Self.depthMax else { return [] }
        let broken: [Value] = Self.keywords.compactMap { name, companions in
            guard let operand = schema[name], name != "additionalItems" || schema["items"]?.type == .array else { return nil }
            let others: Fields = companions.compactMap { other in schema[other].map { (other, Self.emptied($0)) } }
            let rule: Value = .document(Document([(name, operand)] + others))
            guard !test(rule)(value) else { return nil }
            let shown: Value = name.hasPrefix("additional") ? [name: operand] : rule
            let fields: Fields =
                explain(nested: name, operand, value, depth: depth + 1) ?? [("specifiedAs", shown)] + explain(name, rule, value)
            return .document(Document([("operatorName", .string(name))] + fields))
        }
        return .array(broken)
    }

    /// A companion keyword with its subschemas made to accept everything.
    private static func emptied(_ operand: Value) -> Value {
        switch operand {
        case .array(let schemas): .array(schemas.map { _ in [:] })
        case .document(let schemas): .document(Document(schemas.map { ($0.name, [:]) }))
        default: operand
        }
    }

    /// Nil for a keyword without subschemas.
    private func explain(nested name: String, _ operand: Value, _ value: Value, depth: Int) -> Fields? {
        func details(_ schema: Value, _ value: Value) -> (String, Value) {
            ("details", brokenRules(of: schema.asDocument ?? Document(), on: value, depth: depth))
        }
        switch name {
        case "properties":
            let entries: [Value] = (operand.asDocument ?? Document()).compactMap { property in
                guard let fields = value.asDocument, Work.charge(fields.size / 16), let child = fields[property.name],
                    !test(property.value)(child)
                else { return nil }
                let labels: Fields = Self.labels(of: property.value.asDocument ?? Document())
                return .document(Document([("propertyName", .string(property.name))] + labels + [details(property.value, child)]))
            }
            return [("propertiesNotSatisfied", .array(entries))]
        case "items":
            let (items, accepts) = (value.asArray ?? [], test(operand))
            let listed: [Value]? = operand.asArray
            let first: Int? = items.indices.prefix(listed?.count ?? .max).first { index in
                !(listed.map { test($0[index]) } ?? accepts)(items[index])
            }
            guard let index = first else { return nil }
            let reason: Value = "At least one item did not match the sub-schema"
            return [("reason", reason), ("itemIndex", .integer(index)), details(listed?[index] ?? operand, items[index])]
        case "allOf", "anyOf", "oneOf":
            let schemas: [Value] = operand.asArray ?? []
            let matching: [Int] = schemas.indices.filter { test(schemas[$0])(value) }
            guard name != "oneOf" || matching.isEmpty else {
                return [
                    ("reason", "more than one subschema matched"), ("matchingSchemaIndexes", .array(matching.map(Value.integer))),
                ]
            }
            let entries: [Value] = Set(schemas.indices).subtracting(matching).sorted().map {
                .document(Document([("index", .integer($0)), details(schemas[$0], value)]))
            }
            return [("schemasNotSatisfied", .array(entries))]
        case "encrypt":
            // The value is not quoted, since it was meant to be secret.
            return [("reason", test(["encrypt": [:]])(value) ? "encrypted value has wrong type" : "value was not encrypted")]
        case "not": return [("reason", "child expression matched")]
        default: return nil
        }
    }

    private func explain(_ name: String, _ rule: Value, _ value: Value) -> Fields {
        let (fields, accepts) = (value.asDocument ?? Document(), test(rule))
        switch name {
        case "required":
            let present: Set<[UInt8]> = Set(fields.map(\.nameBytes.array))
            let missing: [Value] =
                rule.asDocument?[name]?.asArray?.filter { !present.contains(Array(($0.asString ?? "").utf8)) } ?? []
            return [("missingProperties", .array(missing))]
        case "additionalProperties", "patternProperties":
            return [(name, .array(fields.filter { !accepts([$0.name: $0.value]) }.prefix(100).map { .string($0.name) }))]
        default: break
        }
        var result: Fields = Self.reasons[name].map { [("reason", .string($0))] } ?? []
        guard !name.hasSuffix("Properties") else { return result + [("numberOfProperties", .integer(fields.count { _ in true }))] }
        result += Self.quoting(value)
        if name == "type" || name == "bsonType" { result.append(("consideredType", .string(value.type.name))) }
        if name == "minItems" || name == "maxItems" { result.append(("numberOfItems", .integer(value.asArray?.count ?? 0))) }
        return result
    }
}
