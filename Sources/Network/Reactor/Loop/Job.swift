// SPDX-License-Identifier: Apache-2.0

/// A unit of work in a loop's queues.
enum Job {
    /// Runs in the order of posting.
    case ordered(() -> Void)
    /// The same, from a thread that is not a shard's. The shard first sends its outbox; see `EventLoop.execute`.
    case external(() -> Void)
    /// A step of long work, which runs after the other jobs and their responses.
    case step(() -> Void)
    /// A job of a Swift task. Once the time slice is used up it waits for the next, in which the short ones run first.
    case task(UnownedJob, UnownedTaskExecutor, isShort: Bool)
    case timer(LoopTimer)

    func run() {
        switch self {
        case .ordered(let body), .external(let body), .step(let body): body()
        case .task(let job, let executor, _): job.runSynchronously(on: executor)
        case .timer(let timer): timer.fire()
        }
    }
}
