// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Protects the writes of nodes that miss a change which removes a table's rows.
///
/// An absent node may be running behind a partition, and acknowledge writes to the old table. The new table therefore names it, and
/// it hands those writes on when it returns (`LateWrites`). Where that cannot work, the change needs a quorum of every range.
extension ClusterMember {
    /// The longest wait for the timestamps of removed rows, in microseconds. Drivers give a request about twice as long.
    private static let timestampWaitMax: Int64 = 5_000_000

    private var peers: [NodeID] { group.metadata.members.filter { $0.id != id && !$0.isLost && $0.state != .registered }.map(\.id) }

    /// The latest wall clock among the live nodes, so that none of them has stamped an earlier write with a later time.
    private var latestTime: Int64 {
        let offsets = clockOffsets
        let lead = (offsets.values.max() ?? 0) - (offsets[id] ?? 0)
        return max(node.writeClock.now(), node.environment.clock.microsecondsSinceEpoch() + lead)
    }

    /// Finds the nodes that will miss a change. `done` is called on the control executor.
    func findAbsentNodes(before edits: [SchemaEdit], of schema: Schema, done: @escaping @Sendable ([NodeID]) -> Void) {
        let peers = peers
        guard !peers.isEmpty, !schema.tablesRemoved(by: edits).isEmpty else {
            // A new table may follow a dropped one, which a node can still have only if it lacks an epoch.
            return done(peers.filter { adoption.ofOthers[$0] ?? 0 < adoption.epoch })
        }
        coordinator.findResponsive(among: peers) { [self] responsive in
            control.execute { done(peers.filter { !responsive.contains($0) }) }
        }
    }

    /// Waits until the timestamps of this node's removed rows are in the past. An absent node would take later ones for late writes.
    ///
    /// `done` is called on the control executor, with a refusal if that would take too long.
    func awaitTimestamps(
        ofRowsRemovedBy edits: [SchemaEdit],
        of schema: Schema,
        without absent: [NodeID],
        done: @escaping @Sendable (String?) -> Void
    ) {
        guard !absent.isEmpty, node.proxy.isEnabled(.tableLineage) else { return done(nil) }
        let removed = schema.tablesRemoved(by: edits).filter(\.table.takesLateWrites)
        guard !removed.isEmpty else { return done(nil) }
        let now = latestTime
        let found = Collected<(wait: Int64, refusal: String?)>((0, nil))
        node.onEachShard { shard, finish in
            for (table, isReplaced) in removed {
                // No absence lasts until a timestamp that comes from no clock.
                guard let latest = shard.store.table(storageID: table.storageID)?.maxTimestamp, latest > now, latest / 2 < now
                else { continue }
                if latest - now <= Self.timestampWaitMax {
                    found.change { $0.wait = max($0.wait, latest - now) }
                } else if isReplaced {
                    let reason =
                        "cannot remove the data of \(table.qualifiedName) while a node does not answer, because rows that are stamped"
                        + " up to \((latest - now) / 1_000_000) s ahead could return; nothing was changed: start all nodes, or use removenode"
                    found.change { $0.refusal = reason }
                }
            }
            finish(nil)
        } done: { [self] _ in
            let (wait, refusal) = found.value
            guard wait > 0, refusal == nil else { return control.execute { done(refusal) } }
            control.schedule(after: UInt64(wait) * 1000) { done(nil) }
        }
    }

    /// Why a change cannot be made without some nodes; nil if it can.
    func refusal(of edits: [SchemaEdit], of schema: Schema, without absent: [NodeID]) -> String? {
        guard !absent.isEmpty else { return nil }
        let hasLineage = node.proxy.isEnabled(.tableLineage)
        let losesWrites = { (table: TableSchema) in !hasLineage || !table.takesLateWrites }
        for (table, isReplaced) in schema.tablesRemoved(by: edits) where losesWrites(table) {
            // An insert creates its collection, so a dropped one has a successor too.
            guard isReplaced || table.collection != nil else { continue }
            if let reason = refusal(to: "remove the data of", table, without: absent) { return reason }
        }
        let silent = absent.filter { !coordinator.isReachable($0) || coordinator.silentNodes.contains($0) }
        func unaware(of drop: Predecessors.Dropped) -> [NodeID] { silent.filter { adoption.ofOthers[$0] ?? 0 < drop.epoch } }
        for case .putTable(let table) in edits where table.isWrittenByClients && table.collection == nil {
            guard let current = schema.table(table.keyspace, table.name) else {
                guard let drop = node.predecessors.lastDropped(namedAs: table),
                    losesWrites(table) || !LateWriteFilter.keepsWrites(from: drop.table, to: table),
                    let reason = refusal(to: "recreate", table, without: unaware(of: drop))
                else { continue }
                return reason
            }
            for column in table.columns where current.column(id: column.id) == nil {
                // A column that gets its old id back keeps its late cells.
                guard let drop = node.predecessors.last(where: { $0.id == table.id && $0.column(column.name) != nil }),
                    drop.table.column(column.name)?.id != column.id,
                    let reason = refusal(to: "add the dropped column \(column.name) to", table, without: unaware(of: drop))
                else { continue }
                return reason
            }
        }
        return nil
    }

    /// Nil unless some nodes could acknowledge a write to a table at a quorum by themselves.
    private func refusal(to action: String, _ table: TableSchema, without absent: [NodeID]) -> String? {
        let view = coordinator.view
        guard let placement = view.placement(of: table.keyspace) else { return nil }
        let level: Consistency = table.collection == nil ? .localQuorum : .quorum
        for range in placement.map.ranges(in: .all) {
            let replicas = range.replicas.natural.filter(absent.contains).compactMap { view.node($0) }
            let centers = replicas.map(\.location.dataCenter)
            guard centers.contains(where: { ConsistencyRule(level, placement.factors, localDataCenter: $0).isMet(by: centers) })
            else { continue }
            let addresses = replicas.map { "\($0.address)" }.joined(separator: ", ")
            return "cannot \(action) \(table.qualifiedName) while a quorum of its replicas does not answer (\(addresses)),"
                + " because later writes to them would be lost; nothing was changed: start those nodes, or use removenode"
        }
        return nil
    }

    /// The edits, with the absent nodes named in each table that gets new storage.
    func naming(_ absent: [NodeID], in edits: [SchemaEdit], of schema: Schema) -> [SchemaEdit] {
        guard node.proxy.isEnabled(.tableLineage) else { return edits }
        let times = times(of: absent)
        return edits.map { edit in
            guard let table = schema.successor(madeBy: edit) else { return edit }
            return .putTable(table.changingLineage { $0.absentNodes = times })
        }
    }

    /// Also names the nodes that answered before a change but have not adopted its epoch, and then calls `done`.
    func nameLaggingNodes(
        behind epoch: UInt64,
        after edits: [SchemaEdit],
        of old: Schema,
        done: @escaping @Sendable () -> Void
    ) {
        let lagging = peers.filter { adoption.ofOthers[$0] ?? 0 < epoch }
        let tables = edits.compactMap(old.successor).filter { table in
            let named = node.schema.table(storageID: table.storageID)?.options.lineage.absentNodes
            return old.table(table.keyspace, table.name) != nil && lagging.contains { named?[$0.uuid] == nil }
        }
        guard !tables.isEmpty, node.proxy.isEnabled(.tableLineage) else { return done() }
        let times = times(of: lagging)
        changeSchema { (schema) throws(Never) -> [SchemaEdit] in
            tables.compactMap { schema.table(storageID: $0.storageID) }.map { table in
                .putTable(table.changingLineage { $0.absentNodes.merge(times, uniquingKeysWith: min) })
            }
        } done: { _ in
            done()
        }
    }

    private func times(of nodes: [NodeID]) -> [UUID: Int64] {
        guard !nodes.isEmpty else { return [:] }
        let time = latestTime
        return Dictionary(uniqueKeysWithValues: nodes.map { ($0.uuid, time) })
    }
}

extension Schema {
    /// The table of an edit, if its name gets new storage that can take late writes.
    fileprivate func successor(madeBy edit: SchemaEdit) -> TableSchema? {
        guard case .putTable(let new) = edit, new.takesLateWrites else { return nil }
        return table(new.keyspace, new.name)?.storageID == new.storageID ? nil : new
    }

    /// The tables that clients write to and whose rows some edits remove.
    fileprivate func tablesRemoved(by edits: [SchemaEdit]) -> [(table: TableSchema, isReplaced: Bool)] {
        var next = self
        for edit in edits { next.apply(edit, version: version) }
        return next.changes(since: self).old
            .filter { $0.isWrittenByClients && next.table(storageID: $0.storageID)?.isWrittenByClients != true }
            .map { ($0, next.table($0.keyspace, $0.name) != nil) }
    }
}

extension TableSchema {
    fileprivate var isWrittenByClients: Bool { view == nil && !isDocumentView && !name.hasPrefix("$") }

    /// Whether a cell is a whole write. A counter's cell includes earlier increments, and documents and tracked rows have claims
    /// and histories in other tables.
    var takesLateWrites: Bool { isWrittenByClients && collection == nil && !isCounter && !options.isTracked }
}
