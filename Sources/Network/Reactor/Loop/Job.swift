// SPDX-License-Identifier: Apache-2.0

/// Runs the jobs of Swift tasks that an `EventLoop` has queued for it.
package protocol TaskJobRunner: AnyObject {
    func run(_ job: UnownedJob)
}

/// What is known of the request to which a job of a task belongs.
package enum RequestLength: Sendable {
    /// Its jobs run in their order. Once the time slice is used up they wait for the next, and run first in that.
    case short
    /// The same, but they then wait among the long ones.
    case unknown
    /// Its jobs run after the others and their responses.
    case long
}

/// A unit of work in a loop's queues.
enum Job {
    /// Runs in the order of posting.
    case ordered(() -> Void)
    /// The same, from a thread that is not a shard's. The shard first sends its outbox; see `EventLoop.execute`.
    case external(() -> Void)
    /// A step of long work, which runs after the other jobs and their responses.
    case step(() -> Void)
    /// A job of a Swift task.
    case task(UnownedJob, any TaskJobRunner, RequestLength)
    case timer(LoopTimer)

    func run() {
        switch self {
        case .ordered(let body), .external(let body), .step(let body): body()
        case .task(let job, let runner, _): runner.run(job)
        case .timer(let timer): timer.fire()
        }
    }
}
