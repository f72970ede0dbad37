// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Environment
internal import Model
internal import Node

/// Plain statements on tables with `transactional_mode` or `cdc`.
extension QueryProcessor {
    /// Reads named partitions in the order of transactions.
    func selectSerially(
        _ plan: SelectPlan,
        _ statement: PreparedStatement,
        _ parameters: QueryParameters,
        _ origin: StatementOrigin,
        _ completion: @escaping Completion
    ) throws(CQLError) {
        guard plan.restrictions.namesOnePartition else {
            return try transact(TransactionPlan(select: plan), statement, parameters, origin, completion)
        }
        let shard: Shard = origin.shard ?? node.shards[0]
        let time = clock.next()
        try compute(origin, completion) { [self] (_) throws(CQLError) in
            try bind(statement, parameters, time: time) { (bindings) throws(CQLError) in
                try plan.restrictions.partitions(plan.table, bindings)
            }
        } then: { [self] keys in
            Task(executorPreference: shard.executor) { [self] in
                do throws(ProxyError) {
                    for key in keys { try await proxy.awaitUnlock(of: VersionedPartition(plan.table, key, in: node.schema)) }
                } catch {
                    return completion(StatementOutcome(.failure(CQLError(tracked: error, writing: nil, proxy))))
                }
                shard.run { [self] _ in
                    do throws(CQLError) {
                        try selectAtomically(plan, statement, parameters, at: time, origin, completion)
                    } catch {
                        completion(StatementOutcome(.failure(error)))
                    }
                }
            }
        }
    }

    /// Reads one partition. If that takes several steps, it starts over as a transaction, which notices writes between them.
    private func selectAtomically(
        _ plan: SelectPlan,
        _ statement: PreparedStatement,
        _ parameters: QueryParameters,
        at time: Int64,
        _ origin: StatementOrigin,
        _ completion: @escaping Completion
    ) throws(CQLError) {
        var serial = parameters
        serial.consistency = .serial
        var atomic = origin
        atomic.readsAtomically = true
        atomic.functionTime = time
        try selectRows(plan, statement, serial, atomic) { [self] outcome in
            guard case .failure(let error) = outcome.result, error == .notAtomic else { return completion(outcome) }
            (origin.shard ?? node.shards[0]).executor.execute { [self] in
                do throws(CQLError) {
                    try transact(TransactionPlan(select: plan), statement, parameters, origin, completion)
                } catch {
                    completion(StatementOutcome(.failure(error)))
                }
            }
        }
    }

    func transact(
        _ plan: TransactionPlan,
        _ statement: PreparedStatement,
        _ parameters: QueryParameters,
        _ origin: StatementOrigin,
        _ completion: @escaping Completion
    ) throws(CQLError) {
        try compute(origin, completion) { [self] (_) throws(CQLError) in
            try TransactionBody(plan, statement, parameters, self)
        } then: {
            TransactionExecution($0, origin, completion).start()
        }
    }
}

extension PartitionWrite {
    /// Every write of one partition is a compare-and-set, with a condition or without.
    func writeTracked() {
        let shard: Shard = processor.node.shard(of: partition.withView { Key.token(of: $0) })
        Task(executorPreference: shard.executor) {
            let outcome: Result<ConditionalWrite, CQLError>
            do throws(ProxyError) {
                let result: UpdateResult<ConditionalWrite> = try await processor.proxy.compareAndSet(
                    versioned: self,
                    options: UpdateOptions(tracked: consistency)
                )
                if let error = result.unconfirmed { throw error }
                outcome = .success(result.value)
            } catch {
                outcome = .failure(CQLError(tracked: error, writing: UpdateOptions(tracked: consistency).commit, processor.proxy))
            }
            finish(outcome)
        }
    }
}

extension UpdateOptions {
    /// Closed times and versions rely on majorities of all replicas, so no level below `QUORUM` is used.
    init(tracked level: Consistency) {
        self.init()
        (commit, durable) = (level == .all ? .all : .quorum, true)
    }
}

extension CQLError {
    /// No client gets it; see `StatementOrigin.readsAtomically`.
    static var notAtomic: CQLError { CQLError(.server, "the read needs more than one step") }

    static var droppedTable: CQLError { .invalid("unconfigured table: the table was dropped or truncated meanwhile") }

    /// - Parameter commit: nil for a read.
    fileprivate init(tracked error: ProxyError, writing commit: Consistency?, _ proxy: StorageProxy) {
        switch error {
        case .tableDropped: self = .droppedTable
        case .staleSchema: self.init(.overloaded, error.description)
        case .locked:
            let answers: Answers = Answers(.serial, 0, 1)
            self.init(
                commit == nil ? .readTimeout(answers, dataPresent: false) : .writeTimeout(answers, .cas),
                "timed out while a transaction had locked the partition; nothing was changed"
            )
        default: self.init(error, .serial, writing: commit == nil ? nil : .cas, commit: commit, proxy)
        }
    }
}
