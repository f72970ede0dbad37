// SPDX-License-Identifier: Apache-2.0

internal import Environment
import Synchronization

/// Divides the items of a request among the shards that own their keys, and collects their results in order.
final class ShardedBatch<Output: Sendable>: Sendable {
    /// How many items of one shard may wait for replicas at once.
    ///
    /// Their messages and log syncs are shared.
    static var concurrencyMax: Int { 128 }

    /// The bytes of the results so far, for requests that limit them.
    let byteCount: Atomic<Int> = Atomic(0)
    private let count: Int
    private let state: Mutex<(outputs: [Output?], missing: Int)>
    private let completion: @Sendable ([Output]) -> Void

    init(count: Int, completion: @escaping @Sendable ([Output]) -> Void) {
        self.count = count
        self.completion = completion
        state = Mutex((count == 1 ? [] : Array(repeating: nil, count: count), count))
    }

    /// Calls `body` on each shard that owns some items, with their indices in ascending order.
    ///
    /// - Parameters:
    ///   - indices: the items to start, ascending; nil for all.
    ///   - isBriefRead: whether `body` may run on the caller's thread, by the rules of `Node.readBriefly`.
    func start(
        _ indices: [Int]? = nil,
        on node: NodeContext,
        isBriefRead: Bool = false,
        keyAt: (Int) -> [UInt8],
        _ body: @escaping @Sendable ([Int], Shard, ShardedBatch) -> Void
    ) {
        guard count > 0 else { return completion([]) }
        guard count > 1 else {
            let shard = node.shard(ofKey: keyAt(0))
            if isBriefRead, shard.executor.isIdle { return node.readBriefly(on: [shard]) { _ in body([0], shard, self) } }
            return shard.executor.isCurrent ? body([0], shard, self) : shard.executor.execute { body([0], shard, self) }
        }
        let shares = indices.map { node.shares(of: $0, keyAt: keyAt) } ?? node.shares(of: 0..<count, keyAt: keyAt)
        if isBriefRead { return node.readBriefly(on: shares.map(\.shard)) { body(shares[$0].indices, shares[$0].shard, self) } }
        // Queued even on the caller's own shard, so that the others do not wait for its share of the work.
        for share in shares { share.shard.executor.execute { body(share.indices, share.shard, self) } }
    }

    /// Records the results of some items, and completes the batch after the last.
    func finish(_ indices: ArraySlice<Int>, with output: (_ offset: Int) -> Output) {
        guard !indices.isEmpty else { return }
        if count == 1 { return completion([output(0)]) }
        let outputs = state.withLock { state -> [Output]? in
            for (offset, index) in indices.enumerated() { state.outputs[index] = output(offset) }
            state.missing -= indices.count
            guard state.missing == 0 else { return nil }
            var all: [Output] = []
            all.reserveCapacity(count)
            for case let output? in state.outputs { all.append(output) }
            return all
        }
        if let outputs { completion(outputs) }
    }

    /// Starts `body` for each item in order, a bounded number at a time.
    ///
    /// Call it on the shard's executor.
    func runConcurrently(
        _ indices: ArraySlice<Int>,
        on shard: Shard,
        _ body: @escaping @Sendable (Int, @escaping @Sendable (Output) -> Void) -> Void
    ) {
        let waiting = Collected(indices)
        @Sendable func startNext() {
            var next: Int?
            waiting.change { next = $0.popFirst() }
            guard let next else { return }
            body(next) { output in
                self.finish([next]) { _ in output }
                // In a new turn: an item may complete within its call, and the stack would grow with each.
                if indices.count > Self.concurrencyMax { shard.executor.execute(startNext) }
            }
        }
        for _ in 0..<min(indices.count, Self.concurrencyMax) { startNext() }
    }
}
