// SPDX-License-Identifier: Apache-2.0

internal import BSON

extension CollectionWriter {
    /// Each field with two readings doubles the keys to look for.
    private static let ambiguousCountMax: Int = 6
    /// A comparison with one of these matches its type only, and an index answers it without a scan.
    private static let leastValues: KeyValuePairs<FieldType, Value> = [
        .string: .string(""), .number: .double(-.infinity), .bool: .bool(false),
        .objectID: .objectID(ObjectID(seconds: 0, rest: 0)), .date: .date(.min),
    ]

    /// Gives the keys of CSV records the types that they are stored with.
    ///
    /// Each file has its own types, so an earlier import may have stored 1000 where this one reads "1000".
    /// A record is rejected if it matches only a number that does not keep its spelling, which may be another key.
    func adoptStoredKeys(_ records: inout [DocumentRecord], fields: [String]) async throws(ImportError) {
        guard try await mayHoldOtherKeys(of: records, fields: fields) else { return }
        let readings = records.map { Self.keys(of: $0, fields: fields) }
        let stored = try await stored(among: Array(readings.joined()), fields: fields)
        for (index, keys) in readings.enumerated() {
            let parts = records[index].otherKeys.prefix(Self.ambiguousCountMax)
            // A stored string has the exact text, which a double may have lost.
            let doubles = keys.first.flatMap { stored[Self.identity(of: $0, fields: fields)] } ?? []
            let inexact = parts.indices.filter { parts[$0].own.type == .double || doubles.contains(parts[$0].path) }
            let preferred = inexact.reduce(0) { $0 | 1 << $1 }
            let order = keys.indices.map { $0 ^ preferred }
            guard let found = order.first(where: { stored[Self.identity(of: keys[$0], fields: fields)] != nil }), found > 0 else {
                continue
            }
            if let place = parts.indices.first(where: { found & (1 << $0) != 0 && parts[$0].isRespelled }) {
                let texts = [parts[place].own, parts[place].value].map { ExtendedJSON.excerpt($0) }
                records[index].reject(
                    "the key \(texts[0]) may or may not be the stored number \(texts[1]); "
                        + "--type FIELD=string keeps them apart, and --type FIELD=number makes them one"
                )
                continue
            }
            records[index].content = records[index].content.map { Self.copying(fields, from: keys[found], to: $0) }
        }
    }

    /// Whether any record's key may be stored in another reading than its own.
    private func mayHoldOtherKeys(of records: [DocumentRecord], fields: [String]) async throws(ImportError) -> Bool {
        let others = records.flatMap(\.otherKeys)
        guard !others.isEmpty else { return false }
        guard fields.count == 1, others.allSatisfy({ $0.path == fields[0] }) else {
            return try await !stored(among: records.flatMap { Self.keys(of: $0, fields: fields).dropFirst() }, fields: fields)
                .isEmpty
        }
        return try await contains(Document([(fields[0], ["$in": .array(others.map(\.value))] as Value)]), milliseconds: 0)
    }

    /// Whether a field may be stored with a type that another CSV file could have given it; true if a search takes too long.
    func mayHoldOtherType(than type: FieldType, at path: String, milliseconds: Int) async -> Bool {
        for (other, _) in Self.leastValues where other != type {
            if await holds(other, at: path, milliseconds: milliseconds) != false { return true }
        }
        return false
    }

    /// Whether a field is stored with a type that CSV can be inferred to have; nil if the search fails or takes too long.
    func holds(_ type: FieldType, at path: String, milliseconds: Int = 60_000) async -> Bool? {
        guard let least = Self.leastValues.first(where: { $0.key == type })?.value else { return nil }
        return try? await contains(Document([(path, ["$gte": least] as Value)]), milliseconds: milliseconds)
    }

    /// The readings of a record's key; none if it has only one. Bit `i` of a reading's index selects `otherKeys[i]`.
    private static func keys(of record: DocumentRecord, fields: [String]) -> [Document] {
        guard !record.otherKeys.isEmpty, case .success(let document) = record.content else { return [] }
        return record.otherKeys.prefix(ambiguousCountMax).reduce([copying(fields, from: document, to: Document())]) { keys, other in
            keys + keys.map { $0.setting(other.path.split(separator: ".")[...], to: other.value) }
        }
    }

    private static func copying(_ fields: [String], from source: Document, to target: Document) -> Document {
        fields.reduce(target) { result, path in
            value(at: path, in: source).map { result.setting(path.split(separator: ".")[...], to: $0) } ?? result
        }
    }

    /// Bytes that are equal for equal keys.
    private static func identity(of document: Document, fields: [String]) -> [UInt8] {
        let values = fields.map { path -> Value in
            let found = value(at: path, in: document) ?? .null
            return found.asExactInt64.map(Value.int64) ?? found
        }
        return Document(values.map { ("", $0) }).array
    }

    /// The identities of those keys that stored documents have, each with its fields that are stored as doubles.
    private func stored(among keys: [Document], fields: [String]) async throws(ImportError) -> [[UInt8]: [String]] {
        guard !keys.isEmpty else { return [:] }
        let wanted = Set(keys.map { Self.identity(of: $0, fields: fields) })
        let conditions = fields.map { path -> (String, Value) in
            (path, ["$in": .array(keys.map { Self.value(at: path, in: $0) ?? .null })])
        }
        let names = Set(fields.map { String($0.prefix { $0 != "." }) })
        var found: [[UInt8]: [String]] = [:]
        _ = try await find(Document(conditions), projection: Document(names.map { ($0, Value.bool(true)) })) { document in
            let identity = Self.identity(of: document, fields: fields)
            if wanted.contains(identity) { found[identity] = fields.filter { Self.value(at: $0, in: document)?.type == .double } }
            return nil
        }
        return found
    }
}
