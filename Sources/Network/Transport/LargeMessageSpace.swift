// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Limits the large messages that all shards receive and run at once, and lets the others in by their order of arrival.
///
/// A shard's `RequestSpace` takes one message of any size, which on every shard together would be too much.
final class LargeMessageSpace: Sendable {
    /// A message that needs more bytes is large.
    static let sizeMin: Int = 1 << 20

    private struct Waiter {
        let connection: UInt64
        let size: Int
        let start: @Sendable () -> Void
    }

    private let sizeMax: Int
    /// A message counts as no more than this, so that a slow one leaves room for smaller ones.
    private var shareMax: Int { sizeMax / 4 * 3 }
    private let state: Mutex<(used: Int, waiting: [Waiter])> = Mutex((0, []))

    init(sizeMax: Int) { self.sizeMax = sizeMax }

    /// Whether a message waits for room.
    var isAwaited: Bool { state.withLock { !$0.waiting.isEmpty } }

    /// Takes `size` bytes and returns true, or else calls `start` on any thread once it has taken them.
    func take(_ size: Int, for connection: UInt64, orLater start: @escaping @Sendable () -> Void) -> Bool {
        let size: Int = min(size, shareMax)
        return state.withLock { state in
            // It may pass the line within the quarter that the first in line does not need.
            guard state.waiting.isEmpty || state.used >= shareMax, fits(size, beside: state.used) else {
                state.waiting.append(Waiter(connection: connection, size: size, start: start))
                return false
            }
            state.used += size
            return true
        }
    }

    /// Gives back what a connection has taken, and ends its wait.
    func leave(_ connection: UInt64, givingBack size: Int) {
        let admitted: [Waiter] = state.withLock { state in
            state.used -= min(size, shareMax)
            state.waiting.removeAll { $0.connection == connection }
            var admitted: [Waiter] = []
            while let first = state.waiting.first, fits(first.size, beside: state.used) {
                state.used += first.size
                admitted.append(state.waiting.removeFirst())
            }
            return admitted
        }
        for waiter in admitted { waiter.start() }
    }

    private func fits(_ size: Int, beside used: Int) -> Bool { size <= sizeMax - used }
}
