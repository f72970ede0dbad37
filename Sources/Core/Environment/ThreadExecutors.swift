// SPDX-License-Identifier: Apache-2.0

/// One thread that runs jobs in their order: a shard's loop where there is no network.
///
/// `stop()` runs what is queued, drops timers, and joins; jobs that come after it are dropped. Must be
/// called before the last reference goes.
package final class ThreadExecutor: Executor {
    private let workers: WorkerThreads

    /// Starts the thread. The system shows the first 15 bytes of `name`.
    package init(name: String, priority: ThreadPriority = .normal) {
        workers = WorkerThreads(count: 1, name: name, priority: priority)
    }

    /// It stands still while one job hangs, and rises while the thread is only behind.
    package var completedJobCount: Int { workers.load.done }

    package func execute(_ job: @escaping @Sendable () -> Void) { workers.execute(job) }

    package func schedule(after nanoseconds: UInt64, _ job: @escaping @Sendable () -> Void) {
        workers.schedule(after: nanoseconds, job)
    }

    package var isCurrent: Bool { workers.isCurrent }

    package func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        workers.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }

    /// Runs what is queued and waits for the thread to end. Not from the thread itself.
    package func stop() { workers.stop() }
}

/// A fixed number of threads that run jobs beside each other: `Environment.background`.
///
/// `stop()` runs what is queued, drops timers, and joins; jobs that come after it are dropped. Must be
/// called before the last reference goes.
package final class ThreadPoolExecutor: Executor {
    private let workers: WorkerThreads

    /// Starts the threads. More are started, up to `threadsMax`, when jobs would have to wait.
    package init(threads: Int, threadsMax: Int? = nil, name: String = "background", priority: ThreadPriority = .normal) {
        workers = WorkerThreads(count: threads, countMax: threadsMax, name: name, priority: priority)
    }

    package func execute(_ job: @escaping @Sendable () -> Void) { workers.execute(job) }

    package func schedule(after nanoseconds: UInt64, _ job: @escaping @Sendable () -> Void) {
        workers.schedule(after: nanoseconds, job)
    }

    package var isCurrent: Bool { workers.isCurrent }

    /// How much the threads have to do at the moment.
    package var load: PoolLoad { workers.load }

    package func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        workers.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }

    /// Runs what is queued and waits for the threads to end. Not from one of them.
    package func stop() { workers.stop() }
}

/// How much a pool of threads has to do.
package struct PoolLoad: Sendable, Equatable {
    /// Jobs that run, that could run if there were more threads, and that were done since the start.
    package let running: Int
    package let waiting: Int
    package let done: Int
}
