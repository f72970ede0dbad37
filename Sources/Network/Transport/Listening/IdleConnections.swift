// SPDX-License-Identifier: Apache-2.0

internal import Reactor
internal import Synchronization

/// Connections that have not sent a request yet, or are between requests: the first to be closed when a port is full.
final class IdleConnections: Sendable {
    /// The longest idle first. Each has the loop that it was idle on, since it may move once it is busy.
    private let entries: Mutex<[(connection: Connection, loop: EventLoop)]> = Mutex([])

    var count: Int { entries.withLock { $0.count } }

    /// Call it on the connection's loop.
    func insert(_ connection: Connection) { entries.withLock { $0.append((connection, connection.loop)) } }

    /// Returns whether it was idle.
    @discardableResult
    func remove(_ connection: Connection) -> Bool {
        entries.withLock { entries in entries.firstIndex { $0.connection === connection }.map { entries.remove(at: $0) } != nil }
    }

    /// Closes the connection that has been idle longest; false if there is none.
    ///
    /// Call it on the loop of all connections, or on a thread that may wait for their loops.
    @discardableResult
    func closeOldest() -> Bool {
        guard let (connection, loop) = entries.withLock({ $0.first }) else { return false }
        let close: @Sendable () -> Void = { if self.remove(connection) { connection.close() } }
        if loop.isCurrent {
            close()
        } else {
            loop.execute(close)
            loop.waitForPostedJobs()
        }
        return true
    }
}
