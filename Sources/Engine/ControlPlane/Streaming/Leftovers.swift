// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage
import Synchronization

/// Finds and deletes this node's *leftovers*: its rows in ranges that it does not own.
///
/// They get no deletions any more, so they must never count again. But those that may be the last copy stay until an operator
/// decides: their owners are lost, or an earlier release has changed the replication without copying them.
/// Those of a handover that this process has not seen are compared with an owner's rows, and go into a snapshot if it lacks any.
/// The file is specified in docs/internals/formats/node.md.
final class Leftovers: @unchecked Sendable {  // Owner: the member's control executor; `shared`: its lock.
    private struct Shared {
        /// By keyspace. A dropped one stays, for the snapshots that its tables leave behind.
        var kept: [String: [TokenRange]] = [:]
        /// By storage id. An entry, even an empty one, means that the leftovers need no verification.
        var lastCopies: [UUID: [TokenRange]] = [:]
        /// The tables from an earlier release whose rows may never have reached their replicas.
        var unverified: Set<UUID> = []
    }

    /// Between two attempts, and between a change of the ring and the deletion, in microseconds.
    private static let pause: Int64 = 10_000_000
    private static let comparisonInterval: Int64 = 3_600_000_000

    private let file: CheckedFile
    private let shared: Mutex<Shared>
    @MemberOwned private var saved: [UInt8] = []
    /// By storage id.
    @MemberOwned private var findings: [LeftoverFinding.Kind: Set<UUID>] = [:]
    /// By storage id, the ranges that may have changed owners without this node's rows: before this start, or while it was cut off.
    @MemberOwned private var unproven: [UUID: [TokenRange]] = [:]
    @MemberOwned private var isCutOff: Bool = false
    @MemberOwned private var lastTick: Int64?
    @MemberOwned private var placementEpoch: UInt64 = 0
    @MemberOwned private var changedAt: Int64 = 0
    /// `Int64.max` if there is nothing to do until the ring changes.
    @MemberOwned private var nextLook: Int64 = 0
    @MemberOwned private var isLooking: Bool = false
    @MemberOwned private var isReclaiming: Bool = false
    /// False from a restart until the first search has ended.
    @MemberOwned private(set) var areKnown: Bool
    /// When the last copies of each table were compared with their owners, by storage id.
    @MemberOwned var comparedAt: [UUID: Int64] = [:]
    @MemberOwned private var lastView: ClusterView?

    /// - Parameter wasMember: whether the node had a cluster before this start.
    init(_ node: Node, wasMember: Bool, notice: (String) -> Void) {
        file = CheckedFile("\(node.options.dataDirectory)/cluster/leftovers", node.environment.fileSystem)
        var state = Shared(unverified: wasMember ? Set(node.schema.tables.map(\.storageID)) : [])
        let failure = file.read { (reader: inout ByteReader) throws(MalformedBytes) in
            guard try reader.readByte() == 1 else { throw MalformedBytes(offset: 0, expected: "format 1") }
            state.unverified = []
            for _ in 0..<(try reader.readCount(max: reader.remaining / 16)) { state.unverified.insert(try reader.readUUID()) }
            while !reader.isAtEnd {
                let table = try reader.readUUID()
                state.lastCopies[table] = try reader.readRanges()
            }
        }
        if let failure { notice("\(failure): the rows outside of this node's ranges are examined again") }
        shared = Mutex(state)
        areKnown = !wasMember
        if wasMember { doubt(node.schema.tables.map(\.storageID)) }
    }

    /// Returns whether the file is up to date.
    @discardableResult
    private func save() -> Bool {
        let state = shared.withLock { $0 }
        var contents = ByteWriter(capacity: 64)
        contents.append(UInt8(1))
        contents.appendVarint(state.unverified.count)
        for table in state.unverified.sorted() { contents.appendUUID(table) }
        for (table, ranges) in state.lastCopies.sorted(by: { $0.key < $1.key }) {
            contents.appendUUID(table)
            contents.append(ranges: ranges)
        }
        if contents.array != saved, file.write(contents.view) == nil { saved = contents.array }
        return contents.array == saved
    }

    // MARK: On any thread

    func keptRanges(of keyspace: String) -> [TokenRange] { shared.withLock { $0.kept[keyspace] } ?? [.all] }

    /// The ranges in which a table's leftovers may be the last copy.
    func lastCopies(of storageID: UUID) -> [TokenRange] {
        shared.withLock { $0.lastCopies[storageID] ?? ($0.unverified.contains(storageID) ? [.all] : []) }
    }

    // MARK: Finding

    /// Call it with each new view.
    func adopt(_ view: ClusterView, _ member: any LeftoverContext) {
        let hasMoved = view.placementEpoch != placementEpoch
        shared.withLock { state in
            for keyspace in view.placedKeyspaces(since: lastView) {
                if let ranges = view.rangesKept(of: keyspace) { state.kept[keyspace] = ranges }
            }
        }
        lastView = view
        guard hasMoved else { return }
        placementEpoch = view.placementEpoch
        changedAt = member.now
        doubt(findings[.underCopied] ?? [])
        let lost = view.nodes.filter(\.isLost).map(\.id) + view.nodes.compactMap(\.replaces)
        for table in findings[.leftover, default: []].compactMap({ member.node.schema.table(storageID: $0) }) {
            let orphaned = view.ranges(of: table.keyspace, ownedOnlyBy: lost.contains)
            if !orphaned.isEmpty { protect(orphaned + lastCopies(of: table.storageID), of: table) }
        }
        save()
    }

    func protect(_ ranges: [TokenRange], of table: TableSchema) {
        shared.withLock { $0.lastCopies[table.storageID] = ranges.reduce($0.lastCopies[table.storageID] ?? [], TokenRange.union) }
    }

    /// Lets a table's leftovers be deleted.
    func release(_ table: TableSchema) {
        shared.withLock { $0.lastCopies[table.storageID] = [] }
        save()
    }

    func lookAgain() { nextLook = 0 }

    private func doubt(_ tables: some Sequence<UUID>) {
        for table in tables { unproven[table] = [.all] }
        lookAgain()
    }

    /// The ranges in which a table's leftovers must go into a snapshot before they are deleted.
    func unprovenRanges(of storageID: UUID) -> [TokenRange] { unproven[storageID] ?? [] }

    /// Takes note that some leftovers need no further snapshot.
    func settle(_ ranges: [TokenRange], of storageID: UUID) {
        unproven[storageID] = unproven[storageID].map { TokenRange.subtract($0, ranges) }
    }

    /// A join goes on without a former owner that does not answer.
    private func checkContact(_ member: any LeftoverContext) {
        let peers = member.coordinator.view.nodes.filter { $0.id != member.id && $0.state.ownsTokens && !$0.isLost }
        let wasCutOff = isCutOff
        let uptime = member.coordinator.uptime
        let wasSuspended = uptime - (lastTick ?? uptime) > Self.pause
        lastTick = uptime
        isCutOff = wasSuspended || 2 * peers.count { member.coordinator.peers.isReachable($0.id) } < peers.count
        if isCutOff != wasCutOff { doubt(member.node.schema.tables.map(\.storageID)) }
    }

    func tick(_ member: any LeftoverContext) {
        checkContact(member)
        if !areKnown { member.announce(findings) }
        guard !isLooking, member.now >= nextLook, member.membership.isReady, !member.membership.hasLeft else { return }
        isLooking = true
        let retryTime = member.now + Self.pause
        nextLook = retryTime
        Task(executorPreference: member.control) { [self] in
            if await look(member), nextLook == retryTime { nextLook = .max }
            isLooking = false
        }
    }

    /// Returns whether nothing is left to do.
    private func look(_ member: any LeftoverContext) async -> Bool {
        let view = member.coordinator.view
        let tables = member.node.schema.tables.filter { view.placement(of: $0.keyspace) != nil }
        let wasSteady = isSteady(view, member)
        var found: [LeftoverFinding.Kind: Set<UUID>] = [:]
        for table in tables where !member.isStopped {
            for kind in await examine(table, in: view, member) { found[kind, default: []].insert(table.storageID) }
        }
        guard !member.isStopped else { return false }
        findings = found
        areKnown = true
        member.announce(found)
        let isVerified = shared.withLock { state in
            state.unverified.formIntersection(tables.map(\.storageID))
            state.lastCopies = state.lastCopies.filter { member.node.schema.table(storageID: $0.key) != nil }
            return state.unverified.isEmpty
        }
        guard save(), wasSteady, isSteady(view, member) else { return false }
        if !isCutOff, member.adoption.ofOthers.values.allSatisfy({ $0 <= view.epoch }) {
            unproven = unproven.filter { found[.leftover]?.contains($0.key) == true }
        }
        if member.node.environment.planted.contains(.keepLeftovers) { return true }
        let deletable = found[.leftover, default: []].filter { lastCopies(of: $0).isEmpty }.sorted()
        guard deletable.isEmpty else {
            guard member.now - changedAt >= Self.pause else { return false }
            // Gossip takes longer than the pause to mark a node down.
            let responsive = await completion { member.coordinator.messenger.findResponsive(among: view.replicaPeers, done: $0) }
            guard responsive.count == view.replicaPeers.count, isSteady(view, member) else { return false }
            for table in tables where deletable.contains(table.storageID) {
                await proveHandover(of: table, within: view.foreignRanges(of: table.keyspace), in: view, member) {
                    isSteady(view, member)
                }
            }
            guard isSteady(view, member) else { return false }
            // A cleanup makes this node look again at once, which must not start the next one.
            changedAt = member.now
            if let error = await member.setUnprovenRowsAside(of: tables.filter { deletable.contains($0.storageID) }) {
                member.node.tasks.tell("Cannot keep the rows outside of this node's ranges in a snapshot; will retry: \(error)")
                return false
            }
            guard isSteady(view, member) else { return false }
            _ = await completion { member.node.cleanUp(deletable, merges: false, done: $0) }
            return false
        }
        return reclaim(tables, member) && found.isEmpty && isVerified && unproven.isEmpty
    }

    /// Settles the unproven parts of some ranges in which some owner has everything that this node has.
    ///
    /// - Parameter isCurrent: whether the view's owners still count.
    func proveHandover(
        of table: TableSchema,
        within wanted: [TokenRange],
        in view: ClusterView,
        _ member: any LeftoverContext,
        while isCurrent: () -> Bool
    ) async {
        guard let map = view.placement(of: table.keyspace)?.map, table.keepsLastCopies else { return }
        let ranges = unprovenRanges(of: table.storageID).common(with: wanted)
        for part in ranges.flatMap({ map.ranges(in: $0) }) where await member.hasRows(of: table, in: [part.range]) {
            let owners = part.replicas.natural.filter { $0 != view.local && member.coordinator.peers.isReachable($0) }
            let near = owners.filter { view.dataCenter(of: $0) == view.localDataCenter }
            for owner in near + owners.filter({ !near.contains($0) }) where isCurrent() {
                guard await member.areRows(of: table, in: part.range, containedIn: [owner], isMutual: false) else { continue }
                if isCurrent() { settle([part.range], of: table.storageID) }
                break
            }
        }
    }

    /// While a node is down, leftovers may yet turn out to be the last copy.
    private func isSteady(_ view: ClusterView, _ member: any LeftoverContext) -> Bool {
        view.placementEpoch == placementEpoch && view.replicationChanges.isEmpty
            && !view.nodes.contains { $0.state.isUnderWay || $0.isLost } && member.membership.abandoned.isEmpty
            && view.replicaPeers.allSatisfy(member.coordinator.peers.isReachable)
    }

    private func examine(_ table: TableSchema, in view: ClusterView, _ member: any LeftoverContext) async -> [LeftoverFinding.Kind]
    {
        var kinds: [LeftoverFinding.Kind] = []
        let foreign = view.foreignRanges(of: table.keyspace)
        if await verify(table, in: view, member) == false { kinds.append(.underCopied) }
        if await member.hasRows(of: table, in: view.unownedRanges(of: table.keyspace)) { kinds.append(.unowned) }
        let uncleared = member.coordinator.replica.clearing.ranges(of: table.keyspace)
        if await member.hasRows(of: table, in: foreign + uncleared) { kinds.append(.leftover) }
        guard let marked = shared.withLock({ $0.lastCopies[table.storageID] }), !marked.isEmpty else { return kinds }
        let copies = marked.common(with: foreign)
        if await member.hasRows(of: table, in: copies), await !ownersHave(copies, of: table, in: view, member) {
            return kinds + [.lastCopy]
        }
        if isSteady(view, member) { release(table) }
        return kinds
    }

    /// Whether a comparison is due, and finds that all owners have got this node's rows, as from a backup or an import.
    private func ownersHave(
        _ ranges: [TokenRange],
        of table: TableSchema,
        in view: ClusterView,
        _ member: any LeftoverContext
    ) async -> Bool {
        guard isSteady(view, member), let map = view.placement(of: table.keyspace)?.map,
            comparedAt[table.storageID].map({ member.now - $0 < Self.comparisonInterval }) != true
        else { return false }
        comparedAt[table.storageID] = member.now
        for part in ranges.flatMap({ map.ranges(in: $0) }) {
            if part.replicas.natural.isEmpty { return false }
            for owner in part.replicas.natural
            where await !member.areRows(of: table, in: part.range, containedIn: [owner], isMutual: false) {
                return false
            }
        }
        return isSteady(view, member)
    }

    /// Checks a table from an earlier release, which copied nothing after a lone node had changed its data center.
    ///
    /// - Returns: whether the other replicas of this node's ranges have its rows; nil if that cannot be told now.
    @discardableResult
    func verify(_ table: TableSchema, in view: ClusterView, _ member: any LeftoverContext) async -> Bool? {
        guard shared.withLock({ $0.unverified.contains(table.storageID) }) else { return true }
        let predatesCluster = await member.node.sstableStatistics(of: [table]).contains { $0.minTimestamp < member.foundedAt }
        // A lone node has this data center by default.
        if let map = view.placement(of: table.keyspace)?.map, case .networkTopology = map.strategy,
            predatesCluster || view.localDataCenter != "datacenter1"
        {
            do {
                if shared.withLock({ $0.lastCopies[table.storageID] == nil }) {
                    let foreign = view.foreignRanges(of: table.keyspace)
                    protect(try await member.replicasLackRows(of: table, in: foreign) ? foreign : [], of: table)
                }
                if try await member.replicasLackRows(of: table, in: map.ranges(of: view.local)) { return false }
            } catch {
                return findings[.underCopied]?.contains(table.storageID) == true ? false : nil
            }
        }
        shared.withLock { _ = $0.unverified.remove(table.storageID) }
        return true
    }

    /// Starts to free the space of deleted leftovers, one SSTable at a time in the whole node. Returns false if that still runs.
    private func reclaim(_ tables: [TableSchema], _ member: any LeftoverContext) -> Bool {
        guard !isReclaiming else { return false }
        isReclaiming = true
        Task(executorPreference: member.control) { [self] in
            for table in tables {
                let kept = keptRanges(of: table.keyspace)
                for shard in member.node.shards where kept != [.all] && !member.isStopped {
                    let error: StorageError? = await completion { done in
                        shard.run { shard in
                            guard let store = shard.store.table(storageID: table.storageID) else { return done(nil) }
                            shard.store.reclaim(store, outside: kept, done: done)
                        }
                    }
                    if error != nil { nextLook = min(nextLook, member.now + 60 * Self.pause) }
                }
            }
            isReclaiming = false
        }
        return true
    }
}

extension ClusterView {
    /// The ranges that other nodes own, and whose writes this node does not get.
    func foreignRanges(of keyspace: String) -> [TokenRange] { TokenRange.subtract([.all], rangesKept(of: keyspace) ?? [.all]) }

    /// The ranges without replicas, as in a keyspace whose data centers have no nodes.
    func unownedRanges(of keyspace: String) -> [TokenRange] {
        placement(of: keyspace)?.map.ranges.filter(\.replicas.natural.isEmpty).map(\.range) ?? []
    }

    func ranges(of keyspace: String, ownedOnlyBy isMeant: (NodeID) -> Bool) -> [TokenRange] {
        let parts = placement(of: keyspace)?.map.ranges ?? []
        return parts.filter { !$0.replicas.natural.isEmpty && $0.replicas.natural.allSatisfy(isMeant) }.map(\.range)
    }
}
