// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Tells work that nobody wants it any more.
package final class StopSignal: Sendable {
    private let flag = Atomic(false)

    package init() {}

    package var isSet: Bool { flag.load(ordering: .relaxed) }
    package func set() { flag.store(true, ordering: .relaxed) }
}
