// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// The memory of the partition filters that a node's open SSTables keep. The others are read in pages, through the block cache.
package final class ResidentFilters: Sendable {
    private let sizeMax: Int
    private let used: Atomic<Int> = Atomic(0)

    package init(sizeMax: Int = .max) { self.sizeMax = sizeMax }

    /// In bytes.
    package var size: Int { used.load(ordering: .relaxed) }

    /// Returns whether so many more bytes fit. They then count until `release`.
    func reserve(_ count: Int) -> Bool {
        if used.add(count, ordering: .relaxed).newValue <= sizeMax { return true }
        release(count)
        return false
    }

    func release(_ count: Int) { used.subtract(count, ordering: .relaxed) }
}
