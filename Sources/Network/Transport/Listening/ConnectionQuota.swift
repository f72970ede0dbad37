// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// A limit on concurrent connections, which several ports may share.
package final class ConnectionQuota: Sendable {
    package let limit: Int
    /// Tells an operator where the limit comes from.
    package let origin: String
    /// Those of its connections that a new one may replace.
    let silent: IdleConnections = IdleConnections()
    private let used: Atomic<Int> = Atomic(0)
    private let refused: Atomic<Int> = Atomic(0)

    package init(limit: Int, origin: String) {
        self.limit = limit
        self.origin = origin
    }

    var count: Int { min(used.load(ordering: .relaxed), limit) }

    /// Counts a connection until `release`. At the limit it closes a silent one, or returns false if there is none.
    ///
    /// Call it on a listener's thread, since it may wait for a loop.
    func acquire(notices: RareNotices) -> Bool {
        while used.wrappingAdd(1, ordering: .relaxed).newValue > limit {
            release()
            guard silent.closeOldest() else { return false }
            notices.tell("Closing connections that have never sent a request: \(limit) clients is the limit (\(origin))")
        }
        return true
    }

    /// The connections that its ports have refused, at this limit or at their own.
    package var refusedCount: Int { refused.load(ordering: .relaxed) }

    func noteRefusal() { refused.wrappingAdd(1, ordering: .relaxed) }

    func release() { used.wrappingSubtract(1, ordering: .relaxed) }
}
