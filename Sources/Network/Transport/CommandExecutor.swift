// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// Runs the commands of one connection on its shard, and lets their first jobs pass those of long commands.
///
/// It counts jobs and not time, since a short command on a busy CPU may be preempted for longer than a slice.
final class CommandExecutor: TaskExecutor, @unchecked Sendable {  // Owner: the event loop.
    /// A read or write by key ends within this many jobs.
    private static let shortJobCount: Int = 4

    private let eventLoop: any EventLoop
    private let slicer: TimeSlicer
    private var jobCount: Int = 0

    init(_ shard: EventLoopExecutor) { (eventLoop, slicer) = (shard.eventLoop, shard.slicer) }

    /// Call it on the event loop before each command.
    func beginCommand() { jobCount = 0 }

    func enqueue(_ job: consuming ExecutorJob) {
        let job: UnownedJob = UnownedJob(job)
        eventLoop.execute { [self] in
            jobCount += 1
            guard slicer.isOver() else { return job.runSynchronously(on: asUnownedTaskExecutor()) }
            slicer.hold(in: jobCount <= Self.shortJobCount ? .short : .tasks) {
                job.runSynchronously(on: self.asUnownedTaskExecutor())
            }
        }
    }
}
