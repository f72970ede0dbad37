// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import BSON
internal import Model
internal import Node
internal import Storage

extension Catalog {
    /// An empty collection that takes the receipts of statements on one that does not exist.
    ///
    /// It is the database's table of receipts, which is created with its keyspace if need be. Never store a document in it.
    /// A keyspace that is created here is marked, so that `CREATE KEYSPACE` can still choose its replication.
    /// Nil if the client could not create the collection either.
    func placeholder(for namespace: Namespace, _ operation: Operation) async throws(DocumentError) -> Collection? {
        let edits: @Sendable (Schema) -> [SchemaEdit] = { [self] schema in
            ((try? creating(namespace, in: schema).edits) ?? []).dropLast().map { edit in
                guard case .putTable(let receipts) = edit, schema.keyspaces[namespace.database] == nil else { return edit }
                var options = receipts.options
                options.comment = TableSchema.placeholderComment
                return .putTable(receipts.changing(options: options))
            }
        }
        var schema: Schema = operation.node.schema
        if schema.table(namespace.database, CollectionTables.receiptsName) == nil, !edits(schema).isEmpty,
            operation.permissions?.privileges.allows(.create, on: namespace.collection, in: namespace.database) != false
        {
            schema = try await change { (schema) throws(DocumentError) in edits(schema) }
        }
        guard let receipts = schema.table(namespace.database, CollectionTables.receiptsName) else { return nil }
        return try Collection(receipts, in: schema)
    }
}

extension Collection {
    /// Whether it stands in for a collection that does not exist.
    var isPlaceholder: Bool { table.id == receipts.id }
}
