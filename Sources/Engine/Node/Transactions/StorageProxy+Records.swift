// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

extension StorageProxy {
    /// Writes some parts as one record: in the log of a lone node, or at the replicas of a cluster.
    func commit(_ source: any CommitSource, as kind: CommitKind, options: UpdateOptions) async -> CommitEnding {
        if isAlone { return await LocalCommit.run(source, as: kind, options: options, on: node) }
        guard let coordinator = node.coordinator, (0..<source.count).allSatisfy({ writesRecords(to: source.table(at: $0)) }) else {
            return .declined
        }
        var options: UpdateOptions = options
        options.fencesIndexes = true
        return await RecordCommit(source, as: kind, options: options, self, coordinator).run()
    }

    /// The outcome of a transaction whose parts are one record, which is aborted unless it has its receipt.
    ///
    /// The receipt is one of the parts, and the record holds only if there is none. So an abort that is stored here keeps it out.
    func outcome(ofRecord id: [UInt8], in tracked: TrackedKeyspace) async -> GroupOutcome {
        let row: RowKey = tracked.lockRow(of: tracked.home(of: id))
        let storesAbort: Bool = !node.environment.planted.contains(.abortWithoutReceipt)
        let update: CompareAndSet<GroupReply> = CompareAndSet([row], isDeletion: true) { fragments, timestamp in
            do throws(MalformedBytes) {
                let (effect, reply): GroupRules.Result = GroupRules.recover(found: try TrackedKeyspace.record(in: fragments[0]))
                return .write(storesAbort ? try tracked.mutation(of: effect, at: row.key, timestamp: timestamp) : [], reply)
            } catch {
                return .keep(.failed)
            }
        }
        do throws(ProxyError) {
            var result: UpdateResult<GroupReply>?
            for attempt in 0..<3 where result == nil {
                let options: UpdateOptions = UpdateOptions()
                let outcome = await node.proxy.waitingForLocks([update], node.proxy.compareAndSet([update]), options: options)[0]
                if case .failure(let error) = outcome, error.kind == .tableDropped { return .aborted(nil) }
                if case .failure(.paxos(.unknown)) = outcome, attempt < 2 { continue }
                result = try outcome.get()
            }
            if let error = result?.unconfirmed { throw error }
            if result?.value == .aborted { return .aborted(nil) }
            guard case .committed(let time, _) = result?.value else { throw .paxos(.unknown(received: 0, required: 1)) }
            try await awaitParts(ofCommitAt: time, home: tracked.locks.keyspace)
            return .committed(at: time)
        } catch {
            return .unknown(error)
        }
    }

    /// A receipt may be applied before the other parts. It does not name their databases, so any with other replicas may have some.
    private func awaitParts(ofCommitAt time: Int64, home: String) async throws(ProxyError) {
        try await close(time, in: home)
        let groups: Set<[NodeID]> = Set(replicaGroups(of: home))
        for keyspace in TrackedKeyspace.all(in: node.schema).keys.sorted() where !groups.isSuperset(of: replicaGroups(of: keyspace))
        {
            do throws(ProxyError) {
                try await close(time, in: keyspace)
            } catch {
                // Nobody can read that database at a majority either.
                guard error.kind == .unavailable || error.kind == .tableDropped else { throw error }
            }
        }
    }

    /// Ends the promises and locks that Paxos has left in some partitions of collections, so that replicas vote for them again.
    ///
    /// They are from before the feature level was raised, or from a lone node's large commit.
    func settlePaxos(at rows: [RowKey]) async throws(ProxyError) {
        let candidates: [Settlement.Candidate] = rows.map {
            .init(table: $0.table, partition: $0.key.withView { Key.partition(of: $0).array })
        }
        await Settlement(self).run(candidates)
        for (keyspace, candidates) in Dictionary(grouping: candidates, by: \.table.keyspace).sorted(by: { $0.key < $1.key }) {
            let tracked: TrackedKeyspace? = TrackedKeyspace(keyspace, in: node.schema)
            let updates: [CompareAndSet<Bool>] = candidates.map { candidate in
                let partition: TablePartition = TablePartition(candidate.table.storageID, candidate.partition)
                let lock: RowKey? = candidate.table.name == TableSchema.receiptsName ? nil : tracked?.lockRow(of: partition)
                // Only a commit ends a promise, and only a value with bytes is committed.
                var empty: MutationWriter = MutationWriter()
                empty.begin(table: partition.storageID)
                let row: RowKey = lock ?? RowKey(candidate.table, candidate.partition + [Key.clustered, Key.endRow])
                var update: CompareAndSet<Bool> = CompareAndSet([row], isDeletion: true) { [empty = empty.bytes.array] rows, _ in
                    guard lock != nil, rows[0] != nil else { return .write(empty, false) }
                    do throws(MalformedBytes) {
                        if try TrackedKeyspace.record(in: rows[0])?.group == nil { return .write(empty, false) }
                    } catch {}
                    return UpdateDecision(mutation: [], value: true, leavesLock: true)
                }
                update.lockedTable = candidate.table
                return update
            }
            let outcomes: [CompareAndSet<Bool>.Outcome] = await compareAndSet(updates)
            for case .failure(let error) in outcomes where error.kind == .unavailable || error.kind == .tableDropped { throw error }
            // The group of a lock may still be running, and a rival may be settling too.
            if outcomes.contains(where: { (try? $0.get())?.value != false }) { await backOff(attempt: 4) }
        }
    }
}
