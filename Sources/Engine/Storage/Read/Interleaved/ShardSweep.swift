// SPDX-License-Identifier: Apache-2.0

package import Model

/// Takes a scan that needs no order of rows through the shards, in such a way that it can end at a key. It does no I/O.
///
/// It goes one range after the other while those have many rows. After a range with few, the next shard *leads*: it reads across
/// its ranges, and stops after its part of a page. The others then *follow* it to that key. Tokens are hashes, so they have about
/// as many rows. If one has far more, the scan starts over and ends where that one has stopped.
package struct ShardSweep: Sendable {
    package enum Role: Sendable {
        /// All rows before its bounds are read and no others, so the scan can end anywhere in them.
        case inOrder
        case leader
        case follower
    }

    /// A read on one shard.
    package struct Visit: Sendable {
        package let shard: Int
        package let bounds: KeyBounds
        package let role: Role
    }

    private let map: ShardMap
    private let bounds: KeyBounds
    /// Nil at the end.
    package private(set) var visit: Visit?
    /// The keys of the leader and its followers.
    private var span: KeyBounds
    /// The next one is last.
    private var followers: [Int] = []
    /// The key before which the sweep ends, if its leader has stopped.
    package private(set) var end: [UInt8]?

    package init(_ bounds: KeyBounds, _ map: ShardMap) {
        self.map = map
        self.bounds = bounds
        span = bounds
        begin(at: bounds.tokens.first, leads: false)
    }

    /// A sweep that cannot end early, and so visits each shard once.
    ///
    /// - Parameter shards: those that have rows, if that is known.
    package init(whole bounds: KeyBounds, _ map: ShardMap, shards: [Int]? = nil) {
        self.init(bounds, map)
        guard map.interleaves(bounds) else { return }
        span = bounds
        let first = map.shard(of: bounds.tokens.first)
        followers = (shards ?? Array(0..<map.count)).sorted {
            ($0 + map.count - first) % map.count > ($1 + map.count - first) % map.count
        }
        follow()
    }

    /// Notes that the visit has read all its keys.
    ///
    /// - Parameter isSparse: whether it had too few rows to be worth a visit. If that is never so, all rows come in order.
    package mutating func advance(isSparse: Bool) {
        guard let done = visit else { return }
        guard done.role == .inOrder else { return follow() }
        let read = done.bounds.tokens
        guard read.last < bounds.tokens.last else { return visit = nil }
        // A part of a range says little of the others.
        begin(at: Token(read.last.value + 1), leads: isSparse && map.isInterleaved && read == map.range(containing: read.first))
    }

    /// Notes that the leader has stopped before a key.
    package mutating func stopLeader(before key: [UInt8]) {
        end = key
        span = KeyBounds(lower: span.lower, upper: key)
        follow()
    }

    private mutating func begin(at token: Token, leads: Bool) {
        let (shard, last) = (map.shard(of: token), bounds.tokens.last)
        span = bounds.limited(to: TokenRange(token, leads ? last : min(map.range(containing: token).last, last)))
        followers = leads ? (1..<map.count).reversed().map { (shard + $0) % map.count } : []
        visit = Visit(shard: shard, bounds: span, role: leads ? .leader : .inOrder)
    }

    private mutating func follow() {
        let tokens = span.tokens
        while let shard = followers.popLast() {
            guard let first = map.firstToken(of: shard, in: tokens) else { continue }
            return visit = Visit(shard: shard, bounds: span.limited(to: TokenRange(first, tokens.last)), role: .follower)
        }
        visit = nil
    }
}
