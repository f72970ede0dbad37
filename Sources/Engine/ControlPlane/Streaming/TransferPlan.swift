// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Model
internal import Node

/// What a transfer has to do: the ranges of each table, who is read, and whose SSTables come first.
struct TransferPlan: Sendable {
    enum Purpose: Sendable {
        /// This node gets the rows that it will own when a movement is finished.
        case gain(by: NodeRecord)
        /// This node gets the rows that it will own under a keyspace's new replication.
        case replicate(ReplicationChange)
        /// This node gets the rows that it owns: of a keyspace, or of all; from some nodes only, if that is wished.
        case rebuild(keyspace: String?, among: Set<NodeID>? = nil)
        /// Nobody gets rows: all replicas are read, or those among some nodes, and what one of them lacks is repaired.
        case repair([RepairTarget], among: Set<NodeID>? = nil)
    }

    /// A range of a table that a repair compares.
    struct RepairTarget: Sendable {
        /// Its place among the targets.
        let index: Int
        let table: TableSchema
        let ranges: [TokenRange]
        /// `RepairScope.proof`.
        var proof: UInt64?
        /// The bytes that a replica would have on the whole ring, if it had as many everywhere; 0 if that is unknown.
        var density: Double = 0

        /// The part of the ring in which a replica has about so many bytes.
        func fraction(ofBytes count: Int) -> Double { density > 0 ? Double(count) / density : 1 }
    }

    struct Part: Sendable {
        let table: TableSchema
        let subject: TransferRecord.Subject
        let range: TokenRange
        let level: Consistency
        /// The only nodes that are asked; all owners if nil.
        let among: Set<NodeID>?
        /// Whose answer is needed beside: who gives the range away may have what was acknowledged by it alone.
        let needed: [NodeID]
        /// Those that lose the range to a node that comes, at most one in a data center: they may have such rows, too, and are
        /// read as long as they answer.
        let displaced: [NodeID]
        /// Whose states move, if it is `system.paxos` or `system.open_writes`: states of tables with other replicas are no
        /// business of this transfer.
        let paxosTables: [TableSchema]
        /// Whose answer doesn't count, since it may lack what it should have.
        let unsure: [NodeID]
        /// Whether this node owns the rows already, so that it only compares them.
        let isOwned: Bool
        /// The tokens that wait for SSTables, in order.
        let awaited: [TokenRange]
        let target: RepairTarget?
    }

    /// A table whose rows are on their way.
    private struct Source {
        let table: TableSchema
        let keyspace: String
        let placement: ClusterView.Placement
        /// Whether what is written to it changes views: then it comes row by row, as writes do.
        var hasViews = false
        var paxosTables: [TableSchema] = []
        /// Stands for the table in the notes, if these are the states of several placements.
        var groupID: UUID?
        var target: RepairTarget?
    }

    /// The tables whose states are read together.
    private enum StateGroup: Hashable {
        case placement(ReplicationStrategy)
        /// Colocated keyspaces have many tokens, but few sets of replicas.
        case replicas(options: [String: String]?, now: Set<NodeID>, next: Set<NodeID>, moved: [[NodeID]])

        init(_ source: Source, _ goal: Goal?, in schema: Schema) {
            let map = source.placement.map
            // Without a movement of its own, as in a rebuild, the replicas of two tokens may come to differ meanwhile.
            guard let token = map.strategy.token, let next = goal?.next, case let now = map.replicas(of: token), now.joint.isEmpty else {
                self = .placement(map.strategy)
                return
            }
            let options = schema.keyspaces[source.keyspace]?.replication.withoutMarks
            self = .replicas(options: options, now: Set(now.natural), next: Set(next.replicas(of: token).natural), moved: now.moved)
        }
    }

    /// What is to be brought of the tables with one placement.
    private struct Goal {
        let ranges: [TokenRange]
        /// Who will own what when the movement is finished; nil without one.
        let next: ReplicaMap?
        /// Nil unless the replication changes.
        let delta: ReplicaDelta?

        init(_ purpose: Purpose, _ map: ReplicaMap, _ view: ClusterView) {
            delta = if case .replicate(let change) = purpose { ReplicaDelta(change, nodes: view.nodes) } else { nil }
            ranges = TransferPlan.ranges(purpose, map, view)
            next = if case .gain(let mover) = purpose {
                ReplicaMap(map.strategy, nodes: view.nodes.completing(mover.id), local: view.local)
            } else {
                nil
            }
        }

        /// Those that own a range now, and won't all of it then.
        func displaced(from part: ReplicatedRange) -> [NodeID] {
            guard let next else { return [] }
            let later = next.ranges(in: part.range)
            return part.replicas.natural.filter { id in !later.allSatisfy { $0.replicas.natural.contains(id) } }
        }
    }

    private(set) var parts: [Part] = []
    private(set) var copies: [FileCopy.Job] = []
    /// The keyspaces of which a node that is lost had rows that nobody else has.
    private(set) var lost: Set<String> = []
    /// The tracked keyspaces of which this node gets ranges, sorted.
    private(set) var tracked: [String] = []
    /// The keyspaces with collections whose earlier records must end first, sorted.
    private(set) var drained: [String] = []
    /// If so, most Paxos states in a range may be those of tables with other replicas.
    private(set) var hasColocatedTables: Bool = false

    /// - Parameter notes: what was done of it before.
    init(_ purpose: Purpose, _ member: any MemberContext, _ notes: TaskNotes?) {
        let view = member.coordinator.view
        var goals: [ReplicationStrategy: Goal] = [:]
        let schema = member.node.schema
        var sources = Self.sources(purpose, schema, view)
        for map in sources.map(\.placement.map) where goals[map.strategy] == nil { goals[map.strategy] = Goal(purpose, map, view) }
        switch purpose {
        case .repair: break
        case .gain, .replicate, .rebuild:
            sources += Self.states(of: sources, goals, schema)
            hasColocatedTables = view.replicated.contains { $0.placement.map.strategy.token != nil }
        }
        for source in sources {
            guard let goal = goals[source.placement.map.strategy] else { continue }
            let wanted = add(source, goal, purpose, view, notes)
            guard !wanted.isEmpty else { continue }
            let isRebuild = if case .rebuild = purpose { true } else { false }
            copies.append(FileCopy.Job(table: source.table, keyspace: source.keyspace, wanted: wanted, prefersOwnDataCenter: !isRebuild))
        }
        let open = parts.filter { $0.table.id == OpenWriteStore.table.id }
        tracked = Set(open.flatMap(\.paxosTables).map(\.keyspace)).sorted()
        drained = Set(parts.flatMap(\.paxosTables).filter { $0.collection != nil }.map(\.keyspace)).sorted()
    }

    /// The tables whose rows are on their way.
    private static func sources(_ purpose: Purpose, _ schema: Schema, _ view: ClusterView) -> [Source] {
        var tables = schema.tables
        switch purpose {
        case .gain, .replicate, .rebuild: tables.removeAll { !purpose.concerns($0.keyspace) }
        case .repair(let targets, _):
            return targets.compactMap { target in
                let keyspace = target.table.keyspace
                return view.placement(of: keyspace).map { Source(table: target.table, keyspace: keyspace, placement: $0, target: target) }
            }
        }
        return tables.compactMap { table in
            view.placement(of: table.keyspace).map {
                Source(table: table, keyspace: table.keyspace, placement: $0, hasViews: schema.hasViews(of: table))
            }
        }
    }

    /// Paxos states and open writes move with the rows, once for each `StateGroup`.
    private static func states(of sources: [Source], _ goals: [ReplicationStrategy: Goal], _ schema: Schema) -> [Source] {
        let groups = Dictionary(grouping: sources) { StateGroup($0, goals[$0.placement.map.strategy], in: schema) }
        return groups.values.sorted { $0[0].keyspace < $1[0].keyspace }.flatMap { members in
            // Only tracked tables have open writes.
            let tracked = members.filter {
                ($0.table.collection != nil || $0.table.options.isTracked) && TrackedKeyspace($0.keyspace, in: schema) != nil
            }
            return [states(in: PaxosStore.table, of: members), states(in: OpenWriteStore.table, of: tracked)].compactMap(\.self)
        }
    }

    private static func states(in table: TableSchema, of members: [Source]) -> Source? {
        guard let first = members.first else { return nil }
        var source = Source(table: table, keyspace: first.keyspace, placement: first.placement, paxosTables: members.map(\.table))
        // After a restart the group may have other members, for which the notes of this one must not count.
        let tokens = Set(members.compactMap(\.placement.map.strategy.token)).sorted()
        if tokens.count > 1 {
            let hash = tokens.flatMap { ValueCoding.int64($0.value) }.withView { Checksum.xxh3($0) }
            source.groupID = UUID(high: table.storageID.high, low: hash)
        }
        return source
    }

    private static func ranges(_ purpose: Purpose, _ map: ReplicaMap, _ view: ClusterView) -> [TokenRange] {
        switch purpose {
        case .gain(let mover): return map.gains(by: mover.id, in: view.nodes)[view.local] ?? []
        case .replicate(let change):
            let delta = ReplicaDelta(change, nodes: view.nodes)
            // A keyspace without replicas has nobody to read from: see `ReplicaDelta.senders`.
            return delta.ranges.filter { !$0.replicas.natural.isEmpty && delta.receivers(of: $0.replicas).contains(view.local) }
                .map(\.range)
        case .rebuild: return map.ranges(of: view.local)
        case .repair: return []
        }
    }

    /// - Returns: what may come with SSTables.
    private mutating func add(
        _ source: Source,
        _ goal: Goal,
        _ purpose: Purpose,
        _ view: ClusterView,
        _ notes: TaskNotes?
    ) -> [CopyPlan.Wanted] {
        let unsure = purpose.unsure(view.local)
        let gone = purpose.lost(view.nodes) + unsure
        let subject = TransferRecord.Subject(table: source.groupID ?? source.table.storageID, keyspace: source.keyspace)
        let isPaxos = !source.paxosTables.isEmpty
        let among = purpose.among
        var wanted: [CopyPlan.Wanted] = []
        for part in (source.target?.ranges ?? goal.ranges).flatMap({ source.placement.map.ranges(in: $0) }) {
            let owners = part.replicas.natural.filter { !gone.contains($0) && among?.contains($0) ?? true }
            // Where nobody is left of those who are to be asked, the read says so.
            guard !owners.isEmpty || among != nil else {
                // What only this node owns can't come from anybody.
                if !isPaxos, unsure.isEmpty { lost.insert(source.keyspace) }
                continue
            }
            let displaced = goal.displaced(from: part).filter { owners.contains($0) && $0 != purpose.giver }
            let isOwned = goal.delta != nil && owners.contains(view.local) && !isPaxos
            // A replica that no longer counts afterwards may have the only copy of a write.
            let needsAll = goal.delta.map { !$0.onlyGrows(part.replicas) } ?? false
            let others = owners.filter { $0 != view.local }
            var awaited: [TokenRange] = []
            if let notes, !isPaxos, !source.hasViews, !isOwned, !others.isEmpty {
                // Where a damaged one has kept some from coming, the others aren't fetched anew, nor for rows that have come since.
                awaited = notes.rest(of: part.range, subject).flatMap { notes.uncopied(of: $0, subject) }
                wanted += awaited.map { CopyPlan.Wanted($0, sources: others) }
            }
            parts.append(
                Part(
                    table: source.table,
                    subject: subject,
                    range: part.range,
                    level: needsAll ? .all : purpose.level(source.placement.factors),
                    among: among,
                    needed: owners.filter { $0 == purpose.giver },
                    displaced: Self.oneEach(displaced, view),
                    paxosTables: source.paxosTables,
                    unsure: unsure,
                    isOwned: isOwned,
                    awaited: awaited,
                    target: source.target
                )
            )
        }
        return wanted
    }

    /// The first of some nodes in each data center: of more a level may not ask there.
    private static func oneEach(_ ids: [NodeID], _ view: ClusterView) -> [NodeID] {
        var centers: Set<String> = []
        return ids.filter { centers.insert(view.dataCenter(of: $0) ?? "").inserted }
    }
}

extension TransferPlan.Purpose {
    /// Nodes that are down for good: who is given up has to wait with its removal until this movement is finished, so this
    /// can't wait for its rows.
    func lost(_ nodes: [NodeRecord]) -> [NodeID] {
        switch self {
        case .gain(let mover): nodes.filter { $0.isLost || $0.id == mover.replaces }.map(\.id)
        case .replicate: nodes.filter(\.isLost).map(\.id)
        case .rebuild, .repair: []
        }
    }

    func concerns(_ keyspace: String) -> Bool {
        switch self {
        case .gain: true
        case .replicate(let change): change.keyspace == keyspace
        case .rebuild(let wanted, _): wanted ?? keyspace == keyspace
        case .repair(let targets, _): targets.contains { $0.table.keyspace == keyspace }
        }
    }

    /// Who gets the rows that it owns anew: a quorum with it may know less than a quorum has promised or acknowledged. Another
    /// data center doesn't make up for that, since levels like LOCAL_QUORUM and LOCAL_SERIAL ask this one alone.
    fileprivate func unsure(_ local: NodeID) -> [NodeID] {
        guard case .rebuild(keyspace: _, among: nil) = self else { return [] }
        return [local]
    }

    /// The only nodes that are asked; all owners if nil.
    fileprivate var among: Set<NodeID>? {
        switch self {
        case .gain, .replicate: nil
        case .rebuild(_, let nodes): nodes
        case .repair(_, let nodes): nodes
        }
    }

    /// Who gives ranges away that it owns.
    fileprivate var giver: NodeID? {
        guard case .gain(let mover) = self, mover.state.ownsTokens, !mover.isLost else { return nil }
        return mover.id
    }

    /// The answers that a stretch is read with: of a quorum, so that what it promised is among them; of each data
    /// center, since clients may ask one only.
    fileprivate func level(_ factors: ReplicationFactors) -> Consistency {
        if case .repair = self { return .all }
        if among != nil { return .quorum }
        return factors.byDataCenter.count > 1 ? .eachQuorum : .quorum
    }
}
