// SPDX-License-Identifier: Apache-2.0

public import Synchronization

/// Calls back once when a number of things have finished, with the first failure among them; on
/// whichever thread is last.
@usableFromInline
package final class Countdown<Failure: Sendable>: Sendable {
    @usableFromInline let left: Atomic<Int>
    /// A `Collected<Failure>`. With a generic type here, each release would look up its metadata.
    @usableFromInline let first: Mutex<(any AnyObject & Sendable)?> = Mutex(nil)
    @usableFromInline let done: @Sendable (Failure?) -> Void

    /// Waits for `count` calls of `finish`, at least one.
    @inlinable
    package init(_ count: Int, done: @escaping @Sendable (Failure?) -> Void) {
        left = Atomic(count)
        self.done = done
    }

    /// Notes that one thing has finished, or failed.
    @inlinable
    package func finish(_ failure: Failure? = nil) {
        if let failure { first.withLock { if $0 == nil { $0 = Collected(failure) } } }
        guard left.subtract(1, ordering: .acquiringAndReleasing).newValue == 0 else { return }
        done(first.withLock { $0 }.map { unsafeDowncast($0 as AnyObject, to: Collected<Failure>.self).value })
    }
}
