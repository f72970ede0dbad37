// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Reactor
internal import Synchronization

/// A task that runs one document command after another, so that a command allocates neither a task nor a stack.
///
/// It meters the jobs of a command, and runs one at a time. Those of a short command run on its shard, before long work. Those of a
/// long one run on the shard's thread for long commands, which the system can preempt at any point. But a change of threads costs
/// a wake-up, so a command with many tiny jobs runs most of them on the shard, after the short work.
final class CommandRunner: TaskExecutor, TaskJobRunner, @unchecked Sendable {  // Owner: the job that is queued or runs.
    /// A read or write by key ends within this many jobs. Its time alone would mislead, since a busy CPU may preempt it.
    private static let shortJobCount: Int = 4
    /// A command of more bytes is long from its start.
    private static let shortSizeMax: Int = 64 << 10
    /// A command leaves its shard once for so many nanoseconds that its jobs have taken.
    private static let timePerTrip: Int = 150_000
    private static let creditMax: Int = 32 * timePerTrip

    private let pool: CommandPool
    private var task: Task<Void, Never>?
    private var connection: DocumentConnectionHandler?
    /// Set while the task waits for a command.
    private var idle: UnsafeContinuation<Void, Never>?
    /// The jobs that have not ended. A command may have child tasks, which other threads resume.
    private let pendingCount: Atomic<Int> = Atomic(0)
    private let waiting: Mutex<ArraySlice<UnownedJob>> = Mutex([])
    /// The body of the command, until the end of its last job.
    private var command: Document?
    private var jobCount: Int = 0
    private var isLarge: Bool = false
    /// The nanoseconds that its jobs have taken, and what is left of them for trips off the shard.
    private var (spent, credit): (UInt64, Int) = (0, 0)
    /// Whether the task is past the code that uses the connection.
    private var mayLeaveShard: Bool = false

    init(_ pool: CommandPool) { self.pool = pool }

    private var isLong: Bool { isLarge || jobCount >= Self.shortJobCount && spent >= Work.quantum }

    /// Runs a connection's command in a later job. The returned task may be cancelled until the command has its reply.
    func start(_ connection: DocumentConnectionHandler) -> Task<Void, Never>? {
        self.connection = connection
        (jobCount, isLarge, spent, credit) = (0, false, 0, 0)
        if let idle = idle.take() { idle.resume() } else { task = Task(executorPreference: self) { await self.serve() } }
        return task
    }

    /// Ends an idle task.
    func retire() { idle.take()?.resume() }

    private func serve() async {
        while connection != nil {
            if let connection = connection.take() { await connection.runCommand(in: self) }
            // A cancellation cannot be undone, and must not reach the next command.
            guard !Task.isCancelled, pool.hasRoom else { break }
            await withUnsafeContinuation { continuation in
                idle = continuation
                pool.add(idle: self)
            }
        }
        task = nil
    }

    /// Runs a command, whose message had `size` bytes, on any of the two threads. It begins and ends on the shard.
    @inline(__always)
    func run(_ request: CommandRequest, size: Int, with handler: any DocumentRequestHandler) async -> Document {
        command = request.body
        mayLeaveShard = pool.longCommands != nil
        if size > Self.shortSizeMax, mayLeaveShard {
            (isLarge, credit) = (true, Self.creditMax)
            await Task.yield()
        }
        let reply: Document = await handler.run(request)
        mayLeaveShard = false
        if !pool.eventLoop.isCurrent {
            // Only the reply is left to send.
            (jobCount, isLarge) = (0, false)
            await Task.yield()
        }
        return reply
    }

    // MARK: Jobs

    func enqueue(_ job: consuming ExecutorJob) {
        let job: UnownedJob = UnownedJob(job)
        if pendingCount.compareExchange(expected: 0, desired: 1, ordering: .acquiring).exchanged { return place(job) }
        waiting.withLock { $0.append(job) }
        if pendingCount.add(1, ordering: .acquiringAndReleasing).oldValue == 0 { placeNext() }
    }

    private func placeNext() { place(waiting.withLock { $0.removeFirst() }) }

    private func place(_ job: UnownedJob) {
        if mayLeaveShard, isLarge || spent >= Work.quantum, let thread = pool.longCommands {
            // From a thread for long work, the way back to the shard would cost as much.
            let isOffShard: Bool = Work.isLong && EventLoop.currentShard == nil
            if isOffShard || isLong && credit >= Self.timePerTrip {
                if !isOffShard { credit -= Self.timePerTrip }
                return thread.execute { self.run(job) }
            }
        }
        pool.eventLoop.enqueue(job, for: self, isLong ? .long : .short)
    }

    func run(_ job: UnownedJob) {
        let loop: EventLoop = pool.eventLoop
        let start: UInt64 = loop.now
        job.runSynchronously(on: asUnownedTaskExecutor())
        let duration: UInt64 = loop.now - start
        jobCount += 1
        spent += duration
        credit = min(credit + Int(duration), Self.creditMax)
        if loop.isCurrent {
            if isLarge || spent >= Work.quantum {
                loop.sendPostedJobs()
                if let command { loop.blame(Self.name(of: command), for: duration) }
            }
            if idle != nil { command = nil }
        }
        if pendingCount.subtract(1, ordering: .acquiringAndReleasing).newValue > 0 { placeNext() }
    }

    private static func name(of command: Document) -> String {
        func quoted(_ text: String) -> String { ExtendedJSON.quoted(String(text.unicodeScalars.prefix(128))) }
        let place: String = [command["$db"]?.asString, command.first?.value.asString].compactMap { $0 }.joined(separator: ".")
        return "the command \(quoted(command.first?.name ?? "")) on \(quoted(place))"
    }
}
