// SPDX-License-Identifier: Apache-2.0

internal import CUIO

#if canImport(Glibc)
import Glibc
#endif

/// A thread's claim on a busy CPU (sched(7)).
///
/// A thread that wakes preempts one with a longer time slice, so those that clients wait for ask for short slices.
package enum ThreadPriority: Sendable {
    /// For threads that mostly wait for the disk on behalf of clients.
    case prompt
    /// For event loops.
    case high
    case normal
    /// Half the weight of a normal thread: 3 nice levels below the process. Any lower, and a busy neighbour starves the thread,
    /// along with every shard that waits for a mutex it holds. It preempts nobody when it wakes.
    case low

    /// Gives the calling thread this priority. That the system refuses does no harm.
    func giveToCurrentThread() {
        switch self {
        case .prompt: _ = tholos_schedule_thread(0, 0, 100_000)
        case .high: _ = tholos_schedule_thread(0, 0, 500_000)
        case .normal: _ = tholos_schedule_thread(0, 0, 0)
        case .low:
            if tholos_schedule_thread(1, 3, 0) != 0 { _ = nice(3) }
            Work.isLong = true
        }
    }
}
