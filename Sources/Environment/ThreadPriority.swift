// SPDX-License-Identifier: Apache-2.0

internal import CUIO

#if canImport(Glibc)
import Glibc
#endif

/// How much a thread yields to others (sched(7)). Any gets what they leave, and a little when they leave nothing.
package enum ThreadPriority: Sendable {
    case normal
    /// A tenth of the weight of others: nice 10.
    case low
    /// `SCHED_IDLE`: its core counts as free for a thread that wakes, which gets it at once. With nice 19 alone that one may wait
    /// for some milliseconds.
    case idle

    /// Lowers the calling thread's priority to this one. That the system refuses does no harm.
    func giveToCurrentThread() {
        guard self != .normal else { return }
        _ = setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, self == .low ? 10 : 19)
        if self == .idle { tholos_run_when_idle() }
    }
}
