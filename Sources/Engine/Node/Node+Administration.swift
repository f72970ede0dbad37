// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
package import Model
package import Storage

/// What tools ask of a running node. `done` is called on some thread of the node.
extension Node {
    /// Flushes tables' memtables as they are now.
    ///
    /// - Parameter tables: storage ids; one that is unknown, or gone meanwhile, is passed over.
    package func flush(
        _ tables: [UUID],
        done: @escaping @Sendable (StorageError?) -> Void
    ) {
        onEachTable(tables, { $0.flush($1, done: $2) }, done: done)
    }

    /// Flushes tables and merges all their SSTables.
    package func compact(
        _ tables: [UUID],
        done: @escaping @Sendable (StorageError?) -> Void
    ) {
        flush(tables) { [self] error in
            if let error { return done(error) }
            splitSharedFiles(of: tables) { [self] error in
                if let error { return done(error) }
                onEachTable(tables, { $0.compactAll($1, done: $2) }, done: done)
            }
        }
    }

    /// Like `compact`, but first renews the commit logs if they keep tombstones from being purged, which flushes all tables.
    package func compactFully(_ tables: [UUID], done: @escaping @Sendable (StorageError?) -> Void) {
        let isHeld = Collected(false)
        onEachTable(
            tables,
            { store, table, finish in
                store.flush(table) { error in
                    if store.logHoldsTombstones(of: table) { isHeld.change { $0 = true } }
                    finish(error)
                }
            },
            done: { [self] error in
                if let error { return done(error) }
                guard isHeld.value else { return compact(tables, done: done) }
                // On a full disk the logs stay, and the compaction is all the more needed.
                renewLogs(after: nil) { [self] _ in compact(tables, done: done) }
            }
        )
    }

    /// Switches off the compactions of tables that nobody asks for, or on again, until the next start.
    package func setCompaction(
        of tables: [UUID],
        isOn: Bool,
        done: @escaping @Sendable () -> Void
    ) {
        onEachTable(
            tables,
            { store, table, finish in
                store.setCompaction(of: table, isOn: isOn)
                finish(nil)
            },
            done: { _ in done() }
        )
    }

    /// Stops compactions by the ids of their tasks; `done` is called with those of them that can be stopped.
    package func stopCompactions(
        _ ids: Set<UUID>,
        done: @escaping @Sendable (Set<UUID>) -> Void
    ) {
        mapShards({ $0.store.stopCompactions(ids) }, done: { done(Set($0.joined())) })
    }

    /// Removes what tables have of tokens that other nodes own now, and begins the commit logs anew.
    ///
    /// - Parameter merges: whether files that have some of both are merged for their space.
    package func cleanUp(
        _ tables: [UUID],
        merges: Bool = true,
        done: @escaping @Sendable (StorageError?) -> Void
    ) {
        // Also before: after a crash in the middle no rebuild may pass over what is gone.
        noteRemovingRows()
        onEachTable(
            tables,
            { [self] store, table, finish in
                let keyspace = table.schema.keyspace
                // Asked on the shard: what it takes of tokens that it gets later comes later.
                let kept = { @Sendable [self, id = table.schema.storageID] () -> [TokenRange]? in
                    guard let control, let own = clusterView?.rangesKept(of: keyspace) else { return nil }
                    return control.lastCopies(of: id).reduce(own, TokenRange.union)
                }
                cleanUp(table, in: store, keeping: kept, merges: merges, done: finish)
            },
            done: { [self] error in
                noteRemovingRows()
                if error == nil { control?.note(.cleanedUp) }
                renewLogs(after: error, done: done)
            }
        )
    }

    /// Removes what tables have of some tokens, by storage id, as a cleanup does with those that other nodes own.
    ///
    /// - Parameter isWanted: asked on each shard before anything of a table goes; all of it stays if not.
    package func remove(
        _ ranges: [UUID: [TokenRange]],
        while isWanted: @escaping @Sendable () -> Bool,
        done: @escaping @Sendable (StorageError?) -> Void
    ) {
        guard !ranges.isEmpty else { return done(nil) }
        onEachTable(
            ranges.keys.sorted(),
            { [self] store, table, finish in
                let id = table.schema.storageID
                let gone = ranges[id] ?? []
                let kept = { @Sendable () -> [TokenRange]? in
                    guard isWanted() else { return nil }
                    return TokenRange.subtract([.all], gone)
                }
                cleanUp(table, in: store, keeping: kept, merges: false, done: finish)
            },
            done: { [self] error in renewLogs(after: error, done: done) }
        )
    }

    /// Begins the commit logs anew when tables have given up tokens: a replay would bring back what they had of them, perhaps
    /// when the tokens are this node's again and what deletes it is purged.
    ///
    /// - Parameter error: why not all is gone; the logs stay then.
    private func renewLogs(after error: StorageError?, done: @escaping @Sendable (StorageError?) -> Void) {
        guard error == nil else { return done(error) }
        onEachShard({ shard, finish in shard.store.renewLog(done: finish) }, done: done)
    }

    /// Removes what a table has of other tokens than `kept`. What was deleted from a view there is handed on before.
    private func cleanUp(
        _ table: TableStore,
        in store: ShardStore,
        keeping kept: @escaping @Sendable () -> [TokenRange]?,
        merges: Bool,
        done: @escaping @Sendable (StorageError?) -> Void
    ) {
        guard table.schema.view != nil else { return store.cleanUp(table, keeping: kept, merges: merges, done: done) }
        guard let known = kept() else { return done(nil) }
        // Of tokens that are lost from now on nobody has been told: they stay until the next time.
        let stays = { @Sendable () -> [TokenRange]? in
            kept().map { now in known.reduce(now) { TokenRange.union($0, $1) } }
        }
        handOnDeletions(in: table, store, outside: known) { error in
            if let error { return done(error) }
            store.cleanUp(table, keeping: stays, merges: merges, done: done)
        }
    }

    /// Hands on what was deleted from views, in ranges that others own now.
    package func handOnDeletions(of views: [UUID], done: @escaping @Sendable (StorageError?) -> Void) {
        onEachTable(
            views,
            { [self] store, view, finish in
                let own = coordinator?.view.rangesWritten(of: view.schema.keyspace)
                handOnDeletions(in: view, store, outside: own, done: finish)
            },
            done: done
        )
    }

    /// - Parameter kept: what stays this node's; all if nil.
    private func handOnDeletions(
        in table: TableStore,
        _ store: ShardStore,
        outside kept: [TokenRange]?,
        done: @escaping @Sendable (StorageError?) -> Void
    ) {
        guard table.schema.view != nil, let kept else { return done(nil) }
        let lost = TokenRange.subtract([.all], kept)
        store.handOnDeletions(of: table.schema.storageID, in: lost, done: done)
    }

    /// Reads all SSTables of tables and says which are damaged, by storage id, and what can be read of them.
    package func examine(_ tables: [UUID], done: @escaping @Sendable ([UUID: [SSTableSalvage]]) -> Void) {
        let found = Collected<[UUID: [SSTableSalvage]]>([:])
        onEachTable(
            tables,
            { store, table, finish in
                let id = table.schema.storageID
                store.examine(table) { reports in
                    for report in reports { found.change { $0[id, default: []].add(report) } }
                    finish(nil)
                }
            },
            done: { _ in done(found.value) }
        )
    }

    /// Writes damaged SSTables anew with all that can be read of them.
    ///
    /// - Parameters:
    ///   - damaged: their paths, by the storage id of their table.
    ///   - done: is called with what was written anew and what of it is lost, by storage id, and with why the rest wasn't.
    package func scrub(
        _ damaged: [UUID: Set<String>],
        done: @escaping @Sendable ([UUID: [SSTableSalvage]], StorageError?) -> Void
    ) {
        let found = Collected<[UUID: [SSTableSalvage]]>([:])
        // As for a cleanup.
        noteRemovingRows()
        onEachTable(
            damaged.keys.sorted(),
            { store, table, finish in
                let id = table.schema.storageID
                store.scrub(
                    table,
                    damaged[id] ?? [],
                    found: { report in found.change { $0[id, default: []].add(report) } },
                    done: finish
                )
            },
            done: { [self] error in
                noteRemovingRows()
                if found.value.values.joined().contains(where: { !$0.lost.isEmpty || $0.isLostWhole }) { control?.note(.lostRows) }
                done(found.value, error)
            }
        )
    }

    /// Refuses all writes from now on and flushes everything: nothing is to be replayed at the next start.
    package func drain(done: @escaping @Sendable (StorageError?) -> Void) {
        commits.stop { [self] in
            onEachShard { shard, finish in
                shard.records.stop(shard)
                shard.store.drain(done: finish)
            } done: { [self] error in
                drained.change { $0 = true }
                done(error)
            }
        }
    }

    /// Whether `drain` has ended.
    package var isDrained: Bool { drained.value }

    /// What the tables' data comes to, by storage id.
    package func measureTables(done: @escaping @Sendable ([UUID: TableMeasures]) -> Void) {
        let sums = Collected<[UUID: TableMeasures]>([:])
        onEachShard({ shard, finish in
            for table in shard.store.allTables {
                let own = shard.store.measures(table)
                sums.change { $0[table.schema.storageID, default: TableMeasures()].add(own) }
            }
            finish(nil)
        }, done: { _ in done(sums.value) })
    }

    /// Names the SSTables of a table that have something of a partition, and those that may and can't be read.
    ///
    /// - Parameters:
    ///   - table: its storage id.
    ///   - partition: what the partition's keys begin with.
    package func findSSTables(
        of table: UUID,
        having partition: [UInt8],
        done: @escaping @Sendable ([String]) -> Void
    ) {
        shard(ofKey: partition).run { shard in
            guard let store = shard.store.table(storageID: table) else { return done([]) }
            shard.store.findSSTables(of: store, having: partition, done: done)
        }
    }

    /// The bytes of each keyspace's SSTables. One that shards share is counted once.
    package func measureKeyspaces(done: @escaping @Sendable ([String: Int]) -> Void) {
        let sizes = Collected<[UInt64: (String, Int)]>([:])
        onEachShard({ shard, finish in
            let own = shard.store.allTables.flatMap { table in table.sstables.map { ($0.number, (table.schema.keyspace, $0.sizeOnDisk)) } }
            sizes.change { $0.merge(own) { known, _ in known } }
            finish(nil)
        }, done: { _ in done(Dictionary(sizes.value.values, uniquingKeysWith: +)) })
    }

    /// How the tables' reads and writes have been in the last minutes, by storage id.
    package func measureTimes(done: @escaping @Sendable ([UUID: TableTimes]) -> Void) {
        let sums = Collected<[UUID: TableTimes]>([:])
        onEachShard({ shard, finish in
            for table in shard.store.allTables {
                let own = shard.store.times(of: table)
                sums.change { $0[table.schema.storageID, default: TableTimes()].add(own) }
            }
            finish(nil)
        }, done: { _ in done(sums.value) })
    }

    /// What the shards' block caches have and have done.
    package func measureCaches(done: @escaping @Sendable (CacheMeasures) -> Void) {
        mapShards({ CacheMeasures($0.store.blocks) }, done: { done($0.reduce(into: CacheMeasures()) { $0.add($1) }) })
    }

    /// What the shards' requests wait for, by shard.
    package func measureWaiting(done: @escaping @Sendable ([WaitingRequests]) -> Void) {
        let pending = coordinator?.messenger.pending
        mapShards({ shard in
            WaitingRequests(heldWrites: shard.store.heldWriteCount, awaitedAnswers: pending?[shard.index].count ?? 0)
        }, done: done)
    }

    /// Flushes tables and gives their SSTables second names (`Snapshots`).
    ///
    /// - Parameter name: `Snapshots.isName` has said yes.
    package func takeSnapshot(
        _ name: String,
        of tables: [Snapshots.Table],
        omitsLeftovers: Bool = true,
        attempt: SnapshotAttempt? = nil,
        done: @escaping @Sendable (AdministrationError?) -> Void
    ) {
        let tables = omitsLeftovers ? tables.map(withoutLeftovers) : tables
        let folders: Set<String> = Set(tables.map { "\(files.folder($0.schema))/\(Snapshots.folderName)/\(name)" })
        flush(forSnapshotOf: tables, attempt: attempt) { [snapshots] flushed in
            switch flushed {
            case .failure(let error): done(.storage(error))
            case .success(let tables):
                do throws(SnapshotError) {
                    if attempt?.isRepetition == true { _ = try snapshots.clear { folders.contains($0.folder) } }
                    try snapshots.take(name, of: tables)
                    done(nil)
                } catch {
                    done(.snapshot(error))
                }
            }
        }
    }

    /// Limits a table's snapshot to this node's ranges, and records them and the keyspace's options.
    func withoutLeftovers(_ table: Snapshots.Table) -> Snapshots.Table {
        var limited = table
        limited.ranges = control?.keptRanges(of: table.schema.keyspace) ?? [.all]
        limited.origin = snapshotOrigin(of: table.schema.keyspace)
        limited.keyspace = schema.keyspaces[table.schema.keyspace].map(SnapshotKeyspace.init)
        return limited
    }

    /// The most bytes a second that compactions of all shards handle; 0 for no bound.
    package var compactionThroughput: Int {
        get { shards.reduce(0) { $0 + $1.store.compactionThroughput } }
        set { for shard in shards { shard.store.compactionThroughput = newValue / shards.count } }
    }

    /// Calls `done` when every shard has run `body` for each table, with what has failed first. A table that was dropped or
    /// truncated meanwhile has failed at nothing: there is nothing left to be done.
    func onEachTable(
        _ tables: [UUID],
        _ body: @escaping @Sendable (
            ShardStore, TableStore, @escaping @Sendable (StorageError?) -> Void
        ) -> Void,
        done: @escaping @Sendable (StorageError?) -> Void
    ) {
        onEachShard({ [self] shard, finish in
            let gate = Countdown(tables.count + 1, done: finish)
            for id in tables {
                guard let table = shard.store.table(storageID: id) else {
                    gate.finish(nil)
                    continue
                }
                body(shard.store, table) { [self] error in
                    gate.finish(schema.table(storageID: id) == nil ? nil : error)
                }
            }
            gate.finish(nil)
        }, done: done)
    }
}

/// The requests of a shard that can't go on for now.
package struct WaitingRequests: Sendable, Equatable {
    /// Writes that are held up, since flushes or compactions are behind.
    package var heldWrites = 0
    /// Requests to other nodes that these haven't answered.
    package var awaitedAnswers = 0
}

/// What a tool asked for failed.
package enum AdministrationError: Error, Sendable, CustomStringConvertible {
    case storage(StorageError)
    case snapshot(SnapshotError)

    package var description: String {
        switch self {
        case .storage(let error): error.description
        case .snapshot(let error): error.description
        }
    }
}

extension [SSTableSalvage] {
    /// Adds what is said of a file, once: several shards may have it.
    fileprivate mutating func add(_ report: SSTableSalvage) {
        if !contains(where: { $0.path == report.path }) { append(report) }
    }
}

extension Node {
    /// A cleanup or a scrub begins or ends.
    fileprivate func noteRemovingRows() {
        ownReplicas.endBases()
        control?.note(.removingRows)
    }
}
