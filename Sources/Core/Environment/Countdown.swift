// SPDX-License-Identifier: Apache-2.0

public import Synchronization

/// Calls back once when a number of things have finished, with the first failure among them; on
/// whichever thread is last.
@usableFromInline
package final class Countdown<Failure: Sendable>: Sendable {
    @usableFromInline let state: Mutex<(left: Int, failure: Failure?)>
    @usableFromInline let done: @Sendable (Failure?) -> Void

    /// Waits for `count` calls of `finish`, at least one.
    @inlinable
    package init(_ count: Int, done: @escaping @Sendable (Failure?) -> Void) {
        state = Mutex((count, nil))
        self.done = done
    }

    /// Notes that one thing has finished, or failed.
    @inlinable
    package func finish(_ failure: Failure? = nil) {
        let (left, first) = state.withLock { state in
            state.left -= 1
            if state.failure == nil { state.failure = failure }
            return (state.left, state.failure)
        }
        if left == 0 { done(first) }
    }
}
