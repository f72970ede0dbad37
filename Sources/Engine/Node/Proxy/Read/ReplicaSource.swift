// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Cluster
package import Model

/// The replicas that a read asks, and how many of them must answer: key ranges in, merged rows out.
package struct ReplicaSource: Sendable {
    package typealias Completion = @Sendable (Result<MergedAnswers, ProxyError>) -> Void

    package let coordinator: Coordinator
    /// Where the keyspace's rows were when the request began.
    package let map: ReplicaMap
    package private(set) var level: Consistency
    private(set) var preference: ReplicaPreference?
    /// Whether only this node's store is read.
    package let isOwnStore: Bool

    /// Nil if this node's store alone has the keyspace's rows.
    ///
    /// - Parameter shard: the one on whose executor the call is made, if that is known. It spares a lock.
    package init?(
        of keyspace: String,
        at level: Consistency,
        _ node: Node,
        on shard: Shard? = nil,
        preference: ReplicaPreference? = nil
    ) {
        guard let coordinator = node.coordinator, let placement = node.placement(of: keyspace, on: shard) else { return nil }
        self.coordinator = coordinator
        self.level = level
        self.preference = preference
        map = placement.map
        isOwnStore = false
    }

    /// For a scan of rows that this node's store alone has; nil unless its shards are interleaved, so that they must be merged.
    package init?(interleavedOn node: Node) {
        guard node.shardMap.isInterleaved, let coordinator = node.coordinator else { return nil }
        self.coordinator = coordinator
        (level, preference, isOwnStore) = (.one, nil, true)
        map = ReplicaMap(.local, nodes: [], local: coordinator.local)
    }

    /// The timeouts.
    package var options: CoordinatorOptions { coordinator.options }

    /// Whether this node's own rows of a token are answer enough.
    package func isHere(_ token: Token) -> Bool {
        (level == .one || level == .localOne) && hasLocalReplica(of: token)
            && coordinator.peers.fitness(of: coordinator.local) == .fit
    }

    /// Whether requests may set `view`.
    package var keepsViews: Bool { isOwnStore || coordinator.node.isEnabled(.keptViews) }

    /// Whether requests may set `isProjected`.
    package var projectsScans: Bool { coordinator.node.isEnabled(.replicaProjections) }

    /// The same for another attempt, which asks the replicas that have failed last; nil if one has failed for good a second time.
    package func avoiding(_ failures: [ReplicaFailure]) -> ReplicaSource? {
        guard !failures.isEmpty else { return self }
        var next: ReplicaPreference = preference ?? ReplicaPreference(ranks: [:])
        guard !failures.contains(where: { $0.failure.isLasting && next.avoided.contains($0.id) }) else { return nil }
        next.avoided.formUnion(failures.map(\.id))
        var source: ReplicaSource = self
        source.preference = next
        return source
    }

    package func hasLocalReplica(of token: Token) -> Bool { map.replicas(of: token).natural.contains(coordinator.local) }

    /// Reads a key range as far as it has the same replicas as its first key. The level must not be serial.
    ///
    /// `completion` runs on the shard that owns that key.
    package func read(_ request: ReadRequest, of table: TableSchema, completion: @escaping Completion) {
        let token: Token = request.bounds.lower.withView { Key.token(of: $0) }
        let shard: Shard = coordinator.node.shard(of: token)
        guard shard.executor.isCurrent else { return shard.executor.execute { read(request, of: table, completion: completion) } }
        guard !isOwnStore else { return readOwnStore(request, completion: completion) }
        coordinator.read(request, of: table, token: token, in: table.keyspace, level, owner: shard, preference: preference) {
            result in
            completion(result.mapError { .replicaRead($0) })
        }
    }

    /// Reads on from the views in which an earlier answer has ended, up to the end of that token. A failure may be `.viewLost`.
    func read(_ request: ReadRequest, from views: [ViewClaim], of table: TableSchema, completion: @escaping Completion) {
        var rest: ReadRequest = request
        rest.view = .read(views.map(\.kept))
        let token: Token = request.bounds.lower.withView { Key.token(of: $0) }
        rest.bounds = request.bounds.limited(to: TokenRange(token, token))
        let cut: [UInt8]? = rest.bounds.upper == request.bounds.upper ? nil : rest.bounds.upper
        read(rest, of: table) { result in completion(result.map { rows in cut.map(rows.ending) ?? rows }) }
    }

    private func readOwnStore(_ request: ReadRequest, completion: @escaping Completion) {
        let local: NodeID = coordinator.local
        coordinator.replica.read(request, RequestTerms(epoch: .max, isLocal: true)) { result in
            switch result {
            case .success(let answer):
                var rows = MergedAnswers(entries: .answer(answer.data?.mutation ?? []), horizon: answer.data?.horizon)
                rows.usages = ReplicaUsage(answer, of: local).map { [$0] } ?? []
                (rows.work, rows.rowCount) = (answer.data?.work ?? 0, answer.data?.rowCount ?? 0)
                if let id = answer.view { rows.views = [coordinator.viewClaims.claim(id, on: local, coordinator)] }
                completion(.success(rows))
            case .failure(let failure) where failure.reason == .incompatibleSchema: completion(.failure(.tableDropped))
            case .failure(let failure) where request.view?.kept != nil:
                completion(.failure(.replicaRead(.viewLost([ReplicaFailure(local, failure)]))))
            case .failure(let failure):
                let outcome = ReplicaOutcome.failure(
                    received: 0,
                    required: 1,
                    failures: [ReplicaFailure(local, failure)],
                    hasData: false
                )
                completion(.failure(.replicaRead(.outcome(outcome))))
            }
        }
    }

    /// Leaves a quorum with all conditional writes to a partition, and gives the source that reads them. The level must be serial.
    package func settle(
        _ partition: [UInt8],
        of table: TableSchema,
        completion: @escaping @Sendable (Result<ReplicaSource, ProxyError>) -> Void
    ) {
        coordinator.node.shard(ofKey: partition).run { shard in
            var operation: PaxosOperation = serialRead([], in: partition, of: table, timeout: options.casTimeout)
            operation.confirmsLastCommit = true
            operation.lossesBeforeTurn = 1
            coordinator.perform(operation, in: table.keyspace, owner: shard) { result in
                guard case .finished(.read, _) = result else { return completion(.failure(ProxyError(result))) }
                var quorum: ReplicaSource = self
                quorum.level = quorumLevel
                completion(.success(quorum))
            }
        }
    }

    private var quorumLevel: Consistency { level == .serial ? .quorum : .localQuorum }

    private func serialRead(
        _ requests: [ReadRequest],
        in partition: [UInt8],
        of table: TableSchema,
        timeout: UInt64
    ) -> PaxosOperation {
        PaxosOperation(
            table: table,
            partition: partition,
            reads: requests,
            serial: level,
            level: quorumLevel,
            timeout: timeout,
            decide: nil
        )
    }

    /// Reads key ranges of one partition in one round of Paxos, which also finishes pending conditional writes.
    ///
    /// If the rows have many bytes, only the first ranges are answered, but one at least.
    func readSerially(
        _ requests: [ReadRequest],
        of table: TableSchema,
        timeout: UInt64,
        completion: @escaping @Sendable (Result<[MergedAnswers], ProxyError>) -> Void
    ) {
        let partition: [UInt8] = requests[0].bounds.lower.withView { Key.partition(of: $0).array }
        coordinator.node.shard(ofKey: partition).run { shard in
            var operation: PaxosOperation = serialRead(requests, in: partition, of: table, timeout: timeout)
            operation.mayPeek = true
            coordinator.perform(operation, in: table.keyspace, owner: shard) { result in
                guard case .finished(.read, let rows) = result, !rows.isEmpty else {
                    return completion(.failure(ProxyError(result)))
                }
                guard rows.allSatisfy({ $0.omission < .existence }) else {
                    return readSerially(requests.map(\.untrimmed), of: table, timeout: timeout, completion: completion)
                }
                completion(.success(rows))
            }
        }
    }
}
