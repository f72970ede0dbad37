// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model

/// What interleaved shards have at the start of some ranges, from one short read of each.
///
/// A request for many ranges of a small table, or of a selective index, would otherwise visit every shard for every range.
package struct ShardOccupancy: Sendable {
    /// What each shard reads.
    package let probe: ReplicaRead.Run
    /// The files and blocks that the reads have used.
    package private(set) var usage: ReadUsage = ReadUsage()
    private var results: [ReplicaRead.Result]
    /// By shard, the token from which nothing is known; nil if all is.
    private var horizons: [Token?]

    /// Nothing is known yet.
    ///
    /// - Parameter hashesMutation: as in the runs that will use it.
    package init(of span: TokenRange, shardCount: Int, now: Int64, hashesMutation: Bool) {
        var run = ReplicaRead.Run(bounds: KeyBounds(span), rowsMax: 256, bytesMax: 64 << 10, workMax: 4096, now: now)
        (run.marksTokens, run.hashesMutation) = (true, hashesMutation)
        probe = run
        results = Array(repeating: .empty, count: shardCount)
        horizons = Array(repeating: .min, count: shardCount)
    }

    package mutating func note(_ result: ReplicaRead.Result, of shard: Int) {
        results[shard] = result
        horizons[shard] = result.horizon.map { $0.withView { Key.token(of: $0) } }
        usage.add(result.usage)
        (usage.rowsRead, usage.rowsFiltered, usage.tombstones) = (0, 0, 0)
    }

    /// The places among a shard's marks of the tokens in a range that it has read whole.
    private func places(of shard: Int, in range: TokenRange) -> Range<Int> {
        let (marks, horizon) = (results[shard].marks, horizons[shard])
        let end = marks.prefixCount { mark in mark.token <= range.last && horizon.map { mark.token < $0 } ?? true }
        let limit = min(end, max(marks.count - 1, 0))
        return min(marks.prefixCount { $0.token < range.first }, limit)..<limit
    }

    private func firstUnread(of shard: Int, in range: TokenRange) -> Token? {
        horizons[shard].flatMap { $0 <= range.last ? max($0, range.first) : nil }
    }

    /// The first token of a range at which a shard may have something.
    func firstToken(of shard: Int, in range: TokenRange) -> Token? {
        places(of: shard, in: range).first.map { results[shard].marks[$0].token } ?? firstUnread(of: shard, in: range)
    }

    /// What a shard has read of a run, and the token from which it must go on; nil if the run must read it again.
    func rows(of shard: Int, for run: ReplicaRead.Run) -> (result: ReplicaRead.Result, places: Range<Int>, next: Token?)? {
        let (range, result) = (run.bounds.tokens, results[shard])
        guard run.bounds == KeyBounds(range), run.hashesMutation == probe.hashesMutation, !run.wantsStatic else { return nil }
        // These are counted for the range in which they lie.
        guard result.usage.tombstones == 0, result.usage.rowsFiltered == 0 else { return nil }
        return (result, places(of: shard, in: range), firstUnread(of: shard, in: range))
    }

    /// The shards that have something in a range; nil unless all of it is known.
    package func shards(in range: TokenRange) -> [Int]? {
        guard horizons.allSatisfy({ $0.map { $0 > range.last } ?? true }) else { return nil }
        return results.indices.filter { !places(of: $0, in: range).isEmpty }
    }
}
