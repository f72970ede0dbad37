// SPDX-License-Identifier: Apache-2.0

internal import Bytes

#if canImport(Glibc)
import Glibc
#endif

/// Threads that serve one queue of jobs and timers: what `ThreadExecutor` and `ThreadPoolExecutor`
/// are made of.
final class WorkerThreads: @unchecked Sendable {  // State: `lock`.
    private let lock = Lock()
    private var queue = JobQueue()
    private var stopping = false
    private let countMax: Int
    /// How many threads have no job, and how many jobs were begun.
    private var idleCount = 0
    private var begunCount = 0
    private let name: String
    private let priority: ThreadPriority
    private var threads: [pthread_t] = []

    /// Starts `count` threads, and up to `countMax` when jobs would have to wait.
    init(count: Int, countMax: Int? = nil, name: String, priority: ThreadPriority = .normal) {
        invariant(count >= 1, "an executor needs a thread")
        self.countMax = countMax ?? count
        self.name = name
        self.priority = priority
        lock.withLock { for _ in 0..<count { threads.append(WorkerThreads.start(self)) } }
    }

    /// Names the calling thread for `top` and `perf`. The kernel keeps 15 bytes.
    private static func setThreadName(_ name: String) {
        let descriptor = open("/proc/thread-self/comm", O_WRONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return }
        let bytes = Array(name.utf8.prefix(15))
        _ = write(descriptor, bytes, bytes.count)
        close(descriptor)
    }

    private static func start(_ workers: WorkerThreads) -> pthread_t {
        var thread = pthread_t()
        let context = Unmanaged.passRetained(workers).toOpaque()
        let status = pthread_create(&thread, nil, { context in
            guard let context else { return nil }
            let workers = Unmanaged<WorkerThreads>.fromOpaque(context).takeRetainedValue()
            WorkerThreads.setThreadName(workers.name)
            workers.priority.giveToCurrentThread()
            CurrentExecutor.with(workers) { workers.work() }
            return nil
        }, context)
        invariant(status == 0, "the system refused a thread (error \(status))")
        return thread
    }

    var isCurrent: Bool { CurrentExecutor.isCurrent(self) }

    func execute(_ job: @escaping @Sendable () -> Void) {
        let isTaken = lock.withLock {
            guard !stopping else { return false }
            queue.append(job)
            if threads.count < countMax, queue.readyCount > idleCount { threads.append(WorkerThreads.start(self)) }
            return true
        }
        // Without the lock, which the woken thread takes first.
        if isTaken { lock.signal() }
    }

    func schedule(after nanoseconds: UInt64, _ job: @escaping @Sendable () -> Void) {
        let (deadline, overflow) = SystemClock.monotonicNow().addingReportingOverflow(nanoseconds)
        lock.withLock {
            guard !stopping else { return }
            queue.append(deadline: overflow ? .max : deadline, job)
            lock.signal()
        }
    }

    /// How much the threads have to do.
    var load: PoolLoad {
        lock.withLock {
            let running = min(max(threads.count - idleCount, 0), begunCount)
            return PoolLoad(running: running, waiting: queue.readyCount, done: begunCount - running)
        }
    }

    /// Runs what is queued, drops the timers, and waits for the threads to end.
    func stop() {
        invariant(!isCurrent, "an executor cannot wait for itself")
        let threads = lock.withLock {
            stopping = true
            queue.removeTimers()
            lock.broadcast()
            defer { self.threads = [] }
            return self.threads
        }
        for thread in threads { pthread_join(thread, nil) }
    }

    /// The life of one thread.
    private func work() {
        while let job = nextJob() { job() }
    }

    private func nextJob() -> JobQueue.Job? {
        lock.lock()
        defer { lock.unlock() }
        while true {
            if queue.nextDeadline != nil { queue.promoteTimers(now: SystemClock.monotonicNow()) }
            if let job = queue.popFirst() {
                begunCount += 1
                // A timer may have made several jobs ready at once.
                if queue.readyCount > 0 { lock.signal() }
                return job
            }
            idleCount += 1
            if stopping { return nil }
            if let deadline = queue.nextDeadline {
                lock.wait(until: deadline)
            } else {
                lock.wait()
            }
            idleCount -= 1
        }
    }
}
