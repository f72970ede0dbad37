// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
package import Model
internal import Storage
import Synchronization

/// Delays a replica's writes to the ranges that it is about to clear. Use it on any thread.
///
/// They wait instead of failing, because a write may need the answer of every replica, the new one included.
package final class ClearingGate: Sendable {
    private struct State {
        /// By keyspace.
        var ranges: [String: [TokenRange]] = [:]
        var waiting: [(shard: Shard, retry: @Sendable () -> Void)] = []
        var waitingBytes: Int = 0
    }

    /// Further writes are refused, so that their coordinators keep hints.
    static let waitingBytesMax: Int = 16 << 20
    /// An estimate of the memory that a waiting request takes beside its mutation.
    private static let requestOverhead: Int = 512

    private let state: Mutex<State> = Mutex(State())
    private let hasRanges: Atomic<Bool> = Atomic(false)

    /// Whether any write may have to wait. It takes no lock, since every write asks.
    var isClosed: Bool { hasRanges.load(ordering: .acquiring) }

    package func ranges(of keyspace: String) -> [TokenRange] { state.withLock { $0.ranges[keyspace] ?? [] } }

    /// Replaces the ranges, by keyspace, and retries the waiting writes in the order of their arrival.
    package func close(over ranges: [String: [TokenRange]]) {
        let waiting = state.withLock { state -> [(shard: Shard, retry: @Sendable () -> Void)] in
            guard ranges != state.ranges else { return [] }
            hasRanges.store(!ranges.isEmpty, ordering: .releasing)
            return exchange(&state, with: State(ranges: ranges)).waiting
        }
        for (shard, retry) in waiting { shard.executor.execute(retry) }
    }

    /// Whether writes to a table and token must wait. Call it on the shard's executor.
    func covers(_ storageID: UUID, _ token: Token, on shard: Shard) -> Bool {
        guard isClosed, let keyspace = shard.store.table(storageID: storageID)?.schema.keyspace else { return false }
        return state.withLock { $0.ranges[keyspace]?.contains { $0.contains(token) } ?? false }
    }

    /// Whether any entry of a well-formed mutation must wait. Call it on the shard's executor.
    func covers(_ mutation: ByteView, on shard: Shard) -> Bool {
        guard isClosed else { return false }
        var reader = MutationReader(mutation)
        while let group = try? reader.nextGroup() {
            for _ in 0..<group.count {
                guard let key = try? reader.nextEntry().key else { return false }
                if covers(group.storageID, Key.token(of: key), on: shard) { return true }
            }
        }
        return false
    }

    /// Calls `retry` on the shard's executor when the ranges have changed, or `refused` at once if too many writes wait.
    func hold(size: Int, on shard: Shard, refused: (RequestFailure) -> Void, retry: @escaping @Sendable () -> Void) {
        let isAccepted = state.withLock { state in
            guard state.waitingBytes < Self.waitingBytesMax else { return false }
            // The gate may have opened since the caller asked.
            guard !state.ranges.isEmpty else {
                shard.executor.execute(retry)
                return true
            }
            state.waiting.append((shard, retry))
            state.waitingBytes += size + Self.requestOverhead
            return true
        }
        if !isAccepted { refused(.clearing) }
    }
}

extension RequestFailure {
    static let clearing: RequestFailure = RequestFailure(
        .overloaded,
        "this node is still clearing the ranges that it gains; try again"
    )
}
