// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Loops that start when they are first needed and never stop, for clients whose requests may outlive them.
package final class SharedLoops: Sendable {
    private let countMax: Int
    private let state: Mutex<(loops: [EventLoop], next: Int)> = Mutex(([], 0))

    package init(countMax: Int) { self.countMax = countMax }

    /// Each loop in turn, for new connections.
    package func next() throws(NetworkError) -> EventLoop {
        try state.withLock { (state) throws(NetworkError) in
            if state.next == state.loops.count { state.loops.append(try EventLoop(name: "tholos-client")) }
            defer { state.next = (state.next + 1) % countMax }
            return state.loops[state.next]
        }
    }
}
