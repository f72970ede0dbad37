// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model

/// Hashes a run of a table's keys in short turns, on one shard after the other.
///
/// The digest is a sum over the entries in their canonical form. So it does not depend on where turns, shards or files end, and
/// replicas with the same digest have the same entries. As in `ReplicaRead`, what may be purged does not count.
package final class DigestScan: @unchecked Sendable {  // Owner: `shard`.
    package enum Limit: Sendable {
        /// The run ends after about so many bytes, between two tokens unless a partition is much longer.
        case leaf(Int)
        /// The scan gives up after so many bytes.
        case atMost(Int)
    }

    private static let turnSize: Int = 128 << 10
    private static let turnWork: Int = 4096
    /// What a hidden entry counts as, in bytes.
    private static let workSize: Int = 16

    package let storageID: UUID
    private let map: ShardMap
    private var bounds: KeyBounds
    private var sweep: ShardSweep
    /// The `size` at the start of the sweep's visit.
    private var sizeBeforeVisit: Int = 0
    private let now: Int64
    private let proof: UInt64?
    private let limit: Limit
    /// The key from which the next turn reads.
    private var position: [UInt8]
    /// The keys that the digest covers; nil until it is done.
    package private(set) var covered: KeyBounds?
    package private(set) var digest: (high: UInt64, low: UInt64) = (0, 0)
    /// In order.
    package private(set) var tokens: [TokenDigest] = []
    package private(set) var size: Int = 0
    /// Whether it has ended without a digest: at `Limit.atMost`, or because the table lacks the proof.
    package private(set) var hasGivenUp: Bool = false
    /// Each turn seeks in all files. Where those are hundreds, as with time windows, turns and leaves are so many times as long.
    private var scale: Int = 1
    private var isAtStart: Bool = true
    private var openDeletion: Deletion?
    private var lastKey: ByteWriter = ByteWriter(capacity: 64)
    private var purged: ByteWriter = ByteWriter(capacity: 0)
    private var entry: ByteWriter = ByteWriter(capacity: 512)

    /// - Parameter proof: if set, the files that this repair has proven are left out. Tombstones then always count, since one
    ///   that may be purged can still hide a row in those files.
    package init(_ bounds: KeyBounds, of storageID: UUID, _ map: ShardMap, now: Int64, proof: UInt64?, limit: Limit) {
        self.storageID = storageID
        self.map = map
        self.bounds = bounds
        self.now = now
        self.proof = proof
        self.limit = limit
        position = bounds.lower
        sweep = if case .leaf = limit { ShardSweep(bounds, map) } else { ShardSweep(whole: bounds, map) }
    }

    package var isDone: Bool { covered != nil || hasGivenUp }

    /// The shard of the next turn.
    package var shard: Int { sweep.visit?.shard ?? 0 }

    /// The size, with what the followers of a leader are expected to add.
    private var countedSize: Int { sweep.visit?.role == .leader ? size + (size - sizeBeforeVisit) * (map.count - 1) : size }

    /// The size at which it ends even inside a partition.
    private var sizeMax: Int {
        switch limit {
        case .leaf(let size): 2 * size * scale
        case .atMost(let size): size
        }
    }

    /// Takes one turn, on `shard`. After `.wouldBlock`, the next one goes on where this one was.
    package func step(_ table: TableStore, in store: ShardStore) throws(StorageError) {
        guard let upper = sweep.visit?.bounds.upper else { return beginVisit() }
        if upper.isEmpty || position.lexicographicallyPrecedes(upper) {
            let tokens = KeyBounds(lower: position, upper: upper).tokens
            guard let cursor = try cursor(table, upTo: upper, tokens, store) else { return hasGivenUp = true }
            guard try hash(cursor, of: table) else { return }
        }
        let leafSize = if case .leaf(let size) = limit { size } else { 0 }
        sweep.advance(isSparse: (size - sizeBeforeVisit) * map.count * 4 < leafSize && size * 2 < leafSize)
        beginVisit()
    }

    private func beginVisit() {
        guard let visit = sweep.visit else { return finish(before: sweep.end ?? bounds.upper) }
        // No range deletion reaches from one shard to another.
        (position, sizeBeforeVisit, openDeletion) = (visit.bounds.lower, size, nil)
    }

    private func finish(before key: [UInt8]) {
        covered = KeyBounds(lower: bounds.lower, upper: key)
        if map.isInterleaved { tokens.sort { $0.token < $1.token } }
    }

    /// Ends a leaf before a key, as far as the visit's role allows.
    private func endLeaf(before key: [UInt8]) {
        switch sweep.visit?.role {
        case .inOrder, nil: finish(before: key)
        case .leader:
            sweep.stopLeader(before: key)
            beginVisit()
        case .follower:
            // Otherwise it is at the end of its keys anyway.
            guard key != sweep.visit?.bounds.upper else { return }
            bounds = KeyBounds(lower: bounds.lower, upper: key)
            sweep = ShardSweep(bounds, map)
            (digest, tokens, size, isAtStart) = ((0, 0), [], 0, true)
            beginVisit()
        }
    }

    /// Nil if the table lacks the proof.
    private func cursor(
        _ table: TableStore,
        upTo upper: [UInt8],
        _ range: TokenRange,
        _ store: ShardStore
    ) throws(StorageError) -> MergeCursor? {
        guard let proof else {
            return try table.withoutDebt { () throws(StorageError) in
                try table.cursor(lower: position, upper: upper, emitsDeletions: true)
            }
        }
        try table.checkServed(range)
        let marks = store.files.manifest.marks(of: storageID)
        guard let known = marks.proof(of: range), known.repair == proof, !store.isDamaged(table) else { return nil }
        var sources: [SourceCursor] = table.memtables.map { .memtable(MemtableCursor($0), $0) }
        for sstable in table.sstables where sstable.tokens?.intersection(range) != nil {
            guard marks.vintage(of: sstable.number) >= known.watermark else { continue }
            sources.append(sstable.source(table.blocks.cursor(sstable.reader), table.blocks))
        }
        return MergeCursor(sources: sources, lower: position, upper: upper, emitsDeletions: true, blocks: table.blocks)
    }

    /// Returns whether the cursor has come to its end.
    private func hash(_ cursor: MergeCursor, of table: TableStore) throws(StorageError) -> Bool {
        let horizon = proof == nil ? table.purgeHorizon(now: now) : .never
        var token = position.withView { Key.token(of: $0) }
        var purge = RowPurge(graceHorizon: horizon.time(of: token), table: table.schema)
        purge.now = now
        scale = min(max(cursor.sources.count / 16, scale), 16)
        cursor.workMax = Self.turnWork * scale
        let turnEnd = size + Self.turnSize * scale
        lastKey.removeAll()
        while try next(cursor, purge) {
            if Key.token(of: cursor.key) != token {
                token = Key.token(of: cursor.key)
                if case .leaf(let leafSize) = limit, sweep.visit?.role != .follower, countedSize >= leafSize * scale {
                    endLeaf(before: KeyBounds(TokenRange(token, token)).lower)
                    return false
                }
                if !horizon.isUniform { purge.graceHorizon = horizon.time(of: token) }
            }
            do throws(MalformedBytes) { try add(cursor.key, cursor.value, purge) } catch { throw cursor.malformedEntry(error) }
            size += cursor.key.count + cursor.value.count
            lastKey.removeAll()
            lastKey.append(cursor.key)
            if size >= turnEnd || countedSize >= sizeMax { return pause(behind: lastKey.array) }
        }
        guard cursor.isPaused else { return true }
        size += cursor.cost.work * Self.workSize
        return pause(behind: cursor.resumeKey ?? cursor.key.array)
    }

    private func next(_ cursor: MergeCursor, _ purge: RowPurge) throws(StorageError) -> Bool {
        let hasEntry: Bool
        do throws(StorageError) {
            hasEntry = try cursor.next()
        } catch {
            if lastKey.count > 0 { position = lastKey.array + [0] }
            throw error
        }
        guard isAtStart else { return hasEntry }
        // A leaf inside a deletion has no entry of it, and yet differs from one that lacks the deletion.
        isAtStart = false
        bounds.lower.withView { key in
            if let deletion = cursor.deletionsAtStart.partition { add(partitionDeletion: deletion, at: key, purge) }
            add(rangeDeletion: cursor.deletionsAtStart.range, from: key, purge)
        }
        return hasEntry
    }

    private func pause(behind key: [UInt8]) -> Bool {
        position = key + [0]
        guard countedSize >= sizeMax else { return false }
        if case .leaf = limit { endLeaf(before: position) } else { hasGivenUp = true }
        return false
    }

    // MARK: Entries

    private func add(_ key: ByteView, _ value: ByteView, _ purge: RowPurge) throws(MalformedBytes) {
        guard !value.isEmpty else { throw MalformedBytes(offset: 0, expected: "an entry's value") }
        if value[0] & EntryHeader.marker != 0 { return add(rangeDeletion: try RangeMarker(value).after, from: key, purge) }
        if value[0] & EntryHeader.partitionDeletion != 0 {
            return add(partitionDeletion: try EntryHeader.readPartitionDeletion(value), at: key, purge)
        }
        var row = value
        if !purge.keepsAll(value) {
            purged.removeAll()
            try purge.purge(value, olderThan: .max, into: &purged)
            guard !RowMerge.isEmpty(purged.view) else { return }
            row = purged.view
        }
        begin(key)
        _ = try ReplicaRead.appendCanonical(row, now: now, to: &entry)
        finish(key)
    }

    private func add(partitionDeletion deletion: Deletion, at key: ByteView, _ purge: RowPurge) {
        guard !purge.canDrop(deletion, olderThan: .max) else { return }
        begin(key)
        EntryHeader.appendPartitionDeletion(deletion, to: &entry)
        finish(key)
    }

    /// Only a change counts, so a deletion that a repair has written in pieces equals the whole one.
    private func add(rangeDeletion deletion: Deletion?, from key: ByteView, _ purge: RowPurge) {
        let kept = deletion.flatMap { purge.canDrop($0, olderThan: .max) ? nil : $0 }
        guard kept != openDeletion else { return }
        openDeletion = kept
        begin(key)
        RangeMarker(before: nil, after: kept).append(to: &entry)
        finish(key)
    }

    private func begin(_ key: ByteView) {
        entry.removeAll()
        entry.appendLengthPrefixed(key)
    }

    private func finish(_ key: ByteView) {
        let (high, low) = Checksum.xxh3Words(entry.view)
        digest = (digest.high &+ high, digest.low &+ low)
        let token = Key.token(of: key)
        if tokens.last?.token == token {
            tokens[tokens.count - 1].hash &+= low
        } else {
            tokens.append(TokenDigest(token, hash: low))
        }
    }
}
