// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import Synchronization

/// Connections that have not sent a request yet, or are between requests: the first to be closed when a port is full.
final class IdleChannels: Sendable {
    /// The longest idle first.
    private let channels: Mutex<[any Channel]> = Mutex([])

    var count: Int { channels.withLock { $0.count } }

    func insert(_ channel: any Channel) { channels.withLock { $0.append(channel) } }

    func remove(_ channel: any Channel) { channels.withLock { $0.removeAll { $0 === channel } } }

    /// Closes the connection that has been idle longest; nil if there is none.
    func closeOldest() -> EventLoopFuture<Void>? {
        channels.withLock { $0.isEmpty ? nil : $0.removeFirst() }?.close()
    }
}
