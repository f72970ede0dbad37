// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Converts Cassandra's counters, whose one cell holds a shard for each node that has counted, to a cell for each shard.
///
/// A shard is a node's running total with a logical clock. Its cell gets the node's id as its path and the clock as its timestamp.
/// So the latest version of a shard wins, in this import and in any later one, and nothing is counted twice.
///
/// While files are merged, each version of a shard is a separate cell with Cassandra's timestamp, which decides whether a
/// deletion covers it. `resolve` then picks among the versions.
///
///     context = count (2) index (2)* (id (16) clock (8) total (8))*       an index marks a local shard, index - 32768 a global one
///     version = id (16) rank (1) clock (8) total (8) timestamp (8)        the path while merging; the greatest wins
enum CounterShards {
    /// Cassandra before 2.1 wrote local shards, which are increments, and remote ones.
    ///
    /// A higher rank wins.
    private enum Rank {
        static let remote: UInt8 = 0
        static let local: UInt8 = 1
        static let global: UInt8 = 2
    }

    private static let idSize: Int = 16
    private static let shardSize: Int = 32
    private static let signBit: UInt64 = 1 << 63

    /// Appends a cell for each shard of a counter cell.
    ///
    /// Returns false if its value is malformed.
    static func append(_ cell: Cell, base: Int64, path: inout ByteWriter, to row: inout ByteWriter) -> Bool {
        var part = cell
        guard cell.flags.hasValue else {
            part.flags = .collectionDeletion
            RowEncoder.append(part, base: base, to: &row)
            return true
        }
        let context = cell.value
        guard context.count >= 2 else { return false }
        // A negative count says that the local shards are another node's.
        let count = Int(context.loadBigEndian(0, as: Int16.self))
        let headerSize = 2 + 2 * abs(count)
        guard context.count >= headerSize, (context.count - headerSize) % shardSize == 0 else { return false }
        var headerOffset = 2
        for index in 0..<(context.count - headerSize) / shardSize {
            let mark = headerOffset < headerSize ? Int(context.loadBigEndian(headerOffset, as: Int16.self)) : nil
            let isGlobal = mark == index + Int(Int16.min)
            if isGlobal || mark == index { headerOffset += 2 }
            let shard = context.dropFirst(headerSize + index * shardSize)
            path.removeAll()
            path.append(shard.prefix(idSize))
            path.append(isGlobal ? Rank.global : mark == index && count > 0 ? Rank.local : Rank.remote)
            path.appendBigEndian(shard.loadBigEndian(idSize, as: UInt64.self) ^ signBit)
            path.appendBigEndian(shard.loadBigEndian(idSize + 8, as: UInt64.self) ^ signBit)
            path.appendBigEndian(cell.timestamp)
            part.flags = .path
            (part.path, part.value) = (path.view, shard[idSize + 8..<shardSize])
            RowEncoder.append(part, base: base, to: &row)
        }
        return true
    }

    /// Appends the final form of a merged row.
    ///
    /// - Parameter shadow: the deletion of the partition or of a range around the row.
    static func resolve(
        _ merged: ByteView,
        shadow: Deletion?,
        value: inout ByteWriter,
        into row: inout ByteWriter
    ) throws(MalformedBytes) {
        var fragment = try RowFragment(merged)
        // These cells have survived the deletions, so their clocks must not fall under them.
        let horizon = Deletion.stronger(shadow, fragment.deletion)?.timestamp ?? .min
        RowEncoder.begin(liveness: fragment.liveness, deletion: fragment.deletion, base: 0, to: &row)
        var next = try fragment.nextCell()
        while var cell = next {
            next = try fragment.nextCell()
            if cell.flags.contains(.collectionDeletion) {
                // In Cassandra a deleted counter stays deleted, whatever is added later.
                while let later = next, later.column == cell.column {
                    cell.timestamp = max(cell.timestamp, clock(of: later))
                    next = try fragment.nextCell()
                }
            } else if !cell.isOriginalKey {
                var (time, total) = (clock(of: cell), cell.value.loadBigEndian(0, as: Int64.self))
                while let later = next, later.column == cell.column, later.path.hasPrefix(cell.path.prefix(idSize)) {
                    if later.path[idSize] != Rank.local || cell.path[idSize] != Rank.local { (time, total) = (0, 0) }
                    (time, total) = (time &+ clock(of: later), total &+ later.value.loadBigEndian(0, as: Int64.self))
                    cell = later
                    next = try fragment.nextCell()
                }
                value.removeAll()
                value.appendBigEndian(total)
                (cell.timestamp, cell.path, cell.value) = (max(time, horizon &+ 1), cell.path.prefix(idSize), value.view)
            }
            RowEncoder.append(cell, base: 0, to: &row)
        }
    }

    private static func clock(of version: Cell) -> Int64 {
        Int64(bitPattern: version.path.loadBigEndian(idSize + 1, as: UInt64.self) ^ signBit)
    }
}
