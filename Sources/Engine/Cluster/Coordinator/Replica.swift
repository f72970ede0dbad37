// SPDX-License-Identifier: Apache-2.0

package import Model

/// A replica as a coordinator sees it when a request begins.
package struct Replica: Hashable, Sendable {
    package let id: NodeID
    package let dataCenter: String
    package let isAlive: Bool
    /// Whether it will own the token after a change of the ring that is under way.
    package let isPending: Bool
    /// Whether it is among `ReplicaSet.joint`.
    package let isJoint: Bool
    /// A bit for each group of `ReplicaSet.moved` that it is among.
    package let moved: UInt64

    package init(
        _ id: NodeID,
        dataCenter: String,
        isAlive: Bool,
        isPending: Bool = false,
        isJoint: Bool = false,
        moved: UInt64 = 0
    ) {
        self.moved = moved
        self.id = id
        self.dataCenter = dataCenter
        self.isAlive = isAlive
        self.isPending = isPending
        self.isJoint = isJoint
    }
}

/// How a request to replicas ended.
package enum ReplicaOutcome: Hashable, Sendable {
    case success
    /// So many requests wait for replicas that this one wasn't begun.
    case overloaded(limit: Int)
    /// Too few replicas were alive: nothing was sent.
    case unavailable(required: Int, alive: Int)
    /// Too few answered in time. `hasData`: whether a read had an answer with data.
    case timeout(received: Int, required: Int, hasData: Bool)
    /// So many failed that too few were left.
    case failure(received: Int, required: Int, failures: [ReplicaFailure], hasData: Bool)
}

/// A replica that couldn't do what it was asked, and why.
package struct ReplicaFailure: Hashable, Sendable {
    package let id: NodeID
    package let failure: RequestFailure

    package init(_ id: NodeID, _ failure: RequestFailure) {
        self.id = id
        self.failure = failure
    }
}
