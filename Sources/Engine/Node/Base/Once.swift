// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Calls something the first time only.
final class Once<Value: Sendable>: Sendable {
    private let body: Mutex<(@Sendable (Value) -> Void)?>

    init(_ body: @escaping @Sendable (Value) -> Void) { self.body = Mutex(body) }

    /// Whether it has been called.
    var isOver: Bool { body.withLock { $0 == nil } }

    func call(_ value: Value) { body.withLock { $0.take() }?(value) }
}
