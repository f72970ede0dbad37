// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

extension Catalog {
    /// The edits of `dropDatabase`. `CatalogEvents` keeps the history and the receipts of a tracked database.
    func dropping(database keyspace: KeyspaceSchema, in schema: Schema) -> [SchemaEdit] {
        TrackedKeyspace(keyspace.name, in: schema) == nil
            ? dropping(keyspace: keyspace, in: schema)
            : [.dropKeyspace(name: keyspace.name)]
    }

    /// The edits that drop everything in a keyspace but its receipts, which late attempts of writes must still find.
    func dropping(keyspace: KeyspaceSchema, in schema: Schema) -> [SchemaEdit] {
        let name = keyspace.name
        guard let receipts = keyspace.tables[CollectionTables.receiptsName], isReusable(keyspace) || expectsRetries(keyspace) else {
            return discarding(keyspace)
        }
        var edits = CatalogEvents.revokingGrants(on: name, in: schema)
        guard keyspace.dropTime == nil || schema.usableKeyspace(name) != nil else { return edits }
        // Views go before their tables.
        let tables = keyspace.tables.values.sorted { ($0.view == nil ? 1 : 0, $0.name) < ($1.view == nil ? 1 : 0, $1.name) }
        for table in tables where table !== receipts { edits.append(.dropTable(keyspace: name, name: table.name)) }
        for type in keyspace.types.keys.sorted() { edits.append(.dropType(keyspace: name, name: type)) }
        if !keyspace.labels.isEmpty { edits.append(.putLabels(keyspace: name, SchemaLabels())) }
        // With the usual replication, the receipts outlast the loss of a node.
        let usual = keyspace.replication.colocation == nil ? newReplication : newReplication(of: name, in: schema)
        if keyspace.replication != usual, canMoveReceipts {
            edits.append(.putKeyspace(name: name, replication: usual, durableWrites: true))
        }
        let now = node.environment.clock.secondsSinceEpoch()
        return edits + [.putTable(Self.marking(receipts, dropTime: now))]
    }

    /// Either way the keyspace is a placeholder, which `CREATE KEYSPACE` may define while it is empty.
    ///
    /// - Parameter dropTime: nil when the database is created again.
    static func marking(_ receipts: TableSchema, dropTime: Int64?) -> TableSchema {
        var options: TableOptions = receipts.options
        options.extensions[TableSchema.dropMark] = dropTime?.description
        options.extensions[Schema.closedMark] = dropTime == nil ? nil : "true"
        options.comment = TableSchema.placeholderComment
        return receipts.changing(options: options)
    }

    /// The replication of a new database, with the colocation that the setting asks for.
    func newReplication(of database: String, in schema: Schema) -> [String: String] {
        let dropped = schema.keyspaces[database]?.replication
        // Creating a database must not fail because the receipts of a dropped one cannot move now.
        if let dropped, !node.proxy.otherOwners.isEmpty, !canMoveReceipts {
            let isMoving = node.proxy.members.contains(where: \.state.isUnderWay)
            return isMoving && factors(of: dropped) == replication(without: nil)
                ? dropped : newReplication.with(colocation: dropped.colocation)
        }
        let isColocated = node.colocatesNewKeyspaces.value && !Namespace.internalDatabases.contains(database)
        return newReplication.with(colocation: isColocated ? dropped?.colocation ?? .requested : nil)
    }

    private func factors(of options: [String: String]) -> [String: String] {
        node.proxy.automaticReplication.fitted(options).withoutMarks
    }

    /// Whether a dropped database has other replicas than those that stay after this node. An automatic one sees to that itself.
    private func needsHandover(_ keyspace: KeyspaceSchema) -> Bool {
        !keyspace.replication.isAutomatic && keyspace.replication.withoutMarks != replication(without: node.hostID)
    }

    private var canMoveReceipts: Bool {
        let proxy = node.proxy
        return !proxy.otherOwners.isEmpty && proxy.otherOwners.allSatisfy(proxy.isAlive)
            && proxy.members.allSatisfy { !$0.state.isUnderWay }
    }

    /// Such receipts stay unless they are lost. While their replicas are only down, a retry fails for lack of a quorum.
    private func expectsRetries(_ keyspace: KeyspaceSchema) -> Bool { node.retryEnd(of: keyspace) != nil }

    /// Whether a receipt, or all replicas of a data center, may go with the nodes that are down.
    private func dependsOnDownNodes(_ keyspace: KeyspaceSchema) -> Bool {
        let owners = node.proxy.members.filter(\.state.ownsTokens)
        let down = owners.filter { !node.proxy.isAlive($0.id) }.map(\.location.dataCenter)
        let up = owners.filter { node.proxy.isAlive($0.id) }.map(\.location.dataCenter)
        return down.count > (node.proxy.replicaCount(of: keyspace.name) ?? .max) / 2
            || down.contains { keyspace.replication[$0] != nil && !up.contains($0) }
    }

    /// Whether a new database could take the keyspace over. While a node is down, it must work with the replicas that the receipts have.
    private func isReusable(_ keyspace: KeyspaceSchema) -> Bool {
        guard let replicaCount = node.proxy.replicaCount(of: keyspace.name) else { return true }
        let owners = node.proxy.otherOwners
        let downCount = owners.count { !node.proxy.isAlive($0) }
        if downCount == 0 { return replicaCount > 0 }
        let usual = replication(without: nil)
        let usualCount = usual.values.compactMap { Int($0) }.reduce(0, +)
        if factors(of: keyspace.replication) == usual, replicaCount == usualCount { return true }
        return min(replicaCount, owners.count + 1) - downCount > replicaCount / 2
    }

    /// Gives the receipts of dropped databases a replication that does not need this node.
    func handOverReceipts() async throws(DocumentError) {
        guard canMoveReceipts, node.schema.keyspaces.values.contains(where: { $0.dropTime != nil }) else { return }
        let wanted = replication(without: node.hostID)
        try await commit { schema in
            schema.keyspaces.values.filter { $0.dropTime != nil && self.needsHandover($0) }.map(\.name).sorted()
                .map { SchemaEdit.putKeyspace(name: $0, replication: wanted, durableWrites: true) }
        }
    }

    /// Removes the keyspaces of dropped databases that are of no more use, or that would keep this node from leaving.
    func removeDroppedDatabases(isLeaving: Bool, losesDownNodes: Bool) async throws(DocumentError) {
        let expiry: Int64 = node.environment.expiryClock.finalSeconds - Int64(Attempt.lifetime)
        let isLosing = losesDownNodes || node.proxy.members.contains { $0.isLost || $0.state == .joining && $0.replaces != nil }
        let names: @Sendable (Schema) -> [String] = { [self] schema in
            let due = schema.keyspaces.values.filter { keyspace in
                guard let time = keyspace.dropTime else { return false }
                if time < expiry || isLosing && dependsOnDownNodes(keyspace) { return true }
                let isObstacle = isLeaving && needsHandover(keyspace)
                return !expectsRetries(keyspace) && (isObstacle || !isReusable(keyspace))
            }
            return due.map(\.name).sorted()
        }
        guard !names(node.schema).isEmpty || !removingExpiredMarks(in: node.schema).isEmpty else { return }
        try await commit { schema in
            let due: [String] = names(schema)
            // Grants that were made since the drop stay.
            let holders: [RoleSchema] = schema.roles.all.filter {
                $0.grants.keys.contains { $0.keyspace.map(due.contains) == true }
            }
            let drops = due.compactMap { schema.keyspaces[$0] }.flatMap(self.discarding)
            return self.removingExpiredMarks(in: schema) + drops + holders.map { SchemaEdit.putRole($0) }
        }
    }
}
