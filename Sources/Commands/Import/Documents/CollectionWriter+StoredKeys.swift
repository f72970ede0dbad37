// SPDX-License-Identifier: Apache-2.0

internal import BSON

extension CollectionWriter {
    /// Each field with two readings doubles the keys to look for.
    private static let ambiguousCountMax: Int = 6

    /// Gives the keys of CSV records the types that they are stored with.
    ///
    /// Each file has its own types, so an earlier import may have stored 1000 where this one reads "1000".
    func adoptStoredKeys(_ records: inout [DocumentRecord], fields: [String]) async throws(ImportError) {
        let readings = records.map { Self.keys(of: $0, fields: fields) }
        let others = readings.flatMap { $0.dropFirst() }
        guard try await !stored(among: others, fields: fields).isEmpty else { return }
        let stored = try await stored(among: Array(readings.joined()), fields: fields)
        // "1.1" and "1.10" are two keys, so only the shorter one takes the place of the number.
        var owners: [[UInt8]: [UInt8]] = [:]
        for (index, keys) in readings.enumerated().sorted(by: { ($0.element.first?.size ?? 0) < ($1.element.first?.size ?? 0) }) {
            let identities = keys.map { Self.identity(of: $0, fields: fields) }
            guard let found = identities.firstIndex(where: stored.contains), found > 0,
                owners[identities[found], default: identities[0]] == identities[0]
            else { continue }
            owners[identities[found]] = identities[0]
            records[index].content = records[index].content.map { Self.copying(fields, from: keys[found], to: $0) }
        }
    }

    /// The readings of a record's key, its own first; none if there is only that.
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
    ///
    /// - Parameter readsDoubles: whether a whole double counts as an integer. "1000" finds 1000.0, but "1e3" must not find 1000.
    private static func identity(of document: Document, fields: [String], readsDoubles: Bool = false) -> [UInt8] {
        let values = fields.map { path -> Value in
            let found = value(at: path, in: document) ?? .null
            return found.type == .double && !readsDoubles ? found : found.asExactInt64.map(Value.int64) ?? found
        }
        return Document(values.map { ("", $0) }).array
    }

    /// The identities of those keys that stored documents have.
    private func stored(among keys: [Document], fields: [String]) async throws(ImportError) -> Set<[UInt8]> {
        guard !keys.isEmpty else { return [] }
        let wanted = Set(keys.map { Self.identity(of: $0, fields: fields) })
        let conditions = fields.map { path -> (String, Value) in
            (path, ["$in": .array(keys.map { Self.value(at: path, in: $0) ?? .null })])
        }
        let names = Set(fields.map { String($0.prefix { $0 != "." }) })
        return try await find(Document(conditions), projection: Document(names.map { ($0, Value.bool(true)) })) { document in
            [false, true].map { Self.identity(of: document, fields: fields, readsDoubles: $0) }.first(where: wanted.contains)
        }
    }
}
