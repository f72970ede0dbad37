// SPDX-License-Identifier: Apache-2.0

internal import Synchronization
internal import TholosClient

/// Lets so many tasks in at a time. The others wait in order, until it is their turn or they are cancelled.
final class Semaphore: Sendable {
    private let state: Mutex<(free: Int, waiters: ArraySlice<Promise<Void>>)>

    init(_ count: Int) { state = Mutex((count, [])) }

    func acquire() async throws(TholosError) {
        let turn: Promise<Void>? = state.withLock { state in
            guard state.free == 0 else {
                state.free -= 1
                return nil
            }
            state.waiters.append(Promise())
            return state.waiters.last
        }
        guard let turn else { return }
        do {
            try await turn.value()
        } catch {
            // Its turn may have come at the same time.
            if !turn.complete(.failure(error)) { release() }
            throw error
        }
    }

    func release() {
        while true {
            let next = state.withLock { state in
                if state.waiters.isEmpty { state.free += 1 }
                return state.waiters.popFirst()
            }
            if next?.complete(.success(())) != false { return }
        }
    }
}
