// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// Removes the segments of a commit log that nobody needs, oldest first, in jobs of their own while others write.
final class CommitLogRemoval: @unchecked Sendable {  // Owner: the shard's executor.
    typealias Completion = @Sendable (StorageError?) -> Void

    private let environment: Environment
    private let executor: any Executor
    private let files: CommitLogFiles
    /// Segments that may not have begun on the disk: they can go after the next write.
    @ShardOwned private var discarded: [UInt64] = []
    /// Segments before those that are being removed, or could not be.
    @ShardOwned private(set) var due: [UInt64] = []
    @ShardOwned private(set) var isRunning = false
    @ShardOwned private var waiters: [Completion] = []
    @ShardOwned private var onEnd: (() -> Void)?

    init(_ files: CommitLogFiles, _ environment: Environment, _ executor: any Executor) {
        self.files = files
        self.environment = environment
        self.executor = executor
    }

    /// The oldest segment that a restart would still find; nil if there is none.
    var oldest: UInt64? { due.first ?? discarded.first }
    /// How many segments wait for the next write.
    var discardedCount: Int { discarded.count }

    /// Takes segments that nobody needs.
    func discard(_ segments: some Sequence<UInt64>) { discarded.append(contentsOf: segments) }

    /// Takes segments that have certainly begun, or never will.
    func add(_ segments: [UInt64]) { due += segments }

    /// Removes the first `count` discarded segments, since a write has ended that began after they were let go of.
    func noteWritten(_ count: Int) {
        guard count > 0 else { return }
        due += discarded.prefix(count)
        discarded.removeFirst(count)
        start()
    }

    /// Calls `completion` on the executor, maybe within this call, when a restart won't find what was discarded before, or with
    /// the reason why it may.
    func whenDone(_ completion: @escaping Completion) {
        if discarded.isEmpty, due.isEmpty { return completion(nil) }
        waiters.append(completion)
        start()
    }

    /// Calls `body` once, on the executor, when the job that runs has ended; nobody else is called then.
    func whenJobEnds(_ body: @escaping () -> Void) { onEnd = body }

    /// Tells those who wait.
    func end(_ error: StorageError?) {
        let waiters = waiters
        self.waiters = []
        for waiter in waiters { waiter(error) }
    }

    /// Forgets the segments that were due: somebody has removed them.
    func noteRemoved() { due = [] }

    private func start() {
        guard !isRunning, !due.isEmpty else { return }
        isRunning = true
        let segments = due
        environment.flushing.execute { [self] in
            let result = Result { () throws(FileError) in try files.remove(segments) }
            executor.execute { [self] in
                isRunning = false
                switch result {
                case .success:
                    due.removeFirst(segments.count)
                    start()
                    if due.isEmpty, discarded.isEmpty { end(nil) }
                // It costs space and a longer replay, and is tried again with the next that go.
                case .failure(let error): end(.file(error))
                }
                onEnd.take()?()
            }
        }
    }
}
