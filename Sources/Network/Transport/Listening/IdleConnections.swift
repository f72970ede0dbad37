// SPDX-License-Identifier: Apache-2.0

internal import Reactor
internal import Synchronization

/// Connections that have not sent a request yet: the first to be closed when a port is full.
final class IdleConnections: Sendable {
    private struct Entry {
        let connection: Connection
        /// The loop that it was idle on, since it may move once it is busy.
        let loop: EventLoop
        let isStillIdle: @Sendable () -> Bool
    }

    /// The longest idle first.
    private let entries: Mutex<[Entry]> = Mutex([])

    var count: Int { entries.withLock { $0.count } }

    /// Call it on the connection's loop, where `isStillIdle` is asked before the connection is closed.
    func insert(_ connection: Connection, while isStillIdle: @escaping @Sendable () -> Bool = { true }) {
        entries.withLock { $0.append(Entry(connection: connection, loop: connection.loop, isStillIdle: isStillIdle)) }
    }

    /// Returns whether it was idle.
    @discardableResult
    func remove(_ connection: Connection) -> Bool {
        entries.withLock { entries in entries.firstIndex { $0.connection === connection }.map { entries.remove(at: $0) } != nil }
    }

    /// Removes the oldest entry, and closes its connection if that is still idle; false if there is no entry.
    ///
    /// Call it on a thread that may wait for the connections' loops.
    @discardableResult
    func closeOldest() -> Bool {
        guard let oldest = entries.withLock({ $0.first }) else { return false }
        oldest.loop.execute { if self.remove(oldest.connection), oldest.isStillIdle() { oldest.connection.close() } }
        oldest.loop.waitForPostedJobs()
        return true
    }
}
