// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// A read of rows by their whole keys (`StorageProxy.read`).
struct KeyRead: Sendable {
    typealias Row = Result<[UInt8]?, ProxyError>

    private static let rowsPerTurn = 1024
    /// How many rows' blocks are requested together when one row has to wait for the disk.
    static let prefetchCount = 32

    let proxy: StorageProxy
    let keys: [[UInt8]]
    let table: TableSchema
    let level: Consistency
    let isDurable: Bool

    /// Reads the keys that one shard owns.
    ///
    /// Call it on the shard's executor.
    @Sendable func start(_ indices: [Int], on shard: Shard, _ batch: ShardedBatch<Row>) {
        guard let coordinator = proxy.coordinator(of: table.keyspace, on: shard) else {
            return readLocally(indices[...], on: shard, batch)
        }
        batch.runConcurrently(indices[...], on: shard) { index, done in
            let key = keys[index]
            readReplicas(key, coordinator, on: shard) { result in
                done(
                    result.flatMap { answers in
                        Result { () throws(StorageError) in try answers.withRow(key) { $0?.array } }.mapError { .storage($0) }
                    }
                )
            }
        }
    }

    private func readLocally(_ indices: ArraySlice<Int>, on shard: Shard, _ batch: ShardedBatch<Row>) {
        let measured = shard.store.beginRead(of: shard.store.table(storageID: table.storageID))
        shard.store.read { () throws(StorageError) in
            try readAvailable(indices.prefix(Self.rowsPerTurn), from: .shard(shard))
        } done: { result in
            shard.store.endRead(measured)
            switch result {
            case .failure(let error): batch.finish(indices) { _ in .failure(.storage(error)) }
            case .success(let rows):
                let (read, rest) = (indices.prefix(rows.count), indices.dropFirst(rows.count))
                if !rest.isEmpty { shard.executor.execute { readLocally(rest, on: shard, batch) } }
                guard isDurable else { return batch.finish(read) { .success(rows[$0]) } }
                shard.store.whenDurable { error in
                    batch.finish(read) { offset in error.map { .failure(.storage($0)) } ?? .success(rows[offset]) }
                }
            }
        }
    }

    /// Reads rows up to the first that fails or has to wait for the disk.
    ///
    /// Throws only if that is the first of all.
    private func readAvailable(_ indices: ArraySlice<Int>, from lookup: RowLookup) throws(StorageError) -> [[UInt8]?] {
        var rows: [[UInt8]?] = []
        for index in indices {
            do throws(StorageError) {
                rows.append(try lookup.fragment(keys[index], of: table))
            } catch {
                guard rows.isEmpty else { break }
                for next in indices.dropFirst().prefix(Self.prefetchCount) { _ = try? lookup.fragment(keys[next], of: table) }
                throw error
            }
        }
        return rows
    }

    private func readReplicas(
        _ key: [UInt8],
        _ coordinator: Coordinator,
        on shard: Shard,
        done: @escaping @Sendable (Result<MergedAnswers, ProxyError>) -> Void
    ) {
        let timeout = proxy.limit(coordinator.options.readTimeout)
        let request = ReadRequest(row: key, of: table, now: proxy.node.environment.clock.secondsSinceEpoch(), timeout: timeout)
        guard level.isSerial else {
            let token = key.withView { Key.token(of: $0) }
            return coordinator.read(request, of: table, token: token, in: table.keyspace, level, owner: shard) { result in
                done(result.mapError { .replicaRead($0) })
            }
        }
        let operation = PaxosOperation(
            table: table,
            partition: key.withView { Key.partition(of: $0).array },
            reads: [request],
            serial: level,
            level: level == .serial ? .quorum : .localQuorum,
            timeout: timeout,
            decide: nil
        )
        coordinator.perform(operation, in: table.keyspace, owner: shard) { result in
            guard case .finished(.read, let answers) = result, let row = answers.first else {
                return done(.failure(ProxyError(result)))
            }
            done(.success(row))
        }
    }
}

extension ProxyError {
    /// The failure of a Paxos operation.
    ///
    /// Its `decide` must have given up only because the schema was stale.
    init(_ result: PaxosResult) {
        switch result {
        case .finished(let outcome, _): self = .paxos(outcome)
        case .overloaded(let limit): self = .replicaRead(.outcome(.overloaded(limit: limit)))
        case .refused(let refusal): self = .replicaRead(refusal)
        case .abandoned: self = .staleSchema
        }
    }
}
