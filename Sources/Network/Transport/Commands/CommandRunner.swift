// SPDX-License-Identifier: Apache-2.0

internal import Reactor
internal import Synchronization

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
    /// Atomic, since a command may have child tasks, which other threads resume.
    private let jobCount: Atomic<Int> = Atomic(0)

    init(_ pool: CommandPool) { self.pool = pool }

    /// Runs a connection's command in a later job. The returned task may be cancelled until the command has its reply.
    func start(_ connection: DocumentConnectionHandler) -> Task<Void, Never>? {
        self.connection = connection
        jobCount.store(0, ordering: .relaxed)
        if let idle = idle.take() { idle.resume() } else { task = Task(executorPreference: self) { await self.serve() } }
        return task
    }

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
        let isShort = jobCount.wrappingAdd(1, ordering: .relaxed).newValue <= Self.shortJobCount
        pool.eventLoop.enqueue(UnownedJob(job), of: asUnownedTaskExecutor(), isShort: isShort)
    }
}
