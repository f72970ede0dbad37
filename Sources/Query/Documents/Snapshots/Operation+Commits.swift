// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Synchronization

/// Keeps a plain read from missing a write of a commit, once anybody has seen another of its writes.
extension Operation {
    /// Call it before a plain read.
    ///
    /// - Parameter id: the partition key of the only document that it can find.
    @inline(__always)
    func awaitCommits(to collection: Collection, id: @autoclosure () -> [UInt8]? = nil) async throws(DocumentError) {
        guard collection.history != nil else { return }
        guard mayMeetCommits(to: collection) else {
            return await proxy.awaitLocalCommits(in: collection.table.keyspace, to: collection.table)
        }
        // What was seen before a command began is all that counts, so its lookups and statements share one wait for the table.
        let (first, table): (Operation, TableSchema) = (outer ?? self, collection.table)
        let isWhole: Bool? = first.awaitedTables.withLock { $0[table.storageID] }
        guard isWhole != true else { return }
        let partition: [UInt8]? = isWhole == nil ? id().flatMap(Self.partition) : nil
        try await DocumentError.translating { () throws(ProxyError) in try await proxy.awaitWrites(to: table, partition: partition)
        }
        first.awaitedTables.withLock { $0[table.storageID] = partition == nil }
    }

    /// Reads one row after `awaitCommits`. In a cluster, the replicas wait as they read, which saves a round.
    @inline(__always)
    func readAfterCommits(_ key: [UInt8], of collection: Collection) async throws(DocumentError) -> [UInt8]? {
        let mayMeet: Bool = collection.history != nil && mayMeetCommits(to: collection)
        if collection.history != nil, !mayMeet {
            await proxy.awaitLocalCommits(in: collection.table.keyspace, to: collection.table)
        }
        return try await reading { (proxy) throws(ProxyError) in
            if mayMeet {
                var waiting: StorageProxy = proxy
                waiting.awaitsOpenWrites = true
                do throws(ProxyError) {
                    if !readLevel.isSerial {
                        return try await waiting.read([key], of: collection.table, at: readLevel, durable: isDurable)[0]
                    }
                } catch {
                    // A large commit may outlast a read's timeout.
                    guard error.kind == .timeout else { throw error }
                }
                try await proxy.awaitWrites(to: collection.table, partition: key.withView { Key.partition(of: $0).array })
            }
            return try await proxy.read([key], of: collection.table, at: readLevel, durable: isDurable)[0]
        }
    }

    /// Whether it asks a majority of a cluster, in a database that transactions have written.
    private func mayMeetCommits(to collection: Collection) -> Bool {
        readLevel != .one && proxy.showsPartsOfCommits && Catalog.hasCommits(collection.table.keyspace, in: node.schema)
    }

    private static func partition(of id: [UInt8]) -> [UInt8]? {
        id.count <= DocumentRow.idSizeMax ? DocumentRow.key(id).withView { Key.partition(of: $0).array } : nil
    }
}

extension Catalog {
    /// The key in the `extensions` of `$locks`. It spares the reads of a database whose history serves only streams and backups.
    private static let commitsMark: String = "commits"

    fileprivate static func hasCommits(_ database: String, in schema: Schema) -> Bool {
        schema.table(database, TrackedKeyspace.locksName)?.options.extensions[commitsMark] != nil
    }

    /// Call it before a transaction's commit writes a database. From then on, all nodes' reads there wait for commits.
    func markCommits(in database: String) async throws(DocumentError) {
        guard node.proxy.showsPartsOfCommits, !Self.hasCommits(database, in: node.schema), node.proxy.isEnabled(.lockWaits) else {
            return
        }
        try await commit { schema in
            guard let locks = TrackedKeyspace(database, in: schema)?.locks, !Self.hasCommits(database, in: schema) else {
                return []
            }
            var options: TableOptions = locks.options
            options.extensions[Self.commitsMark] = ""
            return [.putTable(locks.changing(options: options))]
        }
    }
}
