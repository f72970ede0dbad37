// SPDX-License-Identifier: Apache-2.0

internal import CSockets
internal import Environment
internal import Glibc
internal import Synchronization

/// The jobs that other threads have posted to a loop. One queue serves all senders, so that their order is kept.
///
/// A loop announces its sleep under the lock that guards the jobs. So either it sees a new job, or the sender sees that it sleeps
/// and wakes it. A loop that is awake costs its senders no system call.
final class Inbox: @unchecked Sendable {  // State: `lock`.
    let idleLock: IdleLock = IdleLock()
    /// The eventfd of the loop's poller.
    private let wakeDescriptor: Int32
    private let lock: Lock = Lock()
    private var jobs: RingBuffer<Job> = RingBuffer()
    private var isClosed: Bool = false
    /// Changes under the lock, but lets the loop see without it that nothing has come.
    private let batchCount: Atomic<Int> = Atomic(0)
    private let needsWakeUp: Atomic<Bool> = Atomic(false)
    /// The senders that are about to write to `wakeDescriptor`.
    private let wakerCount: Atomic<Int> = Atomic(0)

    init(wakeDescriptor: Int32) { self.wakeDescriptor = wakeDescriptor }

    /// Returns false if the loop has stopped.
    func post(_ job: Job) -> Bool {
        idleLock.expectBatch()
        return addBatch { $0.append(job) }
    }

    /// Takes a batch that was announced to `idleLock`. A loop that has stopped drops it.
    func post(draining batch: inout RingBuffer<Job>) -> Bool { addBatch { $0.append(draining: &batch) } }

    private func addBatch(_ add: (inout RingBuffer<Job>) -> Void) -> Bool {
        lock.lock()
        guard !isClosed else {
            lock.unlock()
            return false
        }
        add(&jobs)
        batchCount.store(batchCount.load(ordering: .relaxed) + 1, ordering: .relaxed)
        let wakes = needsWakeUp.exchange(false, ordering: .relaxed)
        if wakes { wakerCount.add(1, ordering: .relaxed) }
        lock.unlock()
        // The woken thread takes the lock first, so it is free by now.
        if wakes {
            eventfd_write(wakeDescriptor, 1)
            wakerCount.subtract(1, ordering: .releasing)
        }
        return true
    }

    // MARK: The loop's side

    var isEmpty: Bool { batchCount.load(ordering: .relaxed) == 0 }

    func moveJobs(to queue: inout RingBuffer<Job>) {
        lock.lock()
        queue.append(draining: &jobs)
        let count = batchCount.exchange(0, ordering: .relaxed)
        lock.unlock()
        idleLock.receiveBatches(count)
    }

    /// Calls `wait`, which the next job will end. Returns false instead if jobs are there.
    func sleepIfEmpty(_ wait: () -> Void) -> Bool {
        lock.lock()
        let maySleep = isEmpty
        needsWakeUp.store(maySleep, ordering: .relaxed)
        lock.unlock()
        guard maySleep else { return false }
        idleLock.whileSleeping(wait)
        needsWakeUp.store(false, ordering: .relaxed)
        return true
    }

    /// Refuses further jobs. After this nobody writes to the eventfd, so its number may be reused.
    func close() {
        lock.withLock { isClosed = true }
        while wakerCount.load(ordering: .acquiring) > 0 { sched_yield() }
    }
}
