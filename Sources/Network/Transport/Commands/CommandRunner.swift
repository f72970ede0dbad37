// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// A task that runs one document command after another on its shard, so that a command allocates neither a task nor a stack.
///
/// It lets the first jobs of a command pass those of long commands. It counts jobs and not time, since a short command on a busy CPU
/// may be preempted for longer than a slice.
final class CommandRunner: TaskExecutor, @unchecked Sendable {  // Owner: the event loop.
    /// A read or write by key ends within this many jobs.
    private static let shortJobCount: Int = 4

    private let pool: CommandPool
    private var task: Task<Void, Never>?
    private var connection: DocumentConnectionHandler?
    /// Set while the task waits for a command.
    private var idle: UnsafeContinuation<Void, Never>?
    /// Set within `assign`, whose job goes to `firstJob` instead of the event loop.
    private var isStarting: Bool = false
    private var firstJob: UnownedJob?
    private var jobCount: Int = 0

    init(_ pool: CommandPool) { self.pool = pool }

    /// Prepares to run a connection's command in `start`. The returned task may be cancelled until the command has its reply.
    func assign(_ connection: DocumentConnectionHandler) -> Task<Void, Never>? {
        self.connection = connection
        jobCount = 0
        isStarting = true
        if let idle = idle.take() { idle.resume() } else { task = Task(executorPreference: self) { await self.serve() } }
        isStarting = false
        return task
    }

    func start() { if let job = firstJob.take() { run(job) } }

    /// Ends an idle task.
    func retire() { idle.take()?.resume() }

    private func serve() async {
        while connection != nil {
            if let connection = connection.take() { await connection.runCommand() }
            // A cancellation cannot be undone, and must not reach the next command.
            guard !Task.isCancelled, pool.hasRoom else { break }
            await withUnsafeContinuation { continuation in
                idle = continuation
                pool.add(idle: self)
            }
        }
        task = nil
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        if isStarting { firstJob = job } else { pool.eventLoop.execute { self.run(job) } }
    }

    private func run(_ job: UnownedJob) {
        jobCount += 1
        guard pool.slicer.isOver() else { return job.runSynchronously(on: asUnownedTaskExecutor()) }
        pool.slicer.hold(in: jobCount <= Self.shortJobCount ? .short : .tasks) {
            job.runSynchronously(on: self.asUnownedTaskExecutor())
        }
    }
}
