// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Node

/// The reads that leave one shard for another of this node. Those that are back are used again.
final class OutgoingTrips: @unchecked Sendable {  // Owner: the shard's executor.
    private let home: Shard
    /// All of the node.
    private let shards: [Shard]
    private let sharedReads: [SharedReads]
    /// Changes with each trip. So it is made when the first one sets out, on the shard's own thread, to which the allocator gives
    /// memory apart from that of others: side by side, those of two shards would wait for each other's cache lines.
    private lazy var returned = ReturnedTrips(shardCount: shards.count)

    /// - Parameter sharedReads: of each shard.
    init(from home: Shard, among shards: [Shard], _ sharedReads: [SharedReads]) {
        self.home = home
        self.shards = shards
        self.sharedReads = sharedReads
    }

    /// A read that can set out to another shard.
    func nextRead(to shard: Int) -> PointReadTrip {
        let returned = returned
        let trip = returned.takeRead(to: shard) ?? PointReadTrip(from: home, to: shards[shard], sharedReads[shard])
        trip.trips = returned
        return trip
    }
}

/// The reads that are back on the shard from which they came, by the shard that they go to.
final class ReturnedTrips: @unchecked Sendable {  // Owner: the shard's executor.
    /// No more than this are kept, whatever shards they go to.
    private static let countMax = 512

    @ShardOwned private var reads: [[PointReadTrip]]

    init(shardCount: Int) {
        reads = (0..<shardCount).map { _ in [] }
    }

    func takeRead(to shard: Int) -> PointReadTrip? { reads[shard].popLast() }

    /// Takes back a read that is over.
    func keep(_ trip: PointReadTrip, to shard: Int) {
        if reads[shard].count < Self.countMax / reads.count { reads[shard].append(trip) }
    }
}
