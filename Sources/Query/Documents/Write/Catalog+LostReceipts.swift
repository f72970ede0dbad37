// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Without its receipts, a database cannot tell a retry from a new write. So it refuses both until no client retries any more.
extension Catalog {
    /// For how many seconds a client may retry a write.
    private static let retryPeriod: Int64 = 30 * 60

    private var now: Int64 { node.wallTime / 1_000_000 }

    /// Until when a keyspace's name would refuse retryable writes if its receipts were discarded; nil if it would not.
    func refusalEnd(afterDiscarding keyspace: KeyspaceSchema) -> Int64? {
        let end = min(keyspace.dropTime ?? now, now) + Self.retryPeriod
        guard end > now, keyspace.tables[CollectionTables.receiptsName] != nil, node.proxy.replicaCount(of: keyspace.name) != 0,
            node.proxy.isEnabled(.lostReceipts)
        else { return nil }
        return end
    }

    /// The edits that drop a keyspace with its receipts.
    func discarding(_ keyspace: KeyspaceSchema) -> [SchemaEdit] {
        let drop = SchemaEdit.dropKeyspace(name: keyspace.name)
        guard let end = refusalEnd(afterDiscarding: keyspace) else { return [drop] }
        return [drop, .setting(name: Schema.lostReceiptsPrefix + keyspace.name, value: "\(end)")]
    }

    func endingRefusals(in schema: Schema) -> [SchemaEdit] {
        let ended = schema.settings.filter { $0.key.hasPrefix(Schema.lostReceiptsPrefix) && Int64($0.value) ?? 0 <= now }
        return ended.keys.sorted().map { .setting(name: $0, value: nil) }
    }

    func requireReceipts(of database: String, for operation: Operation) throws(DocumentError) {
        guard operation.retry != nil, !node.proxy.members.isEmpty, case let settings = node.schema.settings, !settings.isEmpty,
            let end = settings[Schema.lostReceiptsPrefix + database].flatMap({ Int64($0) }), end > now
        else { return }
        throw DocumentError(
            217,
            "the database \(ExtendedJSON.quoted(database)) was dropped, and its record of applied writes went with nodes that failed"
                + " or left, so a retry could be applied twice; wait \(end - now) s, or connect with retryWrites=false"
        )
    }
}
