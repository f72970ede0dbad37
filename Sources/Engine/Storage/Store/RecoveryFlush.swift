// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// Runs the flushes of a recovery side by side. Each waits for several syncs, and there may be thousands.
///
/// The caller takes jobs too and waits only for those that have begun, so the helpers' executor need not be running.
final class RecoveryFlush: @unchecked Sendable {  // State: `lock`.
    private static let helpersMax: Int = 8
    private static let jobsPerHelper: Int = 16

    private let files: TableFiles
    private let lock: Lock = Lock()
    /// The next one is last.
    private var waiting: [(offset: Int, element: [FlushJob])]
    private var runningCount: Int = 0
    private var results: [[FlushGroup.Outcome?]]

    /// - Parameter batches: each is a single job, or those of a `FlushGroup`.
    init(_ batches: [[FlushJob]], _ files: TableFiles) {
        self.files = files
        waiting = Array(batches.enumerated()).reversed()
        results = batches.map { $0.map { _ in nil } }
    }

    /// The results, in the order of the jobs; nil for those that their group left out, or that did not begin after a failure.
    func run() -> [FlushGroup.Outcome?] {
        let helperCount = min(results.joined().count / Self.jobsPerHelper, Self.helpersMax)
        for _ in 0..<helperCount { files.environment.reading.execute { self.work() } }
        work()
        return lock.withLock {
            while runningCount > 0 { lock.wait() }
            return Array(results.joined())
        }
    }

    private func work() {
        lock.lock()
        while let (index, jobs) = waiting.popLast() {
            runningCount += 1
            lock.unlock()
            let outcomes: [FlushGroup.Outcome?] =
                jobs.count > 1 ? FlushGroup.run(jobs, files) : [Result { () throws(StorageError) in try jobs[0].run(files) }]
            lock.lock()
            runningCount -= 1
            results[index] = outcomes
            for case .failure? in outcomes { waiting = [] }
        }
        lock.broadcast()
        lock.unlock()
    }
}
