// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model
internal import Node

extension Catalog {
    /// Whether a name has no stored documents.
    func isEmpty(_ namespace: Namespace, _ operation: Operation) async throws(DocumentError) -> Bool {
        try await Self.isEmpty(source(namespace), operation)
    }

    private static func isEmpty(_ source: Source?, _ operation: Operation) async throws(DocumentError) -> Bool {
        var query = try Query(filter: nil, context: operation.context)
        query.limit = 1
        query.needsOrder = false
        return try await QueryStream(query, on: source, operation).count(context: query.context) == 0
    }

    /// Drops a collection, unless it has or gets a document, or its definition has changed. The grants on its name stay.
    ///
    /// It fences the writers as a rename between databases does: each write removes `movingTo`, which cancels the drop.
    func dropIfEmpty(_ table: TableSchema, _ operation: Operation) async throws(DocumentError) {
        let options = CollectionTables.options(of: table)
        let fence = (["v": CollectionTables.version, "options": .document(options), "movingTo": ""] as Document).array
        let unchanged: @Sendable (Schema) -> TableSchema? = { schema in
            guard let current = schema.liveTable(id: table.id), current.definitionMark == table.definitionMark,
                current.indexes == table.indexes, current.keptIndexes.isEmpty, CollectionTables.options(of: current) == options
            else { return nil }
            return current
        }
        let schema = try await change { schema in
            guard let current = unchanged(schema), current.collection != fence else { return [] }
            return [.putTable(current.changing(nextIndexID: current.nextIndexID + 1, collection: fence))]
        }
        guard let fenced = unchanged(schema) else { return }
        try await operation.settleWrites(to: fenced)
        if try Collection(fenced, in: schema).history != nil { try await operation.awaitGroups(in: fenced.keyspace) }
        // The client's own operation may read a snapshot, or only one replica.
        guard try await Self.isEmpty(.collection(Collection(fenced, in: schema)), Operation(operation.runtime)) else { return }
        try await change { schema in
            guard let current = unchanged(schema), current.collection == fence, current.nextIndexID == fenced.nextIndexID
            else { return [] }
            let grantees = schema.roles.all.filter { $0.grants[.table(keyspace: current.keyspace, name: current.name)] != nil }
            return Self.dropping(current, in: schema) + grantees.map { .putRole($0) }
        }
    }
}
