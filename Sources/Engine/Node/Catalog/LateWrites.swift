// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Hands on the writes that this node took for a table after the others had truncated or recreated it.
///
/// The old table becomes a snapshot before the node adopts the change. The snapshot is deleted once its late writes are on the
/// replicas of the new table, so a restart only repeats them.
struct LateWrites: Sendable {
    private typealias Completion = @Sendable (_ failure: String?) -> Void

    fileprivate static let snapshotPrefix: String = "late-writes"
    private static let concurrentWrites: Int = 128
    private static let retryDelays: ClosedRange<UInt64> = 1_000_000_000...60_000_000_000

    let node: Node
    let coordinator: Coordinator

    /// `Node.follow`, but it keeps late writes.
    ///
    /// - Parameter isFirst: whether the node has just started, so that snapshots of an earlier run may be left.
    func follow(_ wanted: Schema, isFirst: Bool, done: @escaping @Sendable (Result<[SchemaEdit], StorageError>) -> Void) {
        let isPlanted = node.environment.planted.contains(.dropLateWrites)
        let tables = isPlanted ? [] : node.schema.tables.filter { node.successor(of: $0, in: wanted) != nil }
        let dropped = isPlanted ? [] : droppedTables(recreatedIn: wanted)
        save(tables, dropped: dropped) { error in
            if let error { return done(.failure(error)) }
            node.follow(wanted) { result in
                if case .success = result, isFirst || !tables.isEmpty || !dropped.isEmpty { replayAll() }
                done(result)
            }
        }
    }

    /// The tables that this node dropped before it learned that they had been created again in its absence.
    private func droppedTables(recreatedIn wanted: Schema) -> [TableSchema] {
        let schema = node.schema
        return wanted.tables
            .filter { $0.options.lineage.absentNodes[node.hostID] != nil && schema.table($0.keyspace, $0.name) == nil }
            .compactMap { node.predecessors.lastDropped(namedAs: $0)?.table }
    }

    /// Copies the automatic snapshot of a dropped table, which must outlast the replay.
    private func copySnapshot(of table: TableSchema) throws(FileError) {
        let fileSystem = node.environment.fileSystem
        let folder = "\(node.files.folder(table))/snapshots"
        guard try fileSystem.kind(folder) != nil else { return }
        let names = try fileSystem.list(folder).filter { $0.hasSuffix("-" + table.folderName) }
        guard let source = names.filter({ $0.hasPrefix("dropped-") }).max(),
            !names.contains(where: { $0.hasPrefix(Self.snapshotPrefix) })
        else { return }
        let copy = "\(folder)/\(Self.snapshotPrefix)-\(node.environment.clock.microsecondsSinceEpoch() / 1000)-\(table.folderName)"
        try fileSystem.createDirectoryDurably(copy + ".tmp")
        for name in try fileSystem.list("\(folder)/\(source)") {
            try fileSystem.linkOrCopy("\(folder)/\(source)/\(name)", to: "\(copy).tmp/\(name)")
        }
        try fileSystem.syncDirectory(copy + ".tmp")
        try fileSystem.rename(copy + ".tmp", to: copy)
        try fileSystem.syncDirectory(folder)
    }

    private func save(_ tables: [TableSchema], dropped: [TableSchema], done: @escaping @Sendable (StorageError?) -> Void) {
        guard !tables.isEmpty || !dropped.isEmpty else { return done(nil) }
        node.refuseWrites(to: tables.map(\.storageID)) {
            node.flush(tables.map(\.storageID)) { error in
                if let error { return done(error) }
                node.environment.reading.execute {
                    do throws(FileError) {
                        for table in dropped { try copySnapshot(of: table) }
                        for table in tables {
                            let saved = Snapshots.Table(
                                schema: table,
                                statements: node.options.autoSnapshots?.statements(table) ?? ""
                            )
                            _ = try node.snapshots.takeLast(of: saved, fate: Self.snapshotPrefix)
                        }
                    } catch {
                        return done(.file(error))
                    }
                    done(nil)
                }
            }
        }
    }

    private func replayAll() {
        retrying { done in
            for facts in try node.snapshots.list() where facts.isOfLateWrites { retrying { try replay(facts, done: $0) } }
            done(nil)
        }
    }

    /// Runs a step in the background until it succeeds.
    private func retrying(delay: UInt64 = retryDelays.lowerBound, _ step: @escaping @Sendable (@escaping Completion) throws -> Void)
    {
        let finish: Completion = { failure in
            guard let failure else { return }
            node.tasks.tell("Cannot hand on the writes that followed a missed TRUNCATE or DROP; will retry: \(failure)")
            node.environment.background.schedule(after: delay) {
                retrying(delay: min(2 * delay, Self.retryDelays.upperBound), step)
            }
        }
        inBackground(finish) { try step(finish) }
    }

    private func inBackground(_ failed: @escaping Completion, _ body: @escaping @Sendable () throws -> Void) {
        node.environment.reading.execute {
            guard !node.isClosed else { return }
            do { try body() } catch { failed("\(error)") }
        }
    }

    private func replay(_ facts: SnapshotFacts, done: @escaping Completion) throws {
        let fileSystem = node.environment.fileSystem
        guard try fileSystem.kind(facts.folder) != nil else { return done(nil) }
        let contents = try node.snapshots.contents(of: facts)
        let schema = node.schema
        guard schema.table(storageID: contents.table.storageID) == nil else { return done(nil) }
        // Without a successor, the table was emptied again with this node's knowledge.
        guard let (target, time) = node.successor(of: contents.table, in: schema),
            case let late = try contents.written(after: time, fileSystem: fileSystem), !late.files.isEmpty
        else { return try remove(facts, done) }
        let end = (facts.createdAt ?? time) + LateWriteFilter.clockLeadMax
        guard let filter = LateWriteFilter(from: contents.table, to: target, after: time, until: end) else {
            node.tasks.tell(
                "\(target.qualifiedName) was recreated with another key; writes to the old one remain in \(facts.folder)"
            )
            return done(nil)
        }
        let reader = try SnapshotReader(late, tokens: [.all], fileSystem: fileSystem)
        send([], thenFrom: reader, filter) { failure in
            if let failure { return done(failure) }
            inBackground(done) { try remove(facts, done) }
        }
    }

    private func remove(_ facts: SnapshotFacts, _ done: Completion) throws {
        _ = try node.snapshots.clear { $0.folder == facts.folder }
        done(nil)
    }

    private func send(
        _ writes: ArraySlice<RowTranslation.Write>,
        thenFrom reader: SnapshotReader,
        _ filter: LateWriteFilter,
        done: @escaping Completion
    ) {
        guard !writes.isEmpty else {
            return inBackground(done) {
                guard let page = try reader.next() else { return done(nil) }
                send(try filter.writes(of: page, sizeMax: node.options.writeSizeMax)[...], thenFrom: reader, filter, done: done)
            }
        }
        let batch = writes.prefix(Self.concurrentWrites)
        let gate = Countdown<ProxyError>(batch.count) { error in
            if let error { return done("\(error)") }
            send(writes.dropFirst(batch.count), thenFrom: reader, filter, done: done)
        }
        for (token, mutation) in batch {
            node.shard(of: token).run { shard in
                // Unlike a client's write, one that settles does not follow its table through a further TRUNCATE.
                coordinator.write(mutation, token: token, in: filter.keyspace, .any, owner: shard, settles: true) {
                    gate.finish($0 == .success ? nil : .replicaWrite($0))
                }
            }
        }
    }
}

extension SnapshotFacts {
    fileprivate var isOfLateWrites: Bool { name.hasPrefix(LateWrites.snapshotPrefix + "-") && name.hasSuffix("-" + table) }
}
