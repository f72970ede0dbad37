// SPDX-License-Identifier: Apache-2.0

extension NodeContext {
    /// Up to this many rows cost less to read than to wake their shards.
    static let briefCountMax: Int = 64
    /// After so many nanoseconds, the shards that are left are woken and read in parallel.
    private static let borrowTimeMax: UInt64 = 400_000

    /// Runs a read in a later turn of each of some shards. The caller's shard takes the turns of those that sleep.
    ///
    /// - Parameter read: gets the shard's place in `targets`. It may use only the shard's store, and not its commit log.
    func readBriefly(on targets: [Shard], _ read: @escaping @Sendable (Int) -> Void) {
        let originShard = currentShard
        // A bit for each place. The caller would have no time for more of them anyway.
        var idle: UInt64 = 0
        for place in targets.indices {
            if originShard != nil, place < UInt64.bitWidth, targets[place].executor.isIdle {
                idle |= 1 << place
            } else {
                targets[place].executor.execute { read(place) }
            }
        }
        guard let originShard, idle != 0 else { return }
        originShard.executor.execute { [idle, clock = environment.clock] in
            let end = clock.monotonicNanoseconds() + Self.borrowTimeMax
            for place in targets.indices where idle >> place & 1 == 1 {
                let executor = targets[place].executor
                if clock.monotonicNanoseconds() < end, executor.runIfIdle({ read(place) }) { continue }
                executor.execute { read(place) }
            }
        }
    }
}
