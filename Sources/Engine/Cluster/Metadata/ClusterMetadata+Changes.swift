// SPDX-License-Identifier: Apache-2.0

internal import Model

// What each change does, and when it is legal. Deterministic: a function of the metadata and the
// change. May leave the value half changed when it throws; `apply` works on a copy.

extension ClusterMetadata {
    mutating func change(by change: MetadataChange) throws(MetadataRefusal) {
        switch change {
        case .schema(let edits, let base, let version):
            try editSchema(edits, base: base, version: version)
        case .register(let node): try register(node)
        case .startJoin(let id, let tokens, let replaces):
            try startJoin(id, tokens: tokens, replaces: replaces)
        case .handOver(let id, let movement):
            try requireNotHandedOver(id)
            for id in [id] + companions(of: id) {
                try update(id, from: [.joining, .leaving, .moving]) { $0.isHandedOver = true }
            }
            guard movement == 0 || node(id)?.movement == movement else { throw .movementOver(id) }
        case .finishJoin(let id): try finishJoin(id)
        case .abortJoin(let id):
            try requireNotHandedOver(id)
            try update(id, from: [.joining]) { node in
                let movement = node.movement
                node.settle(as: .registered)
                node.tokens = []
                // It may have rows by now.
                node.movement = movement
            }
        case .startLeave(let id, let force): try startLeave(id, force: force)
        case .finishLeave(let id):
            try requireHandedOver(id, in: .leaving)
            for id in [id] + companions(of: id) {
                try update(id, from: [.leaving]) { Self.retire(&$0) }
                try dropVoter(id)
            }
        case .abortLeave(let id):
            try requireNotHandedOver(id)
            let others = companions(of: id)
            try update(id, from: node(id)?.isLost == true ? [.normal, .leaving] : [.leaving]) { node in
                node.settle(as: .normal)
                node.isLost = false
            }
            // Who gains what by them is another question now.
            for id in others { try update(id, from: [.leaving]) { [epoch] in $0.begin(.leaving, at: epoch + 1) } }
        case .startMove(let id, let tokens): try startMove(id, tokens: tokens)
        case .finishMove(let id):
            try requireHandedOver(id, in: .moving)
            try update(id, from: [.moving]) { node in
                node.tokens = node.pendingTokens
                node.settle(as: .normal)
            }
        case .abortMove(let id):
            try requireNotHandedOver(id)
            try update(id, from: [.moving]) { $0.settle(as: .normal) }
        case .remove(let id): try remove(id)
        case .giveUp(let id): try giveUp(id)
        case .changeAddress(let id, let address, let clientAddress):
            // Who says so is there. Whoever was there before it is elsewhere by now, as when two have changed places, and will
            // say where.
            if let former = node(id)?.address, let other = holder(of: address), nodes[other].id != id {
                nodes[other].address = former
            }
            try update(id, from: NodeState.allCases.filter { $0 != .left }) { node in
                node.address = address
                node.clientAddress = clientAddress
            }
        case .setVoters(let ids): try setVoters(ids)
        case .raiseFeatureLevel(let level, let supporters): try raiseFeatureLevel(to: level, supporters: supporters)
        case .advanceReplication(let name, let movement): try advanceReplicationChange(of: name, movement: movement)
        case .suspendReplication(let name, let movement): try suspendReplicationChange(of: name, movement: movement)
        }
    }

    // MARK: Schema

    private mutating func editSchema(
        _ edits: [SchemaEdit],
        base: UInt64,
        version: UUID
    ) throws(MetadataRefusal) {
        guard !edits.isEmpty else { throw .noEdits }
        guard base == schema.epoch else {
            throw .schemaChanged(base: base, current: schema.epoch)
        }
        for edit in edits {
            switch edit {
            case .putRole, .dropRole, .setting: break
            case .putKeyspace(let name, let replication, _): planReplicationChange(of: name, to: replication)
            case .dropKeyspace(let name):
                guard schema.keyspaces[name] != nil else { throw .keyspaceMissing(name) }
                replicationChanges.removeAll { $0.keyspace == name }
            case .putTable(let table):
                guard schema.keyspaces[table.keyspace] != nil else {
                    throw .keyspaceMissing(table.keyspace)
                }
                let named = schema.table(table.keyspace, table.name)
                let known = schema.table(id: table.id)
                let isRenamed = known.map {
                    $0.keyspace != table.keyspace || $0.name != table.name
                }
                if let named, named.id != table.id {
                    throw .tableExists(keyspace: table.keyspace, table: table.name)
                }
                if let known, isRenamed == true {
                    throw .tableExists(keyspace: known.keyspace, table: known.name)
                }
            case .dropTable(let keyspace, let name):
                guard schema.table(keyspace, name) != nil else {
                    throw .tableMissing(keyspace: keyspace, table: name)
                }
            case .putType(let type):
                guard schema.keyspaces[type.keyspace] != nil else { throw .keyspaceMissing(type.keyspace) }
            case .putLabels(let keyspace, _): guard schema.keyspaces[keyspace] != nil else { throw .keyspaceMissing(keyspace) }
            case .dropType(let keyspace, let name):
                guard schema.keyspaces[keyspace]?.types[name] != nil else {
                    throw .typeMissing(keyspace: keyspace, type: name)
                }
            }
            schema.apply(edit, version: version)
        }
        // Operations that were apart may overlap in a keyspace with more replicas.
        try requireOperationsApart(of: nil)
    }

    /// Throws if a keyspace would get other replicas while a node joins, leaves or moves.
    ///
    /// A node that will own ranges fetches their rows by the replication with which it began.
    ///
    /// Asked before an entry is proposed, and not when it is applied: logs of older versions may have such entries, and a node
    /// that refused one could never go on.
    func requireSettled(for edits: [SchemaEdit]) throws(MetadataRefusal) {
        guard let mover = nodes.first(where: \.state.isUnderWay) else { return }
        for case .putKeyspace(let name, let replication, _) in edits {
            guard let old = schema.keyspaces[name], old.replication != replication else { continue }
            throw .replicasMoving(keyspace: name, by: mover.id)
        }
    }

    // MARK: Coming

    private mutating func register(_ node: NodeRecord) throws(MetadataRefusal) {
        guard node.state == .registered, node.tokens.isEmpty, node.pendingTokens.isEmpty,
            node.replaces == nil
        else { throw .wrongState(node.id, is: node.state, needed: [.registered]) }
        guard index(of: node.id) == nil else { throw .nodeExists(node.id) }
        guard nodes.count < MetadataLimits.nodesMax else {
            throw .tooMany("nodes", limit: MetadataLimits.nodesMax)
        }
        try Self.checkNames(node.location)
        if let other = holder(of: node.address) { throw .addressInUse(node.address, by: nodes[other].id) }
        nodes.insert(node, at: nodes.firstIndex { node.id < $0.id } ?? nodes.count)
    }

    private mutating func startJoin(
        _ id: NodeID,
        tokens: [Token],
        replaces: NodeID?
    ) throws(MetadataRefusal) {
        try Self.checkShape(of: tokens, of: id)
        try requireNoReplicationChange()
        if let replaces {
            guard let old = node(replaces), old.id != id else { throw .nodeUnknown(replaces) }
            guard old.state == .normal else {
                throw .wrongState(replaces, is: old.state, needed: [.normal])
            }
            guard old.tokens == tokens else { throw .notTokensOf(replaces) }
            try requireNotReplaced(replaces)
        } else {
            try requireUnowned(tokens, by: id)
        }
        try update(id, from: [.registered]) { [epoch] node in
            node.begin(.joining, at: epoch + 1)
            node.tokens = tokens
            node.replaces = replaces
        }
        try requireOperationsApart(of: id)
    }

    private mutating func finishJoin(_ id: NodeID) throws(MetadataRefusal) {
        try requireHandedOver(id, in: .joining)
        let replaced = node(id)?.replaces
        try update(id, from: [.joining]) { $0.settle(as: .normal) }
        guard let replaced else { return }
        try update(replaced, from: [.normal]) { Self.retire(&$0) }
        // Its vote goes on, too: one voter less could be one too few for the next that is lost.
        if voters.contains(replaced) { voters = (voters.filter { $0 != replaced } + [id]).sorted() }
    }

    private mutating func startMove(_ id: NodeID, tokens: [Token]) throws(MetadataRefusal) {
        try Self.checkShape(of: tokens, of: id)
        try requireUnowned(tokens, by: id)
        try requireNotReplaced(id)
        try requireNoReplicationChange()
        try update(id, from: [.normal]) { [epoch] node in
            node.begin(.moving, at: epoch + 1)
            node.pendingTokens = tokens
        }
        try requireOperationsApart(of: id)
    }

    // MARK: Going

    private mutating func startLeave(_ id: NodeID, force: Bool) throws(MetadataRefusal) {
        try requireNotReplaced(id)
        try requireNoReplicationChange(dropping: node(id)?.location.dataCenter)
        try update(id, from: [.normal]) { [epoch] in $0.begin(.leaving, at: epoch + 1) }
        try requireReplicas(without: id, force: force)
        do throws(MetadataRefusal) {
            try requireOperationsApart(of: id)
        } catch {
            guard node(id)?.isLost == true else { throw error }
            // It leaves together with those that are lost and in its way.
            for other in nodes where other.isLost && other.state == .leaving && !other.isHandedOver {
                try update(other.id, from: [.leaving]) { [epoch] in $0.begin(.leaving, at: epoch + 1) }
            }
            try requireOperationsApart(of: nil)
        }
    }

    /// The other nodes that leave together with a node.
    private func companions(of id: NodeID) -> [NodeID] {
        guard let mover = node(id) else { return [] }
        return nodes.filter { $0.id != id && $0.moves(with: mover) }.map(\.id)
    }

    private mutating func remove(_ id: NodeID) throws(MetadataRefusal) {
        guard let place = index(of: id) else { throw .nodeUnknown(id) }
        switch nodes[place].state {
        case .left, .registered: nodes.remove(at: place)
        case .joining: Self.retire(&nodes[place])
        case .normal, .leaving, .moving:
            // Older versions did so with nodes that were lost.
            try requireNotReplaced(id)
            Self.retire(&nodes[place])
            try dropVoter(id)
        }
    }

    /// Throws if a node that is to be removed owns tokens: it has to leave first, so that others get its rows.
    ///
    /// Asked before an entry is proposed, and not when it is applied, as `requireSettled`.
    func requireRemovable(_ id: NodeID) throws(MetadataRefusal) {
        guard let node = node(id) else { return }
        switch node.state {
        case .left, .registered: break
        case .joining: try requireNotHandedOver(id)
        case .normal, .leaving, .moving:
            throw .wrongState(id, is: node.state, needed: [.left, .registered, .joining])
        }
    }

    private mutating func giveUp(_ id: NodeID) throws(MetadataRefusal) {
        try requireNotReplaced(id)
        try update(id, from: [.joining, .normal, .leaving, .moving]) { $0.isLost = true }
        guard node(id)?.state.ownsTokens == true else { return }
        // What can't be done in the end isn't begun.
        var later = self
        try later.update(id, from: NodeState.allCases) { $0.state = .leaving }
        try later.requireReplicas(without: id, force: true)
    }

    private static func retire(_ node: inout NodeRecord) {
        node.settle(as: .left)
        node.tokens = []
        node.isLost = false
    }

    // MARK: Voters

    private mutating func setVoters(_ ids: [NodeID]) throws(MetadataRefusal) {
        let sorted = ids.sorted()
        guard !ids.isEmpty, ids.count <= MetadataLimits.votersMax else {
            throw .badVoters("1 to \(MetadataLimits.votersMax) nodes are needed")
        }
        guard zip(sorted, sorted.dropFirst()).allSatisfy({ $0 < $1 }) else {
            throw .badVoters("one is named twice")
        }
        for id in sorted {
            guard let node = node(id) else { throw .nodeUnknown(id) }
            guard [.normal, .leaving, .moving].contains(node.state) else {
                throw .wrongState(id, is: node.state, needed: [.normal, .leaving, .moving])
            }
        }
        voters = sorted
    }

    private mutating func dropVoter(_ id: NodeID) throws(MetadataRefusal) {
        guard voters.contains(id) else { return }
        guard voters.count > 1 else {
            throw .badVoters("node \(id) is the only one; make others voters first")
        }
        voters.removeAll { $0 == id }
    }

    // MARK: Conditions

    private mutating func update(
        _ id: NodeID,
        from states: [NodeState],
        _ change: (inout NodeRecord) -> Void
    ) throws(MetadataRefusal) {
        guard let place = index(of: id) else { throw .nodeUnknown(id) }
        guard states.contains(nodes[place].state) else {
            throw .wrongState(id, is: nodes[place].state, needed: states)
        }
        change(&nodes[place])
    }

    /// Where the node stands that is at an address. A replacement may have that of the node that it replaces, once that has
    /// left.
    private func holder(of address: NodeAddress) -> Int? {
        nodes.firstIndex { $0.address == address && $0.state != .left }
    }

    private func requireUnowned(_ tokens: [Token], by id: NodeID) throws(MetadataRefusal) {
        let wanted = Set(tokens)
        for node in nodes where node.id != id {
            let taken = (node.tokens + node.pendingTokens).first { wanted.contains($0) }
            if let taken { throw .tokenOwned(taken, by: node.id) }
        }
    }

    private func requireHandedOver(_ id: NodeID, in state: NodeState) throws(MetadataRefusal) {
        if let node = node(id), node.state == state, !node.isHandedOver { throw .notHandedOver(id) }
    }

    /// What is read from its new owners can't go back.
    private func requireNotHandedOver(_ id: NodeID) throws(MetadataRefusal) {
        if node(id)?.isHandedOver == true { throw .handedOver(id) }
    }

    private func requireNotReplaced(_ id: NodeID) throws(MetadataRefusal) {
        if let other = nodes.first(where: { $0.replaces == id }) {
            throw .beingReplaced(id, by: other.id)
        }
    }

    /// Whether each keyspace keeps nodes enough when `id`, which is leaving, has left.
    private func requireReplicas(without id: NodeID, force: Bool) throws(MetadataRefusal) {
        let staying = nodes.filter { $0.state == .normal || $0.state == .moving }
        guard !staying.isEmpty else { throw .lastNode(id) }
        guard let dataCenter = node(id)?.location.dataCenter else { throw .nodeUnknown(id) }
        for name in schema.keyspaceNames {
            guard let keyspace = schema.keyspaces[name] else { continue }
            switch ReplicaCounts(keyspace.replication) {
            case .none: break
            case .ring(let replicas):
                try Self.require(replicas, of: staying.count, name, nil, force: force)
            case .dataCenters(let counts):
                let left = staying.count { $0.location.dataCenter == dataCenter }
                let replicas = counts[dataCenter] ?? 0
                // A lost node has no rows to keep, and its successor may need its address.
                if node(id)?.isLost == true { continue }
                try Self.require(replicas, of: left, name, dataCenter, force: force)
            }
        }
    }

    private static func require(
        _ replicas: Int,
        of left: Int,
        _ keyspace: String,
        _ dataCenter: String?,
        force: Bool
    ) throws(MetadataRefusal) {
        guard replicas > 0, left < replicas else { return }
        guard left > 0 else { throw .lastReplica(keyspace: keyspace, dataCenter: dataCenter) }
        guard force else {
            throw .tooFewNodes(
                keyspace: keyspace,
                dataCenter: dataCenter,
                replicas: replicas,
                left: left
            )
        }
    }
}
