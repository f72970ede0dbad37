// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage
import Synchronization

/// The parts of a group as those of one record. If the group has a home, a last part leaves its receipt there.
final class GroupSource: CommitSource {
    private static let partsPerTurn: Int = 64
    private static let bytesPerTurn: Int = 256 << 10
    /// A stamped mutation may be a little longer than its part's, since the keys of history rows escape their timestamps.
    private static let growthPerPart: Int = 16
    private static let receiptSize: Int = 192

    let keyspaces: Set<String>
    let writtenTables: Set<UUID>
    let tracked: [TrackedKeyspace]
    private let parts: [GroupPart]
    private let home: (id: [UInt8], row: RowKey)?
    private let node: Node
    /// The history rows of the parts whose tables record their changes, by position.
    private let captured: Mutex<[Int: [UInt8]]> = Mutex([:])

    /// Nil if it has a home, and one of its keyspaces is not tracked. Without a home, all parts must be of one keyspace.
    init?(_ parts: [GroupPart], home: (id: [UInt8], keyspace: String)?, on node: Node) {
        var names = [home?.keyspace ?? parts[0].rows[0].table.keyspace]
        for part in parts where !names.contains(part.rows[0].table.keyspace) { names.append(part.rows[0].table.keyspace) }
        let schema = node.schema
        let tracked = names.compactMap { TrackedKeyspace($0, in: schema) }
        guard home == nil || tracked.count == names.count else { return nil }
        keyspaces = Set(names)
        writtenTables = parts.reduce(into: []) { tables, part in for row in part.rows { tables.insert(row.table.storageID) } }
        self.tracked = tracked
        self.parts = parts
        self.home = home.map { ($0.id, tracked[0].lockRow(of: tracked[0].home(of: $0.id))) }
        self.node = node
    }

    var count: Int { parts.count + (home == nil ? 0 : 1) }

    private func row(at position: Int) -> RowKey {
        if position == parts.count, let home { home.row } else { parts[position].rows[0] }
    }

    private func tracking(of table: TableSchema) -> TrackedKeyspace? {
        tracked.count == 1 ? tracked[0] : tracked.first { $0.locks.keyspace == table.keyspace }
    }

    func table(at position: Int) -> TableSchema { row(at: position).table }

    func latch(at position: Int) -> Latches.Name {
        let row = row(at: position)
        return Latches.Name(table: row.table.storageID, token: row.key.withView { Key.token(of: $0) })
    }

    var needsAbsence: Bool { false }

    func forEachRow(at position: Int, scratch: inout ByteWriter, _ body: (TableSchema, ByteView) -> Void) {
        for row in position < parts.count ? parts[position].rows : [row(at: position)] { row.key.withView { body(row.table, $0) } }
    }

    func holds(at position: Int, _ fragments: [[UInt8]?]) -> Bool {
        guard position < parts.count else { return fragments[0]?.withView(TrackedKeyspace.holdsLock) != true }
        return parts[position].holds(fragments) || node.environment.planted.contains(.commitWithoutVersion)
    }

    func prerequisites(of position: Int) -> Range<Int>? {
        guard !parts[position].isPrerequisite else { return nil }
        return (parts[..<position].lastIndex { !$0.isPrerequisite } ?? -1) + 1..<position
    }

    func turnLength(of positions: ArraySlice<Int>) -> Int {
        var size = 0
        for (offset, position) in positions.prefix(Self.partsPerTurn).enumerated() where position < parts.count {
            size += parts[position].size
            // Capturing the changes of one part may read thousands of rows.
            if size >= Self.bytesPerTurn || table(at: position).options.recordsChanges { return offset + 1 }
        }
        return min(positions.count, Self.partsPerTurn)
    }

    func test(_ positions: ArraySlice<Int>, on shard: Shard) throws(ProxyError) -> CommitFindings {
        var findings = CommitFindings()
        var fragments: [[UInt8]?] = []
        var key = ByteWriter(capacity: tracked.isEmpty ? 0 : 128)
        var failure: ProxyError?
        for position in positions where findings.firstFailure == .max {
            // It goes on after a lookup that must wait for the disk, so that the blocks are read together.
            do throws(ProxyError) {
                try requireNoLock(of: row(at: position), on: shard, key: &key)
                guard position < parts.count else {
                    findings.size += Self.receiptSize
                    continue
                }
                findings.add(try test(position, on: shard, fragments: &fragments))
            } catch {
                failure = failure ?? error
            }
        }
        if let failure { throw failure }
        return findings
    }

    /// A lock, or an outcome in the home, is for `GroupDriver` to deal with.
    private func requireNoLock(of row: RowKey, on shard: Shard, key: inout ByteWriter) throws(ProxyError) {
        guard let keyspace = tracking(of: row.table) else { return }
        guard let locks = shard.store.table(storageID: keyspace.locks.storageID) else { throw .tableDropped }
        let isLocked: Bool
        do throws(StorageError) {
            isLocked = try row.key.withView { (view) throws(StorageError) in
                try TrackedKeyspace.isLocked(Key.partition(of: view), of: row.table, in: locks, key: &key)
            }
        } catch {
            throw .storage(error)
        }
        if isLocked { throw .locked }
    }

    private func test(_ position: Int, on shard: Shard, fragments: inout [[UInt8]?]) throws(ProxyError) -> CommitFindings {
        let part = parts[position]
        var findings = CommitFindings(size: part.size + Self.growthPerPart)
        fragments.removeAll(keepingCapacity: true)
        do throws(StorageError) {
            for row in part.rows {
                let length = row.key.withView { Key.partitionLength(of: $0) }
                try RowLookup.shard(shard).withRow(row.key, partitionLength: length, of: row.table) {
                    (found) throws(StorageError) in
                    fragments.append(found?.array)
                    guard let found else { return }
                    findings.latest = max(findings.latest, try CompareAndSet<Void>.latestTimestamp(in: found, of: row.table))
                }
            }
        } catch {
            throw .storage(error)
        }
        guard holds(at: position, fragments) else { return CommitFindings(firstFailure: position) }
        let table = part.rows[0].table
        findings.needsSync = fragments.contains { $0 != nil } && !isDurable(findings.latest, in: table, on: shard)
        if table.options.recordsChanges, let home, let keyspace = tracking(of: table) {
            let capture = ChangeCapture(table, part.partition.key, in: keyspace, of: node)
            let rows = try capture.historyRows(ofPart: part.mutation, group: home.id, on: shard)
            captured.withLock { $0[position] = rows }
            findings.size += rows.count
        }
        return findings
    }

    /// Whether all rows up to a timestamp are known to be durable.
    private func isDurable(_ time: Int64, in table: TableSchema, on shard: Shard) -> Bool {
        guard let keyspace = tracking(of: table) else { return false }
        return shard.store.syncsInGroups && shard.openWrites.unsyncedCount.load(ordering: .acquiring) == 0
            || time <= node.transactions.closedTime(of: keyspace)
    }

    func mutation(of positions: ArraySlice<Int>, timestamp: (Int) -> Int64) -> [UInt8] {
        let size = positions.reduce(0) { $0 + ($1 < parts.count ? parts[$1].size + Self.growthPerPart : 0) }
        guard parts[0].lateMutation == nil else {
            var bytes: [UInt8] = []
            bytes.reserveCapacity(size)
            for position in positions { bytes += parts[position].lateMutation?(timestamp(position)) ?? [] }
            return bytes
        }
        var writer = MutationWriter(capacity: size + Self.receiptSize)
        var restamper = Restamper()
        do throws(MalformedBytes) {
            for position in positions {
                let time = timestamp(position)
                if position == parts.count, let home {
                    try tracked[0].append(.put(.finished(time: time)), at: home.row.key, timestamp: time, to: &writer)
                    continue
                }
                let table = table(at: position)
                try restamper.append(parts[position].mutation, in: tracking(of: table), time: time, to: &writer)
                guard table.options.recordsChanges, let rows = captured.withLock({ $0[position] }) else { continue }
                try restamper.append(rows, in: tracking(of: table), time: time, to: &writer)
            }
        } catch {
            invariantFailure("a mutation of our own is malformed: \(error)")
        }
        return writer.bytes.array
    }
}

extension StorageProxy {
    /// How often a transaction waits for the latches of younger commits.
    private static let latchWaitsMax: Int = 100

    /// Writes partitions of one keyspace with one sync, if all their conditions hold. Unlike a group, it leaves no receipt.
    ///
    /// If it is aborted, compare-and-sets must find out why. With `UpdateOptions.isOrdered`, the timestamps ascend.
    package func writeTogether(_ parts: [GroupPart], options: UpdateOptions) async -> GroupOutcome {
        guard let source = GroupSource(parts, home: nil, on: node) else { return .aborted(nil) }
        switch await commit(source, as: .whole, options: options) {
        case .committed(let written): return GroupOutcome(written)
        case .unknown(let error): return .unknown(error)
        case .conflict, .busy, .failed, .declined: return .aborted(nil)
        }
    }

    /// Writes the parts before the first whose condition fails or whose partition another commit has, with one sync.
    ///
    /// A partition may have several of them, which are tested in their order.
    ///
    /// - Returns: how many it has written, and the rest as in `UpdateResult`. After an error, all of some leading parts may be applied.
    package func writeLeading(
        _ parts: [GroupPart],
        isDeletion: Bool,
        options: UpdateOptions
    ) async throws(ProxyError) -> (count: Int, shift: Int64, unconfirmed: ProxyError?) {
        guard let source = GroupSource(parts, home: nil, on: node) else { return (0, 0, nil) }
        switch await commit(source, as: .leading(isDeletion: isDeletion), options: options) {
        case .committed(let written): return (written.count, written.shift, written.unconfirmed)
        case .unknown(let error): throw error
        case .conflict, .busy, .failed, .declined: return (0, 0, nil)
        }
    }

    /// `commit` as one record; nil if nothing was written, and the group needs locks.
    func commitRecord(
        _ parts: [GroupPart],
        id: [UInt8],
        homeKeyspace: String,
        as kind: CommitKind,
        options wanted: UpdateOptions
    ) async -> GroupOutcome? {
        guard let source = GroupSource(parts, home: (id, homeKeyspace), on: node) else { return nil }
        var options = UpdateOptions()
        options.durable = true
        (options.commit, options.commitTimeout) = (wanted.commit, wanted.commitTimeout)
        for attempt in 1...Self.latchWaitsMax {
            switch await commit(source, as: kind, options: options) {
            case .committed(let written): return GroupOutcome(written)
            case .unknown(let error): return .unknown(error)
            case .declined: return nil
            case .failed(let cause): return .aborted(cause)
            case .busy where node.environment.clock.monotonicNanoseconds() < deadline: await backOff(attempt: attempt)
            case .busy, .conflict: return .aborted(nil)
            }
        }
        return .aborted(nil)
    }

    /// Waits until the commits that have latches in a keyspace now are applied or aborted.
    package func awaitLatches(in keyspace: String, failsInDoubt: Bool = true) async throws(ProxyError) {
        let deadline = node.environment.clock.monotonicNanoseconds() + limit(Self.closeTimeout)
        let error: ProxyError? = await withUnsafeContinuation { continuation in
            node.commits.wait(in: keyspace, deadline: deadline, failsInDoubt: failsInDoubt) { continuation.resume(returning: $0) }
        }
        if let error { throw error }
    }
}

extension GroupOutcome {
    fileprivate init(_ written: CommitEnding.Written) {
        self = written.unconfirmed.map { .unknown($0) } ?? .committed(at: written.time)
    }
}
