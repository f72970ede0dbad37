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
        let changes = parents.isEmpty ? document : Document(fields(of: document, prefix: ""))
        // `$set` would read a name such as pandas' `Amount.1` as a path.
        guard !dotted.isEmpty, document.contains(where: { dotted.contains($0.name) }), changes.map(\.name) == document.map(\.name)
        else { return ["$set": .document(changes)] }
        let merged: Value = ["$mergeObjects": ["$$ROOT", ["$literal": .document(document)]]]
        return [["$replaceWith": merged]]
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
            // A path cannot name the fields of a DBRef, or one with a dot.
            guard parents.contains(path), let inner = field.value.asDocument, inner.first != nil,
                !inner.contains(where: { $0.name.hasPrefix("$") || $0.name.contains(".") })
            else { return [(path, field.value)] }
            return fields(of: inner, prefix: path + ".")
        }
    }
}
