// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

extension StorageProxy {
    /// `settleWrites` for a cluster that has no surveys yet. It needs all nodes, and scans their states.
    func settleOnAllNodes(_ table: TableSchema, _ coordinator: Coordinator) async throws(ProxyError) {
        let members = coordinator.view.nodes.filter { $0.state.ownsTokens || $0.state.isUnderWay }.map(\.id)
        let aliveCount = members.count { coordinator.peers.isReachable($0) }
        guard aliveCount == members.count else { throw .paxos(.unavailable(required: members.count, alive: aliveCount)) }
        for member in members {
            var search = UndecidedWrites(table: table, member: member, proxy: self, coordinator: coordinator)
            while let partitions = try await search.next() {
                _ = try await read(partitions.map { $0 + [Key.clustered, Key.endRow] }, of: table, at: .serial)
            }
        }
    }
}

/// Searches one node's Paxos states for the partitions of a table that have an unfinished proposal.
private struct UndecidedWrites: Sendable {
    let table: TableSchema
    let member: NodeID
    let proxy: StorageProxy
    let coordinator: Coordinator
    /// The first key of `system.paxos` that has not been searched; nil at the end.
    var lower: [UInt8]? = KeyBounds(TokenRange(.min, .max)).lower

    /// The partitions in the next page, which may be none; nil after the last page.
    mutating func next() async throws(ProxyError) -> [[UInt8]]? {
        guard let lower else { return nil }
        var request = ReadRequest(
            storageID: PaxosStore.table.storageID,
            bounds: KeyBounds(lower: lower, upper: []),
            rowsMax: 256,
            workMax: 1 << 18,
            now: coordinator.node.environment.clock.secondsSinceEpoch(),
            timeout: coordinator.options.rangeTimeout / 1000
        )
        request.conditions = PaxosStore.conditions(forProposalsOf: table)
        guard let message = await ask(request) else {
            throw .replicaRead(.outcome(.timeout(received: 0, required: 1, hasData: false)))
        }
        guard message.kind == .readAnswer else {
            let failures = [ReplicaFailure(member, RequestFailure(answer: message))]
            throw .replicaRead(.outcome(.failure(received: 0, required: 1, failures: failures, hasData: false)))
        }
        var partitions: [[UInt8]] = []
        do throws(MalformedBytes) {
            let data = try request.answer(decoding: message.body).data
            self.lower = data?.horizon.map { $0 + [0] }
            try MutationReader.forEachChecked(of: data?.mutation ?? []) { (_, key, value) throws(MalformedBytes) in
                if try PaxosStore.state(value, now: request.now).hasUnfinished { partitions.append(Key.partition(of: key).array) }
            }
        } catch {
            throw .replicaRead(.malformed(member, error))
        }
        return partitions
    }

    /// The request carries this node's epoch, so the member answers only once it has the schema, and with it the fence.
    private func ask(_ request: ReadRequest) async -> InternodeMessage? {
        await completion { done in ask(request, restarts: 0) { done($0) } }
    }

    private func ask(_ request: ReadRequest, restarts: Int, done: @escaping @Sendable (InternodeMessage?) -> Void) {
        let owner: Shard = coordinator.node.shards[0]
        let round = Round(of: [member], coordinator.view, coordinator.messenger, owner: owner) { answers in
            guard let (message, address) = answers[member], RequestFailure(answer: message).reason == .staleEpoch,
                restarts < Coordinator.restartsMax
            else { return done(answers[member]?.message) }
            coordinator.messenger.retry(message, from: address, owner: owner) { ask(request, restarts: restarts + 1, done: done) }
        }
        round.ask(.read, request.bytes, timeout: proxy.limit(coordinator.options.rangeTimeout))
    }
}
