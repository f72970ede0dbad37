// SPDX-License-Identifier: Apache-2.0

#if canImport(Glibc)
import Glibc
#endif

/// A thread's share of a busy CPU (sched(7)).
package enum ThreadPriority: Sendable {
    case normal
    /// Half the weight of a normal thread: 3 nice levels below the process. Any lower, and a busy neighbour starves the thread,
    /// along with every shard that waits for a mutex it holds.
    case low

    /// Lowers the calling thread's priority to this one. That the system refuses does no harm.
    func giveToCurrentThread() {
        if self == .low { _ = nice(3) }
    }
}
