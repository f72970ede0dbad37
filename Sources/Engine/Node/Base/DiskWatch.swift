// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Storage
import Synchronization

/// Notices when a commit log fails or hangs, or the control executor hangs, so that clients can be sent to other nodes.
///
/// It runs on the shards, because any thread that touches the disk may hang.
package final class DiskWatch: Sendable {
    private static let pace: UInt64 = 1_000_000_000
    private static let silenceMax: Int = 10

    private let failingShards: Mutex<Set<Int>> = Mutex([])
    /// The checks since the control executor last answered. It syncs the cluster log, hints and the journal.
    private let controlSilence: Atomic<Int> = Atomic(0)

    package var isFailing: Bool { failingShards.withLock { !$0.isEmpty } }

    package var isControlStalled: Bool { controlSilence.load(ordering: .relaxed) > Self.silenceMax }

    package func start(_ node: NodeContext, notice: @escaping @Sendable (String) -> Void) {
        for shard in node.shards { watch(shard, of: node, notice) }
    }

    private func watch(_ shard: Shard, of node: NodeContext, _ notice: @escaping @Sendable (String) -> Void) {
        shard.executor.schedule(after: Self.pace) { [self] in
            if shard.index == 0, let member = node.control, controlSilence.add(1, ordering: .relaxed).oldValue == 0 {
                member.control.execute { [self] in controlSilence.store(0, ordering: .relaxed) }
            }
            let stall = isControlStalled ? "the thread that writes the cluster log and hints hangs" : nil
            if let fault = shard.store.logFault() ?? stall {
                if failingShards.withLock({ $0.insert(shard.index).inserted && $0.count == 1 }) {
                    LogLevel.error.write("This node cannot store writes; check its disk: \(fault)", to: notice)
                }
            } else if failingShards.withLock({ $0.remove(shard.index) != nil && $0.isEmpty }) {
                LogLevel.info.write("This node stores writes again", to: notice)
            }
            watch(shard, of: node, notice)
        }
    }
}
