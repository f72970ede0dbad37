// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// The times in which a node was out of contact with its peers, until repairs have made up for them.
///
/// A replica may lack the tombstones of such a time, so purging them would let its deleted rows return. The node's own downtime
/// counts as an absence of all peers, because it cannot know which of them were up. Times are microseconds since 1970.
///
/// Invariants:
/// 1. A peer has one `Absence`, which spans all that are unrepaired. It starts no later than any deletion that arrived in it.
/// 2. Only a repair that began at or after an absence's end clears a range. An earlier one vouches only for the time before it began.
/// 3. An open absence is forgotten only when its peer has left the cluster.
///
/// `Int64.max` and `Absence.undated` stand for unbounded times. They are stored that way, and order correctly among real times.
package struct Absences: Sendable, Equatable {
    /// All unrepaired absences of one peer.
    package struct Absence: Sendable, Equatable {
        package var start: Int64
        /// `Int64.max` while the peer is away.
        package var end: Int64 = .max
        /// Since when this node has run without the peer.
        package var missedSince: Int64 = .max
        /// The `start` before old tombstones moved it back, which has cost the peer no hints. It is not stored.
        package var awaySince: Int64?

        package var isOpen: Bool { end == .max }

        /// The `start` of an absence in which the clocks disagreed, so that its deletions may have any time.
        package static let undated: Int64 = -1 << 40
    }

    /// A write may have been on its way before the last sign of life, or have its time from a slower clock.
    package static let margin: Int64 = 60_000_000

    package private(set) var lastHeard: [NodeID: Int64] = [:]
    package private(set) var byPeer: [NodeID: Absence] = [:]
    /// The repairs since there have been absences.
    package var repairs: RepairSchedule = RepairSchedule()

    package init() {}

    package mutating func noteHeard(_ peer: NodeID, at now: Int64) {
        lastHeard[peer] = now
        if byPeer[peer]?.isOpen == true { byPeer[peer]?.end = now }
    }

    /// Opens an absence at the peer's last sign of life.
    ///
    /// - Parameter startedAt: when this node's process started.
    package mutating func noteAway(_ peer: NodeID, startedAt: Int64) {
        guard byPeer[peer]?.isOpen != true else { return }
        let heard = lastHeard[peer] ?? 0
        let start = min(byPeer[peer]?.start ?? .max, heard - Self.margin)
        byPeer[peer] = Absence(start: start, missedSince: max(heard, startedAt), awaySince: byPeer[peer]?.awaySince)
    }

    /// Takes over that any of some peers may have been away since `start`.
    package mutating func adopt(start: Int64, of peers: [NodeID], now: Int64) {
        for peer in peers {
            var absence = byPeer[peer] ?? Absence(start: start, end: now)
            absence.start = min(absence.start, start)
            absence.awaySince = absence.awaySince.map { min($0, start) }
            byPeer[peer] = absence
        }
    }

    /// A peer has missed writes between two times, although its heartbeats may have arrived.
    package mutating func noteMissedWrites(of peer: NodeID, since start: Int64, until end: Int64) {
        adopt(start: min(start, end) - Self.margin, of: [peer], now: end)
        if let known = byPeer[peer]?.end { byPeer[peer]?.end = max(known, end) }
    }

    /// Makes the absences that had not ended by `time` cover all tombstones.
    package mutating func noteClockSkew(since time: Int64) {
        for (peer, absence) in byPeer where absence.end >= time {
            byPeer[peer]?.start = Absence.undated
            byPeer[peer]?.awaySince = nil
        }
    }

    /// Makes the absences that had not ended by `time` cover a tombstone that has just arrived, and returns whether that changed any.
    package mutating func cover(deletedAt: Int64, since time: Int64) -> Bool {
        var hasChanged = false
        for (peer, absence) in byPeer where absence.end >= time {
            if deletedAt < absence.start {
                byPeer[peer]?.start = deletedAt
                byPeer[peer]?.awaySince = absence.awaySince ?? absence.start
            }
            // A repair from before the absence has not seen it, whatever its time.
            let hasBackdated = repairs.backdate(to: deletedAt, through: min(absence.missedSince, absence.end - 1))
            hasChanged = hasChanged || hasBackdated || deletedAt < absence.start
        }
        assert(byPeer.values.allSatisfy { $0.end < time || $0.start <= deletedAt }, "invariant 1: a deletion precedes its absence")
        return hasChanged
    }

    /// Makes the absences that a restart opens cover a tombstone, and returns whether they would have missed it.
    package mutating func coverAfterRestart(deletedAt: Int64, now: Int64) -> Bool {
        let uncovered = lastHeard.filter { deletedAt < min(byPeer[$0.key]?.start ?? .max, $0.value - Self.margin) }
        adopt(start: deletedAt, of: Array(uncovered.keys), now: now)
        return repairs.backdate(to: deletedAt, through: .max) || !uncovered.isEmpty
    }

    /// Some replica may lack tombstones of any age, whatever repairs have shown before.
    package mutating func noteLoss(among peers: [NodeID], now: Int64) {
        for peer in peers where byPeer[peer]?.isOpen == false {
            byPeer[peer] = byPeer[peer].map { Absence(start: $0.start, end: now) }
        }
        adopt(start: 0, of: peers, now: now)
        repairs = RepairSchedule()
    }

    /// Forgets the nodes that have left, and corrects the times of a clock that was ahead.
    package mutating func keepOnly(_ peers: Set<NodeID>, now: Int64) {
        lastHeard = lastHeard.filter { peers.contains($0.key) }.mapValues { min($0, now) }
        byPeer = byPeer.filter { peers.contains($0.key) }.mapValues { absence in
            let end = absence.isOpen ? .max : min(absence.end, now)
            let awaySince = absence.awaySince.map { min($0, now) }
            return Absence(
                start: min(absence.start, now),
                end: end,
                missedSince: min(absence.missedSince, now),
                awaySince: awaySince
            )
        }
    }

    /// Forgets the absences of the peers that are back and not among `unrepaired`.
    package mutating func close(except unrepaired: Set<NodeID>) {
        byPeer = byPeer.filter { $0.value.isOpen || unrepaired.contains($0.key) }
        if byPeer.isEmpty { repairs = RepairSchedule() }
    }

    /// The replicas that may lack tombstones of a range, each with the part of its absence that no repair covers.
    package func unrepaired(_ part: ReplicatedRange, of table: UUID) -> [(peer: NodeID, absence: Absence)] {
        let repaired = repairs.provenTime(table, part.range) ?? .min
        return (part.replicas.natural + part.replicas.pending).compactMap { peer in
            guard var absence = byPeer[peer], repaired < absence.end else { return nil }
            if absence.start != Absence.undated { absence.start = max(absence.start, repaired) }
            return (peer, absence)
        }
    }

    // MARK: Binary form

    package func encode(to writer: inout ByteWriter) {
        writer.append(times: lastHeard)
        writer.appendVarint(byPeer.count)
        for (peer, absence) in byPeer.sorted(by: { $0.key < $1.key }) {
            writer.appendUUID(peer.uuid)
            for time in [absence.start, absence.end, absence.missedSince] { writer.appendBigEndian(time) }
        }
        repairs.encode(to: &writer)
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        lastHeard = try reader.readTimes()
        for _ in 0..<(try reader.readCount(max: reader.remaining / 40)) {
            let peer = NodeID(try reader.readUUID())
            byPeer[peer] = try Absence(
                start: reader.readBigEndian(),
                end: reader.readBigEndian(),
                missedSince: reader.readBigEndian()
            )
        }
        repairs = try RepairSchedule(from: &reader)
    }
}

extension ByteWriter {
    package mutating func append(times: [NodeID: Int64]) {
        appendVarint(times.count)
        for (node, time) in times.sorted(by: { $0.key < $1.key }) {
            appendUUID(node.uuid)
            appendBigEndian(time)
        }
    }
}

extension ByteReader {
    package mutating func readTimes() throws(MalformedBytes) -> [NodeID: Int64] {
        var times: [NodeID: Int64] = [:]
        for _ in 0..<(try readCount(max: remaining / 24)) {
            let node = NodeID(try readUUID())
            times[node] = try readBigEndian()
        }
        return times
    }
}
