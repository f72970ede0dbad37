// SPDX-License-Identifier: Apache-2.0

/// What a callback leaves behind. Tests run in one thread.
final class Box<Value>: @unchecked Sendable {  // Owner: the test's thread.
    var value: Value
    init(_ value: Value) { self.value = value }
}
