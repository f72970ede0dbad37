// SPDX-License-Identifier: Apache-2.0

public import Synchronization

/// What several threads add to, or what one closure leaves for another.
@usableFromInline
package final class Collected<Value: Sendable>: Sendable {
    @usableFromInline let state: Mutex<Value>

    @inlinable package init(_ value: Value) { state = Mutex(value) }

    @inlinable package var value: Value { state.withLock { $0 } }

    @inlinable package func change(_ body: (inout Value) -> Void) { state.withLock { body(&$0) } }
}
