// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Model

/// The tests and rows of a record, divided by their replicas. A node's *share* is all that it is a replica of.
struct RecordShares: Sendable {
    /// Some parts that have the same replicas.
    struct Piece: Sendable {
        var replicas: [NodeID]
        /// The coordinator's names for the parts, in the order of their tests.
        var positions: [Int] = []
        var tests: [UInt8] = []
        var mutation: [UInt8] = []

        var isFull: Bool {
            tests.count + mutation.count >= RecordShares.pieceSizeMax || positions.count >= RecordShares.partCountMax
        }
    }

    /// A message takes no further piece once it has so many bytes or parts.
    private static let pieceSizeMax: Int = 1 << 20
    private static let partCountMax: Int = 2048

    private(set) var pieces: [Piece] = []
    private(set) var size: Int = 0
    private(set) var partCount: Int = 0
    /// Whether some part writes nothing to its table.
    var keepsRows: Bool = false

    var writes: Bool { pieces.contains { !$0.mutation.isEmpty } }

    /// Adds some parts to the last piece of their replicas, or to a new one.
    mutating func add(_ parts: Piece) {
        size += parts.tests.count + parts.mutation.count
        partCount += parts.positions.count
        guard let index = pieces.lastIndex(where: { $0.replicas == parts.replicas }), !pieces[index].isFull else {
            return pieces.append(parts)
        }
        pieces[index].append(parts)
    }

    /// One message's part of a node's share.
    ///
    /// - Parameter start: 0, or the `next` of the message before.
    /// - Returns: `next` is nil after the last.
    func piece(for id: NodeID, from start: Int) -> (piece: Piece, next: Int?) {
        var joined: Piece?
        for index in start..<pieces.count where pieces[index].replicas.contains(id) {
            if let joined, joined.isFull { return (joined, index) }
            if joined == nil { joined = pieces[index] } else { joined?.append(pieces[index]) }
        }
        return (joined ?? Piece(replicas: []), nil)
    }
}

extension RecordShares.Piece {
    fileprivate mutating func append(_ other: Self) {
        positions += other.positions
        tests += other.tests
        mutation += other.mutation
    }
}

/// The replicas of a record's parts, as of one view of the cluster.
struct RecordPlaces {
    struct Place {
        /// In ascending order.
        let replicas: [NodeID]
        let groups: [[NodeID]]
        /// Whether this node owns the rows already, so that its own copy is worth reading.
        let isOwned: Bool
    }

    let view: ClusterView
    private(set) var places: [Place] = []
    /// The last keyspace, with the places of its ranges.
    private var known: (keyspace: String, map: ReplicaMap, places: [Int: Int])?

    init(_ view: ClusterView) { self.view = view }

    /// The index in `places`; nil if the keyspace is gone.
    mutating func place(of token: Token, in keyspace: String) -> Int? {
        if known?.keyspace != keyspace { known = view.placement(of: keyspace).map { (keyspace, $0.map, [:]) } }
        guard let map = known?.map else { return nil }
        let range: Int = map.index(of: token)
        if let place = known?.places[range] { return place }
        let set: ReplicaSet = map.replicas(of: token)
        let groups: [[NodeID]] = set.groups.map { $0.sorted() }
        if !places.contains(where: { $0.groups == groups }) {
            let replicas: [NodeID] =
                groups.count == 1 && set.pending.isEmpty ? groups[0] : Set(groups.joined() + set.pending).sorted()
            places.append(Place(replicas: replicas, groups: groups, isOwned: set.natural.contains(view.local)))
        }
        let place: Int? = places.firstIndex { $0.groups == groups }
        known?.places[range] = place
        return place
    }
}
