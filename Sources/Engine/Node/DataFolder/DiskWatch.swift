// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Storage
import Synchronization

/// Notices when a commit log fails or hangs, so that clients can be sent to other nodes.
///
/// It runs on the shards, because any thread that touches the disk may hang.
package final class DiskWatch: Sendable {
    private static let pace: UInt64 = 1_000_000_000

    private let failingShards: Mutex<Set<Int>> = Mutex([])

    package var isFailing: Bool { failingShards.withLock { !$0.isEmpty } }

    package func start(_ shards: [Shard], notice: @escaping @Sendable (String) -> Void) {
        for shard in shards { watch(shard, notice) }
    }

    private func watch(_ shard: Shard, _ notice: @escaping @Sendable (String) -> Void) {
        shard.executor.schedule(after: Self.pace) { [self] in
            if let fault = shard.store.logFault() {
                if failingShards.withLock({ $0.insert(shard.index).inserted && $0.count == 1 }) {
                    LogLevel.error.write("This node cannot store writes; check its disk: \(fault)", to: notice)
                }
            } else if failingShards.withLock({ $0.remove(shard.index) != nil && $0.isEmpty }) {
                LogLevel.info.write("This node stores writes again", to: notice)
            }
            watch(shard, notice)
        }
    }
}
