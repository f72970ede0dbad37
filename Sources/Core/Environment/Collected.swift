// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// What several threads add to, or what one closure leaves for another.
package final class Collected<Value: Sendable>: Sendable {
    private let state: Mutex<Value>

    package init(_ value: Value) { state = Mutex(value) }

    package var value: Value { state.withLock { $0 } }

    package func change(_ body: (inout Value) -> Void) { state.withLock { body(&$0) } }
}
