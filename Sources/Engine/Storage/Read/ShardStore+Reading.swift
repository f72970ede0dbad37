// SPDX-License-Identifier: Apache-2.0

internal import Environment

extension ShardStore {
    /// Runs `body`, which reads from the shard's tables, and passes on what comes of it. On the
    /// executor, at once if all blocks are in memory.
    ///
    /// When a block has to come from the disk, `body` ends with an error, and is run again from its
    /// start when the block is there: in a turn of its own, with whatever was written meanwhile. So it
    /// must be harmless to run it more than once, or it must note how far it has come. What it returns
    /// goes to `done` in the same turn.
    @inlinable
    package func read<R, E: Error>(
        _ body: @escaping @Sendable () throws(E) -> R,
        done: @escaping @Sendable (Result<R, E>) -> Void
    ) {
        attempt { [self] in completes(body, done) }
    }

    /// The first attempt of `read`, which allocates no closures. After nil, call `readAgain` before anything else reads.
    @inlinable
    @inline(__always)
    package func readFirst<R, E: Error>(_ body: () throws(E) -> R) -> Result<R, E>? {
        beginAttempt()
        do throws(E) {
            let value = try body()
            _ = endsBlocked()
            return .success(value)
        } catch {
            return endsBlocked() ? nil : .failure(error)
        }
    }

    /// Waits for the blocks that `readFirst` lacked, and goes on as `read` does.
    package func readAgain<R, E: Error>(
        _ body: @escaping @Sendable () throws(E) -> R,
        done: @escaping @Sendable (Result<R, E>) -> Void
    ) {
        guard !blocks.beginsAnew else { return read(body, done: done) }
        wait(nil) { [self] in completes(body, done) }
    }

    /// Runs one attempt; false if it has to be repeated.
    @inlinable
    @inline(__always)
    func completes<R, E: Error>(_ body: () throws(E) -> R, _ done: (Result<R, E>) -> Void) -> Bool {
        let result = Result { () throws(E) in try body() }
        if endsBlocked(), case .failure = result { return false }
        done(result)
        return true
    }

    @usableFromInline
    func beginAttempt() { blocks.begin(nil) }

    /// Runs `body` once, without the closures that `read` allocates. Nil if it fails, as for a block that is not in memory.
    @inline(__always)
    package func readAtOnce<R>(_ body: () throws -> R) -> R? {
        blocks.begin(nil)
        defer { _ = blocks.end() }
        return try? body()
    }

    /// Ends what reads in a turn; whether a block that it wants has yet to come.
    @usableFromInline
    func endsBlocked() -> Bool { blocks.end() }

    /// Runs `step` until it returns true, and in between has the blocks read that it wants.
    @usableFromInline
    func attempt(_ step: @escaping () -> Bool) { attempt(nil, step) }

    private func attempt(_ read: ShardBlocks.WaitingRead?, _ step: @escaping () -> Bool) {
        repeat {
            blocks.begin(read)
            if step() { return read?.hasSlot == true ? releaseSlot() : () }
        } while blocks.beginsAnew
        wait(read, step)
    }

    private func wait(_ read: ShardBlocks.WaitingRead?, _ step: @escaping () -> Bool) {
        let read = read
            ?? ShardBlocks.WaitingRead(since: environment.clock.monotonicNanoseconds()) { [self] in attempt($0, step) }
        if blocks.wantsLargeBlock, !read.hasSlot { acquireSlot(for: read) }
        let runs: [ShardBlocks.BlockRun] = blocks.enlist(read)
        for start in stride(from: 0, to: runs.count, by: Self.runsPerJob) { load(runs[start...].prefix(Self.runsPerJob)) }
    }

    private func acquireSlot(for read: ShardBlocks.WaitingRead) {
        backgroundJobs += 1
        read.expectSlot()
        options.largeBlockSlots?.reads.acquire { [self] in
            executor.execute { [self] in
                read.takeSlot()
                finishBackgroundJob()
            }
        }
    }

    /// Frees the large blocks and merged rows that tables keep from their last read, and lets the next read have such blocks.
    private func releaseSlot() {
        executor.execute { [self] in
            for table in tables.values { table.releaseLastRead() }
            options.largeBlockSlots?.reads.release()
        }
    }

    /// Waking a thread, and then the shard, costs as much as reading a block. So one job reads several.
    private static let runsPerJob: Int = 16

    private func load(_ runs: ArraySlice<ShardBlocks.BlockRun>) {
        backgroundJobs += 1
        let isLong: Bool = Work.isLong
        environment.reading.execute { [self] in
            // The disk reads the others while this thread waits for the first.
            for run in runs.dropFirst() { run.prefetch() }
            let results = runs.map { $0.load() }
            let resume: @Sendable () -> Void = { [self] in
                for (run, loaded) in zip(runs, results) { blocks.arrive(run, loaded) }
                finishBackgroundJob()
            }
            if isLong { executor.yield(to: resume) } else { executor.execute(resume) }
        }
    }
}
