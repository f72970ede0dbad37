// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// The notices that one shard has for other nodes. Those that no close waits for share a message.
final class RecordNotices: @unchecked Sendable {  // Owner: the shard's executor.
    /// In nanoseconds. It is far below the time after which a voter asks about a record.
    private static let delay: UInt64 = 20_000_000

    @ShardOwned private var waiting: [NodeID: [RecordMessage.Notice]] = [:]
    @ShardOwned private var isTimed: Bool = false

    func add(_ notice: RecordMessage.Notice, for id: NodeID, isUrgent: Bool, _ coordinator: Coordinator, _ shard: Shard) {
        guard !isUrgent else { return coordinator.send(.notices([notice]), request: 0, to: id, coordinator.routes(shard).view) }
        waiting[id, default: []].append(notice)
        guard !exchange(&isTimed, with: true) else { return }
        shard.executor.schedule(after: Self.delay) { [self] in
            isTimed = false
            for (id, notices) in exchange(&waiting, with: [:]).sorted(by: { $0.key < $1.key }) {
                coordinator.send(.notices(notices), request: 0, to: id, coordinator.routes(shard).view)
            }
        }
    }
}

extension Coordinator {
    /// - Parameter request: 0 for notices, which need no epoch either.
    func send(_ message: RecordMessage, request: UInt64, to id: NodeID, _ view: ClusterView) {
        guard let address = view.address(of: id) else { return }
        var writer: ByteWriter = ByteWriter(capacity: 512)
        InternodeMessage.Header(.record, request: request, epoch: request == 0 ? 0 : view.epoch).append(to: &writer)
        message.append(to: &writer)
        messenger.network.send(writer.view, to: address)
        extendLifetime(writer)
    }

    /// The replicas that should vote for a record; nil if too few can be reached.
    ///
    /// - Parameters:
    ///   - failed: those that have failed at an earlier attempt. They are left out if that will last, and otherwise come last.
    func voters(of groups: [[NodeID]], in view: ClusterView, failed: [ReplicaFailure], isDeletion: Bool) -> [NodeID]? {
        let (silent, unfit): ([NodeID], [NodeID]) = (peers.silentNodes, peers.unfitNodes)
        let candidates: [VoterScores.Candidate] = RecordMachine.Quorum(groups).members.compactMap { id in
            guard id == local || peers.isReachable(id), !failed.contains(where: { $0.id == id && $0.failure.isLasting }) else {
                return nil
            }
            let isUnfit: Bool = unfit.contains(id) && !(isDeletion && peers.fitness(of: id) == .diskFull)
            let isSuspect: Bool = isUnfit || silent.contains(id) || failed.contains { $0.id == id }
            return VoterScores.Candidate(id, isNear: view.dataCenter(of: id) == view.localDataCenter, isSuspect: isSuspect)
        }
        let now: UInt64 = node.environment.clock.monotonicNanoseconds()
        return voterScores.withLock { $0.voters(of: groups, among: candidates, local: local, at: now) }
    }

    /// Whether the replicas that have not been late or silent are a majority of each group.
    ///
    /// - Parameter acceptsLate: whether only silence counts.
    func hasPromptVoters(of groups: [[NodeID]], in view: ClusterView, acceptsLate: Bool = false) -> Bool {
        let quorum: RecordMachine.Quorum = RecordMachine.Quorum(groups)
        let (silent, now): ([NodeID], UInt64) = (peers.silentNodes, node.environment.clock.monotonicNanoseconds())
        let usable: [NodeID] = quorum.members.filter { ($0 == local || peers.isReachable($0)) && !silent.contains($0) }
        return quorum.isMet(by: voterScores.withLock { scores in usable.filter { acceptsLate || !scores.isDemoted($0, at: now) } })
    }
}
