// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Synchronization

/// Lets another thread take a turn of a shard while the shard's own thread sleeps, since a wake-up costs more than a short read.
///
/// The sleeping thread does nothing more until that turn is over. No such turn overtakes a job that was posted before it.
final class IdleLock: Sendable {
    /// Held during another thread's turn.
    private let lock: Lock = Lock()
    private let isAsleep: Atomic<Bool> = Atomic(false)
    /// The batches of jobs that other threads have begun, and that the shard has not taken from its inbox.
    private let expectedCount: Atomic<Int> = Atomic(0)

    /// Runs the system call in which the shard's thread waits for events. Others may use the shard meanwhile.
    func whileSleeping(_ wait: () -> Void) {
        isAsleep.store(true, ordering: .releasing)
        wait()
        // Cleared first, so that it waits for one turn at most.
        isAsleep.store(false, ordering: .relaxed)
        lock.lock()
        lock.unlock()
    }

    func expectBatch() { expectedCount.add(1, ordering: .relaxed) }

    func receiveBatches(_ count: Int) { expectedCount.subtract(count, ordering: .relaxed) }

    var isIdle: Bool { isAsleep.load(ordering: .acquiring) && expectedCount.load(ordering: .relaxed) == 0 }

    func runIfIdle(_ body: () -> Void) -> Bool {
        // Other threads than shards may have a low priority, and would keep this one waiting.
        guard isIdle, EventLoop.currentShard != nil, lock.tryLock() else { return false }
        defer { lock.unlock() }
        guard isIdle else { return false }
        #if DEBUG || CHECKED
            CurrentExecutor.borrow(self, body)
        #else
            body()
        #endif
        return true
    }
}
