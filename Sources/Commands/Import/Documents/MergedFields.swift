// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// What `--mode merge` sets: a column such as `address.city` is one field of an embedded document, whose other fields stay.
struct MergedFields: Sendable {
    /// The paths of the embedded documents of which the input names only fields.
    private var parents: Set<String> = []
    private let dotted: Set<String>

    /// - Parameters:
    ///   - paths: the dotted paths that a CSV header or `--map` names.
    ///   - keys: the fields that find a document. They are set whole, because the order of their fields matters.
    init(paths: [String], keys: [String]) {
        dotted = Set(paths.filter { $0.contains(".") })
        for path in paths { parents.formUnion(path.indices.filter { path[$0] == "." }.map { String(path[..<$0]) }) }
        parents.subtract(paths + keys + ["_id"])
    }

    /// The update that sets a record's fields.
    func update(for document: Document) -> Value {
        // `$set` would read a name such as pandas' `Amount.1` as a path.
        if !dotted.isEmpty, document.contains(where: { dotted.contains($0.name) }) {
            return [["$replaceWith": merging(document, into: "$$ROOT", prefix: "")]]
        }
        return ["$set": .document(parents.isEmpty ? document : Document(fields(of: document, prefix: "")))]
    }

    /// The expression for a stored document with these fields set. As with `$set`, a stored array on the way is an error.
    private func merging(_ document: Document, into stored: Value, prefix: String) -> Value {
        let changes = document.map { field -> Value in
            let path = prefix + field.name
            guard let inner = partial(field.value, at: path) else {
                return ["$literal": .document(Document([(field.name, field.value)]))]
            }
            let old = Value.string("$" + path)
            let isKept: Value = ["$in": [["$type": old], ["object", "array"]]]
            return .document(Document([(field.name, merging(inner, into: ["$cond": [isKept, old, .null]], prefix: path + "."))]))
        }
        return ["$mergeObjects": .array([stored] + changes)]
    }

    /// The embedded document at a path, if its fields are set one by one. A path cannot name those of a DBRef, or one with a dot.
    private func partial(_ value: Value, at path: String) -> Document? {
        guard parents.contains(path), !path.hasPrefix("$"), let inner = value.asDocument, inner.first != nil else { return nil }
        return inner.contains { $0.name.hasPrefix("$") || $0.name.contains(".") } ? nil : inner
    }

    /// Updates that put an empty document in the place of each stored null or scalar that an update descends into.
    func preparations(for update: Document) -> [Document] {
        let isScalar: Value = ["$exists": true, "$not": ["$type": ["object", "array"]]]
        guard let filter = update["q"], let changed = update["u"]?.asDocument?["$set"]?.asDocument?.map(\.name) else { return [] }
        return parents.sorted().filter { parent in changed.contains { $0.hasPrefix(parent + ".") } }.map { parent in
            let conditions = Value.array([filter, .document(Document([(parent, isScalar)]))])
            return ["q": ["$and": conditions], "u": ["$set": .document(Document([(parent, Value.document(Document()))]))]]
        }
    }

    private func fields(of document: Document, prefix: String) -> [(String, Value)] {
        document.flatMap { field -> [(String, Value)] in
            let path = prefix + field.name
            guard let inner = partial(field.value, at: path) else { return [(path, field.value)] }
            return fields(of: inner, prefix: path + ".")
        }
    }
}
