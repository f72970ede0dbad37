// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Storage

extension Node {
    /// Bounds the freed memory that is kept for reuse. Call it a few times a second, on any thread.
    ///
    /// - Parameter freeingIdle: whether to free what nobody has taken since the last such call.
    package func limitKeptMemory(freeingIdle: Bool) {
        // Buffers get an eighth of the budget, and less the more requests have reserved.
        BufferPool.shared.setLimit(min(memory.size / 8, memory.available(for: .documents) / 2))
        guard freeingIdle else { return }
        BufferPool.shared.giveBackIdle()
        for shard in shards { shard.store.memtableReserve.giveBackIdle() }
    }
}
