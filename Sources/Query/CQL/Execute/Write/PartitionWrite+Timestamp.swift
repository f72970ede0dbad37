// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Chooses the timestamp of a write that reads first (docs/internals/cluster.md).
extension PartitionWrite {
    /// What the next attempt must read.
    struct Unread: Sendable {
        var rows: [[UInt8]] = []
        let ranges: [KeyBounds]
        /// Above the ranges that were read so far.
        let timestampMin: Int64
        var overflow: Overflow?
    }

    /// How a write reads more rows and ranges than one message can name.
    enum Overflow: Sendable {
        /// The latest timestamp of the partition stands in for theirs.
        case wholePartition
        /// The largest timestamp masks the others, so each attempt reads some of the remainder beside the write's own `keys`.
        indirect case steps(keys: [RowKey], rows: ArraySlice<[UInt8]>, ranges: ArraySlice<KeyBounds>)
    }

    private static let rereadsMax: Int = 256

    /// Evaluates the write with a timestamp that is above all that it overwrites, and otherwise close to the clock.
    ///
    /// - Parameter proposed: a lone node's time, or a time above the partition's earlier conditional writes.
    func evaluateInOrder(_ rows: RowLookup, proposed: Int64) throws(CQLError) -> ConditionalWrite {
        var write = try evaluate(rows, proposed)
        let planted = processor.node.environment.planted
        guard let mutation = write.mutation, !planted.contains(.stampByWallClock) else { return write }
        let now = processor.clock.now()
        // One conditional write under a fast clock leaves all later ballots of its partition ahead.
        let isAhead =
            proposed > now + WriteClock.leadMax && !table.options.isTransactional && !planted.contains(.stampByBallot)
        var timestamp = isAhead ? now : proposed
        let stored = try overwritten(by: mutation, in: rows, among: timestamp...max(timestamp, .max - 1))
        if stored.hasLargestTimestamp, try keys().contains(where: { !$0.omittedColumns.isEmpty }) {
            return ConditionalWrite(mutation: nil, answer: nil, lacksColumns: true)
        }
        if stored.hasLargestTimestamp, case .wholePartition = overflow {
            let written = Overwritten.rows(writtenBy: mutation, of: table)
            let deleted = Overwritten.ranges(deletedBy: mutation, of: table)
            let first = step(keys: try keys(), rows: written[...], ranges: deleted[...], timestampMin: timestampMin)
            return ConditionalWrite(mutation: nil, answer: nil, unread: first)
        }
        if stored.hidesWrite { throw .hiddenWrite(to: table) }
        if overflow != nil || !stored.unreadRanges.isEmpty || !stored.unreadRows.isEmpty {
            if let unread = try unread(after: stored, now: now) {
                return ConditionalWrite(mutation: nil, answer: nil, unread: unread)
            }
            timestamp = proposed
        }
        timestamp = max(timestamp, timestampMin)
        if let latest = stored.latest { timestamp = max(timestamp, min(latest, .max - 1) + 1) }
        if planted.contains(.stampAboveAllRows), case .shard(let shard) = rows {
            timestamp = max(timestamp, (shard.store.table(storageID: table.storageID)?.maxTimestamp ?? 0) &+ 1)
        }
        if timestamp != proposed { write = try evaluate(rows, timestamp) }
        if timestamp > now { processor.clock.noteRaised(timestamp) }
        if !table.options.isTransactional { write.timestamp = timestamp }
        return write
    }

    /// Evaluates a plain write. If a lone node's clock was set back, it still wins over the node's earlier writes.
    func evaluatePlain(_ rows: RowLookup) throws(CQLError) -> ConditionalWrite {
        let write = try evaluate(rows, nil)
        guard stampsByRows, let mutation = write.mutation else { return write }
        var own = Int64.min
        try? MutationReader.forEachEntry(of: mutation) { (_, key, value) throws(MalformedBytes) in
            own = max(own, try EntryHeader.latestTimestamp(key: key, value: value))
        }
        let peak = processor.clock.latestBeforeSetBack
        guard own <= peak, let latest = try overwritten(by: mutation, in: rows, among: own...peak).latest else { return write }
        processor.clock.noteRaised(latest + 1)
        return try evaluate(rows, latest + 1)
    }

    /// Nil if a further attempt could not read more.
    private func unread(after stored: Overwritten, now: Int64) throws(CQLError) -> Unread? {
        guard rereadCount < Self.rereadsMax else {
            throw .invalid(
                "the deleted range of \(table.qualifiedName) is too long to be searched for timestamps ahead of the clock in"
                    + " \(Self.rereadsMax) rounds; nothing was written, delete smaller ranges"
            )
        }
        var least = timestampMin
        if let latest = stored.latest, !stored.unreadRanges.isEmpty || overflow != nil {
            // Each conditional write between two attempts can raise a row from the future by a microsecond.
            let margin = latest > now + WriteClock.leadMax ? WriteClock.leadMax : 1
            least = max(least, min(latest, .max - margin) + margin)
        }
        if case .steps(let keys, let rows, var ranges) = overflow {
            ranges += stored.unreadRanges
            return rows.isEmpty && ranges.isEmpty ? nil : step(keys: keys, rows: rows, ranges: ranges, timestampMin: least)
        }
        var next = Unread(ranges: stored.unreadRanges, timestampMin: least, overflow: overflow)
        guard rereadCount == 0 else { return next.ranges.isEmpty ? nil : next }
        next.rows = stored.unreadRows
        if (try? reading(next).rowKeys()) != nil { return next }
        // One message cannot name so many rows, so the whole partition stands in for them.
        let bounds = partition.withView { KeyBounds(partition: $0) }
        let whole = Unread(ranges: [bounds], timestampMin: least, overflow: .wholePartition)
        _ = try reading(whole).rowKeys()
        return whole
    }

    private func step(keys: [RowKey], rows: ArraySlice<[UInt8]>, ranges: ArraySlice<KeyBounds>, timestampMin: Int64) -> Unread {
        let room = max(Self.rowsMax(of: table) - keys.count, 1)
        let rowCount = min(rows.count, room)
        return Unread(
            rows: Array(rows.prefix(rowCount)),
            ranges: Array(ranges.prefix(room - rowCount)),
            timestampMin: timestampMin,
            overflow: .steps(keys: keys, rows: rows.dropFirst(rowCount), ranges: ranges.dropFirst(room - rowCount))
        )
    }

    /// The same write, which also reads the rows and ranges that it only writes.
    func reading(_ unread: Unread) -> PartitionWrite {
        var write = self
        write.rereadCount += 1
        write.ranges = unread.ranges
        write.timestampMin = unread.timestampMin
        write.overflow = unread.overflow
        if case .steps(let own, _, _) = unread.overflow { write.keys = { own } }
        guard !unread.rows.isEmpty else { return write }
        write.keys = { [keys = write.keys, table] () throws(CQLError) in
            let rows = try keys()
            let added = Set(unread.rows).subtracting(rows.map(\.key)).map { RowKey(table, $0) }
            return (rows + added).sorted { $0.key.lexicographicallyPrecedes($1.key) }
        }
        return write
    }

    private func overwritten(
        by mutation: [UInt8],
        in rows: RowLookup,
        among timestamps: ClosedRange<Int64>
    ) throws(CQLError) -> Overwritten {
        do throws(StorageError) {
            return try Overwritten(
                by: mutation,
                ranges: rereadCount > 0 ? ranges : nil,
                of: table,
                in: rows,
                among: timestamps,
                now: processor.node.environment.clock.secondsSinceEpoch()
            )
        } catch {
            throw CQLError(storage: error)
        }
    }
}

extension CQLError {
    static func hiddenWrite(to table: TableSchema) -> CQLError {
        .invalid(
            "a value or tombstone in \(table.qualifiedName) has the largest timestamp, \(Int64.max), and would hide this write;"
                + " nothing was written, use another key"
        )
    }
}

extension QueryProcessor {
    /// Whether a plain write must look at the rows that it overwrites, because this node stamps it and its clock was set back.
    ///
    /// - Parameter timestamp: the client's, if it has sent one.
    func stampsByRows(given timestamp: Int64?) -> Bool {
        timestamp == nil && clock.isSetBack() && proxy.isAlone
    }
}
