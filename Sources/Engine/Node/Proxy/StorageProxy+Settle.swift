// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
package import Model
internal import Storage

extension StorageProxy {
    /// How many partitions are settled at a time, and how often that may fail.
    private static let settlingMax: Int = 64
    private static let settlingFailuresMax: Int = 5
    /// More nanoseconds than a round waits in its partition's queue, apart from the round that runs before it.
    private static let queueTimeMax: UInt64 = 60_000_000_000

    /// Finishes or aborts every compare-and-set that is under way in some tables of one keyspace.
    ///
    /// Call it after a schema change that added an index. When it returns, each fenced write that was planned without the index is
    /// visible at a quorum or will never be applied. It needs a majority of each range (`PaxosSurvey`).
    package func settleWrites(to tables: [TableSchema]) async throws(ProxyError) {
        guard let keyspace = tables.first?.keyspace else { return }
        if let coordinator = node.coordinator, case let view = coordinator.view, !view.isAlone {
            if let open = await openPromises(of: tables, on: view.placement(of: keyspace)?.map, coordinator) {
                try await settle(open, coordinator)
            } else if let unconfirmed = await unconfirmedPromises(of: tables, coordinator) {
                try await settle(unconfirmed, coordinator)
            } else {
                try await compareStates(of: tables, in: keyspace, coordinator)
            }
        }
        // A lock or a latch is such a write too, and its part is applied later.
        guard TrackedKeyspace(keyspace, in: node.schema) != nil else {
            try await awaitLatches(in: keyspace)
            if tables.contains(where: writesRecords) { try await drainVotes(in: keyspace) }
            return
        }
        // After a forced removal, a majority may not know of the times that were closed with the lost node.
        if let coordinator = node.coordinator {
            let owners: [NodeID] = coordinator.view.nodes.filter(\.state.ownsTokens).map(\.id)
            for answer in await coordinator.messenger.askResponsive(owners, .read, for: ClockAnswer.self).values {
                node.clock.raise(to: answer.clock)
            }
        }
        try await drain(keyspace)
    }

    package func settleWrites(to table: TableSchema) async throws(ProxyError) { try await settleWrites(to: [table]) }

    /// The partitions in which any replica has an open promise; nil unless all replicas tell.
    private func openPromises(of tables: [TableSchema], on map: ReplicaMap?, _ coordinator: Coordinator) async -> [TablePartition]?
    {
        let replicas: [NodeID] = Set(map?.ranges.flatMap { $0.replicas.natural + $0.replicas.pending } ?? []).sorted()
        guard replicas.allSatisfy(coordinator.peers.isReachable) else { return nil }
        let survey = PaxosSurvey(timeout: coordinator.options.rangeTimeout / 1000, storageIDs: tables.map(\.storageID))
        let messages: [NodeID: InternodeMessage] = await withUnsafeContinuation { continuation in
            coordinator.messenger.askResponsive(replicas, .survey, survey.bytes) { continuation.resume(returning: $0) }
        }
        let answers: [PaxosSurveyAnswer] = messages.values.compactMap {
            $0.kind == .surveyAnswer ? try? PaxosSurveyAnswer(decoding: $0.body) : nil
        }
        // The request has carried the epoch of a later view, if there is one.
        guard answers.count == replicas.count, coordinator.view.placement(of: tables[0].keyspace)?.map === map else { return nil }
        return Set(answers.flatMap(\.findings).map(\.partition)).sorted()
    }

    /// The partitions in which a replica of some majority has an unconfirmed promise; nil if they are unknown or too many.
    private func unconfirmedPromises(of tables: [TableSchema], _ coordinator: Coordinator) async -> [TablePartition]? {
        guard tables.contains(where: Confirmations.areWanted) else { return nil }
        let timeout = coordinator.options.rangeTimeout
        let survey = PaxosSurvey(timeout: timeout / 1000, storageIDs: tables.map(\.storageID), wantsUnconfirmed: true)
        let result: (answers: [NodeID: PaxosSurveyAnswer], view: ClusterView)? =
            try? await askMajorities(.survey, survey.bytes, in: tables[0].keyspace, timeout: timeout)
        guard let answers = result?.answers.values, answers.allSatisfy({ $0.next == nil }) else { return nil }
        return Set(answers.flatMap(\.findings).map(\.partition)).sorted()
    }

    /// Reads the states of a majority page by page, and settles the partitions in which they show an open promise or differ.
    private func compareStates(of tables: [TableSchema], in keyspace: String, _ coordinator: Coordinator) async throws(ProxyError) {
        let timeout: UInt64 = coordinator.options.rangeTimeout
        var survey = PaxosSurvey(
            timeout: timeout / 1000,
            storageIDs: tables.map(\.storageID),
            start: KeyBounds(TokenRange.all).lower
        )
        while survey.start != nil {
            let page: (answers: [NodeID: PaxosSurveyAnswer], view: ClusterView)? =
                try await askMajorities(.survey, survey.bytes, in: keyspace, timeout: timeout)
            guard let (answers, view) = page, let map = view.placement(of: keyspace)?.map else { return }
            // Only up to there have all of them answered.
            survey.start = answers.values.compactMap(\.next).min { $0.lexicographicallyPrecedes($1) }
            var findings: [TablePartition: [NodeID: PaxosSurveyAnswer.Finding]] = [:]
            for (id, answer) in answers {
                for finding in answer.findings { findings[finding.partition, default: [:]][id] = finding }
            }
            let unsettled: [TablePartition] = findings.compactMap { partition, found in
                if let next = survey.start, !PaxosStore.key(partition.key, partition.storageID).lexicographicallyPrecedes(next) {
                    return nil
                }
                let replicas: ReplicaSet = map.replicas(of: partition.key.withView { Key.token(of: $0) })
                return PaxosSurvey.isUnsettled(found, groups: replicas.groups) ? partition : nil
            }
            try await settle(unsettled.sorted(), coordinator)
        }
    }

    private func settle(_ partitions: [TablePartition], _ coordinator: Coordinator) async throws(ProxyError) {
        var open: ArraySlice<TablePartition> = partitions[...]
        var failureCount: Int = 0
        while !open.isEmpty {
            let batch: ArraySlice<TablePartition> = open.prefix(Self.settlingMax)
            let failed: Collected<[TablePartition]> = Collected([])
            let error: ProxyError? = await withUnsafeContinuation { continuation in
                let gate = Countdown<ProxyError>(batch.count) { continuation.resume(returning: $0) }
                for partition in batch {
                    settle(partition, coordinator) { error in
                        if error != nil { failed.change { $0.append(partition) } }
                        gate.finish(error)
                    }
                }
            }
            open = open.dropFirst(batch.count)
            open.append(contentsOf: failed.value.sorted())
            failureCount = error == nil ? 0 : failureCount + 1
            let isLate: Bool = node.environment.clock.monotonicNanoseconds() >= deadline
            // The writers of a busy partition may outbid the round.
            if let error, error.kind == .unavailable || isLate || failureCount > Self.settlingFailuresMax { throw error }
        }
    }

    private func settle(_ partition: TablePartition, _ coordinator: Coordinator, done: @escaping @Sendable (ProxyError?) -> Void) {
        let caller = Once(done)
        node.shard(ofKey: partition.key).run { shard in
            // The round may serve others too, so the deadline ends only the wait for it.
            // A deadline that is further away than the wait can last needs no timer.
            if case let time = limit(.max), time < Self.queueTimeMax + 10 * coordinator.options.casTimeout {
                shard.executor.schedule(after: time) { caller.call(.paxos(.timeout(received: 0, required: 1, contended: 0))) }
            }
            SettlingRound.settle(partition, for: caller, coordinator, shard)
        }
    }
}
