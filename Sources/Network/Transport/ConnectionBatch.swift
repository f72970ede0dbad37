// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// Serves the connections of one poll in stages: all are read, then all requests run, then all responses are sent.
///
/// Clients with one request in flight would otherwise make the loop alternate between the kernel's code and the node's for each
/// request, and both would run with cold caches.
final class ConnectionBatch: @unchecked Sendable {  // Owner: the event loop.
    private let eventLoop: any EventLoop
    private var arrived: [CQLConnectionHandler] = []
    private var answered: [CQLConnectionHandler] = []
    /// The stage that is running, so that its connections can add themselves again.
    private var running: [CQLConnectionHandler] = []
    private var isScheduled: Bool = false

    init(_ eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    /// Calls `takeArrived` after the other sockets of this poll have been read, and before the next poll.
    func add(arrived connection: CQLConnectionHandler) {
        arrived.append(connection)
        schedule()
    }

    /// Calls `flushAsScheduled` after the running job.
    func add(answered connection: CQLConnectionHandler) {
        answered.append(connection)
        schedule()
    }

    private func schedule() {
        guard !isScheduled else { return }
        isScheduled = true
        eventLoop.execute { self.run() }
    }

    private func run() {
        swap(&running, &arrived)
        for connection in running { connection.takeArrived() }
        running.removeAll(keepingCapacity: true)
        isScheduled = false
        swap(&running, &answered)
        for connection in running { connection.flushAsScheduled() }
        running.removeAll(keepingCapacity: true)
    }
}
