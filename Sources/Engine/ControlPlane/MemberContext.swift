// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// The services that every part of the control plane may use.
///
/// `ClusterMember` owns the parts, and passes itself to them as one of the protocols of this file. So this file lists what each
/// part depends on, and `TidyTests` keeps the parts from taking more. Mutable state belongs to `control`.
protocol MemberContext: AnyObject, Sendable {
    var id: NodeID { get }
    var node: Node { get }
    var control: any Executor { get }
    var coordinator: Coordinator { get }
    var hints: HintStore { get }
    /// Writes a line to the node's log.
    var notice: @Sendable (String) -> Void { get }
    var isStopped: Bool { get }
    /// The monotonic clock, in microseconds.
    var now: Int64 { get }
    /// In microseconds since 1970.
    var wallTime: Int64 { get }
}

/// For `WriteJournal` and the types that prepare and await its replay.
protocol JournalContext: MemberContext {
    var metadata: ClusterMetadata { get }
    var adoption: SchemaAdoption { get }
    var activePeers: [NodeID] { get }
    var clocks: ClockMonitor { get }
    var journal: WriteJournal { get }
    var replayWaits: ReplayWaits { get set }

    func post(_ message: LeaseMessage, to peer: NodeID)
    func announceReplay()
    func mayReplay(_ node: NodeID, after time: Int64) -> Bool
}

/// For `AbsenceTracker` and `DroppedHints`.
protocol AbsenceContext: MemberContext {
    var identity: UUID? { get }
    var membership: Membership { get }
    var adoption: SchemaAdoption { get }
    var gossip: GossipDriver { get }
    var clocks: ClockMonitor { get }
}

/// For `StaleRanges`, which compares this node's rows with those of other replicas.
protocol StaleRangeContext: AbsenceContext {
    var absences: AbsenceTracker { get }

    func isStale(_ peer: NodeID) -> Bool
    func request(_ bounds: KeyBounds, of table: TableSchema, rowsMax: Int, now: Int64?) -> ReadRequest
    func throttle(_ byteCount: Int) async
    func setAside(_ ranges: [UUID: [TokenRange]]) async -> AdministrationError?
}

/// For `RepairScheduler` and `HoldVerifier`, which start repairs.
protocol RepairStartContext: MemberContext {
    var settings: ClusterSettings { get }
    var absences: AbsenceTracker { get }

    func repair(
        _ purpose: String,
        keyspace: String?,
        tables: [String],
        _ options: RepairRun.Options,
        _ ranges: @escaping @Sendable (ReplicaMap) -> [TokenRange],
        _ done: @escaping @Sendable (TransferProgress, String?) -> Void
    )
}

/// For `RepairProofs`.
protocol ProofContext: MemberContext {
    var settings: ClusterSettings { get }
    var metadata: ClusterMetadata { get }
    var membership: Membership { get }
    var gossip: GossipDriver { get }
}

/// For `RangeTransfer`.
protocol TransferContext: MemberContext {
    func adoptClocks(of keyspaces: [String], lost: [NodeID]) async -> String?
    func drainVotes(in keyspaces: [String], lost: [NodeID]) async -> String?
}

/// For `RepairRun`, which transfers rows and reports each repaired range.
protocol RepairRunContext: TransferContext, ProofContext {
    var absences: AbsenceTracker { get }
    var proofs: RepairProofs { get }
    var repairs: RepairScheduler { get }

    func areRows(of table: TableSchema, in range: TokenRange, containedIn others: [NodeID], isMutual: Bool) async -> Bool
}

/// For `Leftovers`, which looks for rows outside this node's ranges.
protocol LeftoverContext: MemberContext {
    var membership: Membership { get }
    var adoption: SchemaAdoption { get }
    var foundedAt: Int64 { get }

    func announce(_ findings: [LeftoverFinding.Kind: Set<UUID>])
    func hasRows(of table: TableSchema, in ranges: [TokenRange]) async -> Bool
    func areRows(of table: TableSchema, in range: TokenRange, containedIn others: [NodeID], isMutual: Bool) async -> Bool
    func replicasLackRows(of table: TableSchema, in ranges: [TokenRange]) async throws -> Bool
    func setUnprovenRowsAside(of tables: [TableSchema]) async -> AdministrationError?
}

/// For `FitnessMonitor`, which runs on the first shard.
protocol FitnessContext: MemberContext {
    func diskOutage(of member: NodeID) -> MemberOutage?
}
