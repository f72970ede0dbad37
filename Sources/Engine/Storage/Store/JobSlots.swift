// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Limits how many background jobs are in progress; the others start in order of arrival.
///
/// Safe on any thread.
package final class JobSlots: Sendable {
    package typealias Start = @Sendable () -> Void

    private struct State {
        var freeCount: Int
        var waiting: ArraySlice<Start> = []
    }

    private let state: Mutex<State>

    package init(count: Int) { state = Mutex(State(freeCount: count)) }

    /// Calls `start` as soon as a slot is free.
    ///
    /// The job must call `release` when it ends.
    package func acquire(_ start: @escaping Start) {
        let isFree: Bool = state.withLock { state in
            guard state.freeCount > 0 else {
                state.waiting.append(start)
                return false
            }
            state.freeCount -= 1
            return true
        }
        if isFree { start() }
    }

    /// Takes a slot if one is free now.
    func tryAcquire() -> Bool {
        state.withLock { state in
            guard state.freeCount > 0 else { return false }
            state.freeCount -= 1
            return true
        }
    }

    package func release() {
        let next: Start? = state.withLock { state in
            guard let next = state.waiting.first else {
                state.freeCount += 1
                return nil
            }
            // A slice keeps what is dropped from it, and the closure holds a memtable.
            state.waiting[state.waiting.startIndex] = {}
            state.waiting.removeFirst()
            return next
        }
        next?()
    }
}
