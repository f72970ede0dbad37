// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Synchronization

/// Makes drivers prefer other nodes while this one is cut off from its cluster, or its disk is full.
///
/// A failing `hello`, as in `Quiesce`, would also lock out the clients that have no other node, such as an operator's shell. But
/// drivers choose among the nodes with the shortest round trips, so a slow `hello` makes this one their last resort.
///
/// Drivers average round trips, and start over after a failure. So each monitor's `hello` fails once when the state changes.
package final class CutOffSignal: Sendable {
    /// In nanoseconds. It is far above the drivers' `localThresholdMS` of 15, and below the 2 s that mongosh waits for a node.
    private static let slowdown: UInt64 = 1_500_000_000

    /// How often the state has changed, which is an odd number while the node is the drivers' last resort.
    private let changeCount: Atomic<Int> = Atomic(0)

    var isLastResort: Bool { !changeCount.load(ordering: .acquiring).isMultiple(of: 2) }

    /// Returns whether the state has changed. Call it on one thread only.
    func update(isLastResort: Bool) -> Bool {
        guard isLastResort != self.isLastResort else { return false }
        changeCount.add(1, ordering: .releasing)
        return true
    }

    /// How many nanoseconds a request waits: 0 unless a driver may be measuring its round trip.
    package func delay(of request: CommandRequest, on connection: ConnectionState) -> UInt64 {
        guard isLastResort, Self.mayBeMonitor(connection), Quiesce.helloNames.contains(request.body.first?.name),
            request.body["maxAwaitTimeMS"] == nil, request.body["loadBalanced"]?.isTruthy != true
        else { return 0 }
        let seen = connection.seenCutOffChanges.load(ordering: .relaxed)
        return seen < 0 || seen == changeCount.load(ordering: .acquiring) ? Self.slowdown : 0
    }

    /// Whether a connection is closed in place of a reply.
    ///
    /// A driver behind a load balancer cannot choose its node. After a network error it drops all its connections to this one, and the
    /// balancer gives it another.
    package func disconnects(_ connection: ConnectionState, insteadOf reply: Document) -> Bool {
        guard isLastResort, connection.isLoadBalanced.load(ordering: .relaxed) else { return false }
        let writeErrors = reply["writeErrors"]?.asArray?.compactMap(\.asDocument) ?? []
        return ([reply] + writeErrors).contains { $0["code"] == .int32(ErrorCode.hostUnreachable.number) }
    }

    /// Throws if the state has changed since a monitor's last `hello`.
    func checkHello(on connection: ConnectionState) throws(DocumentError) {
        let count = changeCount.load(ordering: .acquiring)
        let seen = connection.seenCutOffChanges.exchange(count, ordering: .relaxed)
        guard seen >= 0, seen != count, Self.mayBeMonitor(connection) else { return }
        let state = isLastResort ? "cut off from its cluster, or its disk is full" : "back in service"
        throw DocumentError(.hostUnreachable, "this node is \(state); send hello again")
    }

    private static func mayBeMonitor(_ connection: ConnectionState) -> Bool {
        !connection.hasWorked.load(ordering: .relaxed) && !connection.isLoadBalanced.load(ordering: .relaxed)
    }
}
