// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// Validates the key pattern of a new index, with the options that belong to its kind.
struct IndexKey {
    private(set) var parts: [KeyPattern.Part] = []
    /// As `listIndexes` shows it.
    private(set) var pattern: Document
    /// Those of its kind, as `listIndexes` shows them.
    private(set) var options: [(String, Value)] = []
    /// "hashed", "text", "2d", "2dsphere" or "wildcard"; nil for an ordinary index.
    let kind: String?

    init(_ key: Document, options given: [String: Value]) throws(DocumentError) {
        guard !key.isEmpty else { throw IndexSpecification.refusal("its key has no fields") }
        pattern = key
        var kinds: Set<String> = []
        for field in key {
            guard parts.count < KeyPattern.fieldsMax else {
                throw DocumentError(13103, "an index has at most \(KeyPattern.fieldsMax) fields")
            }
            let part = try Self.part(field)
            guard !parts.contains(where: { $0.path == part.path }) else {
                throw IndexSpecification.refusal("its key has \(field.name.excerpt) twice")
            }
            parts.append(part)
            if let kind = field.value.asString ?? (part.path.isWildcard ? "wildcard" : nil) { kinds.insert(kind) }
        }
        guard kinds.count < 2 else {
            throw IndexSpecification.refusal("it cannot be both \(kinds.sorted().joined(separator: " and "))")
        }
        kind = kinds.first
        guard kind == "wildcard" || given["wildcardProjection"] == nil else {
            throw DocumentError(.badValue, "wildcardProjection needs the key \"$**\"")
        }
        guard kind == "text" || (given["weights"] == nil && key["_fts"] == nil) else {
            throw IndexSpecification.refusal("the option weights and the field _fts need a text index")
        }
        switch kind {
        case "hashed": try checkHashed(given)
        case "text": try addText(given)
        case "2d": try addPlane(given)
        case "2dsphere": try addGlobe(given)
        case "wildcard": try addWildcard(given)
        default: break
        }
    }

    private static func part(_ field: Field) throws(DocumentError) -> KeyPattern.Part {
        let (path, value, name) = (QueryPath(field.nameBytes), field.value, ExtendedJSON.quoted(field.name))
        let kinds: [Value] = !path.isWildcard ? ["hashed", "text", "2d", "2dsphere"] : path.components.count == 1 ? ["text"] : []
        guard kinds.contains(value) || (value.isNumber && value.isTruthy && !value.isNaN) else {
            let names = kinds.map { ", " + ExtendedJSON.excerpt($0) }.joined()
            throw field.unexpected("one of 1, -1\(names)", code: .cannotCreateIndex)
        }
        let names = path.components.dropLast(path.isWildcard ? 1 : 0)
        guard names.first?.first != UInt8(ascii: "$"), !names.contains(where: { $0.isEmpty || QueryPath.isOperator($0) })
        else { throw IndexSpecification.refusal("the path \(name) has a field name that is empty or begins with $") }
        guard path.components.count <= QueryPath.depthMax else {
            throw IndexSpecification.refusal("the path \(name) has over \(QueryPath.depthMax) components")
        }
        return KeyPattern.Part(path: path, isDescending: value.compare(0) < 0 && !path.isWildcard, isHashed: value == "hashed")
    }

    /// The positions of the fields that name the kind.
    private var specialFields: [Int] { pattern.enumerated().filter { $0.element.type == .string }.map(\.offset) }

    private func checkHashed(_ given: [String: Value]) throws(DocumentError) {
        guard specialFields.count == 1 else { throw DocumentError(31303, "an index can have only one hashed field") }
        guard given["unique"] == nil else {
            throw DocumentError(16764, "a hashed index cannot be unique; use 1 or -1 in its key")
        }
    }

    /// The text fields become one part.
    ///
    /// `listIndexes` shows it as `_fts: "text", _ftsx: 1`, and that form is accepted too.
    private mutating func addText(_ given: [String: Value]) throws(DocumentError) {
        let (fields, texts) = (Array(pattern), specialFields)
        let isNormalized = pattern["_fts"] != nil || pattern["_ftsx"] != nil
        let span = texts[0]..<min(texts[0] + (isNormalized ? 2 : texts.count), fields.count)
        let marker: [(String, Value)] = [("_fts", "text"), ("_ftsx", 1)]
        let named = fields.map { ($0.name, $0.value) }
        guard !isNormalized || Document(named[span]).compare(Document(marker)) == 0 else {
            throw IndexSpecification.refusal("the fields _fts and _ftsx are reserved")
        }
        guard fields.indices.allSatisfy({ span.contains($0) || fields[$0].value.asExactInt64?.magnitude == 1 }) else {
            throw IndexSpecification.refusal("its text fields must be adjacent, and the others 1 or -1")
        }
        let index = try TextIndex(fields: isNormalized ? [] : named[span].map(\.0), options: given)
        parts.replaceSubrange(span, with: [KeyPattern.Part(path: TextIndex.path, isDescending: false, derivation: .text(index))])
        pattern = Document(Array(named[..<span.lowerBound]) + marker + Array(named[span.upperBound...]))
        options = index.options
    }

    private mutating func addPlane(_ given: [String: Value]) throws(DocumentError) {
        guard specialFields.count == 1 else { throw DocumentError(16800, "an index can have only one 2d field") }
        guard specialFields[0] == 0 else { throw DocumentError(16801, "the 2d field must be the first of its index") }
        let (low, high) = (given["min"]?.asDouble ?? -180, given["max"]?.asDouble ?? 180)
        guard low < high, ((high - low) * 0x1p-30).isNormal else {
            throw DocumentError(.invalidOptions, "a 2d index needs a finite min below its max, got \(low) and \(high)")
        }
        // It is only shown: cells always have 30 bits for each coordinate.
        if let bits = given["bits"]?.asClampedInt64 {
            guard (1...32).contains(bits) else { throw DocumentError(.invalidOptions, "bits must be from 1 to 32, got \(bits)") }
            options.append(("bits", .integer(Int(bits))))
        }
        for (name, limit) in [("min", low), ("max", high)] where given[name] != nil { options.append((name, .double(limit))) }
        parts[0].derivation = .geo(.plane(low...high))
    }

    /// Its options are only shown: all versions and levels have the same terms.
    private mutating func addGlobe(_ given: [String: Value]) throws(DocumentError) {
        try S2Library.require(for: "a 2dsphere index")
        guard let version = (given["2dsphereIndexVersion"] ?? 3).asExactInt64 else {
            throw DocumentError(.badValue, "2dsphereIndexVersion must be a whole number")
        }
        guard (1...4).contains(version) else { throw IndexSpecification.refusal("2dsphereIndexVersion must be from 1 to 4") }
        let (coarsest, finest) = (given["coarsestIndexedLevel"]?.asClampedInt64, given["finestIndexedLevel"]?.asClampedInt64)
        let code: ErrorCode? = coarsest ?? 0 < 0 ? 16747 : finest ?? 0 > 30 ? 16748 : coarsest ?? 0 > finest ?? 30 ? 16749 : nil
        if let code {
            throw DocumentError(code, "the levels must be from 0 to 30, and coarsestIndexedLevel at most finestIndexedLevel")
        }
        options = [("2dsphereIndexVersion", .integer(Int(version)))]
        for (name, level) in [("coarsestIndexedLevel", coarsest), ("finestIndexedLevel", finest)] {
            if let level { options.append((name, .integer(Int(level)))) }
        }
        for number in specialFields { parts[number].derivation = .geo(.globe) }
    }

    private mutating func addWildcard(_ given: [String: Value]) throws(DocumentError) {
        let wildcards = parts.indices.filter { parts[$0].path.isWildcard }
        guard wildcards.count == 1 else { throw DocumentError(7_246_201, "an index can have only one wildcard field") }
        guard given["unique"] == nil, given["sparse"] != true, given["expireAfterSeconds"] == nil, given["v"] != 1 else {
            throw IndexSpecification.refusal("a wildcard index cannot have unique, sparse, expireAfterSeconds or v: 1")
        }
        let (projection, others) = (given["wildcardProjection"], parts.map(\.path).filter { !$0.isWildcard })
        let wildcard = try WildcardPattern(path: parts[wildcards[0]].path, projection: projection?.asDocument, others: others)
        parts[wildcards[0]].derivation = .wildcard(wildcard)
        if let projection { options = [("wildcardProjection", projection)] }
    }
}
