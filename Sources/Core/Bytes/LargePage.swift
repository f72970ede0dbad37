// SPDX-License-Identifier: Apache-2.0

import CIntrinsics
internal import Synchronization

/// Pages of memory of 2 MiB.
///
/// The processor remembers where some thousand pages are, which is 6 MiB in small ones; for any other an access
/// first reads the system's tables. Memory that is read at random places is better off in large ones. Where the
/// system has none to give, nothing changes.
package enum LargePage {
    package static let byteCount = 2 << 20
    private static let avoiderCount: Atomic<Int> = Atomic(0)

    static var isAvoided: Bool { avoiderCount.load(ordering: .relaxed) > 0 }

    /// Has arenas grow in small pages while `body` runs.
    ///
    /// Under a hypervisor, the first touch of a large page can take 10 ms. Work that fills many in a row would keep stalling its shard.
    package static func avoid(during body: () -> Void) {
        avoiderCount.add(1, ordering: .relaxed)
        body()
        avoiderCount.subtract(1, ordering: .relaxed)
    }

    /// The number of the large page in which an address lies.
    package static func number(of address: UnsafeRawPointer) -> Int {
        Int(truncatingIfNeeded: UInt(bitPattern: address) / UInt(byteCount))
    }

    /// Asks for large pages under memory that wasn't used yet.
    package static func prefer(_ start: UnsafeMutableRawPointer, count: Int) {
        let first = number(of: start + (byteCount - 1))
        let end = number(of: start + count)
        if first < end { tholos_prefer_large_pages(first * byteCount, (end - first) * byteCount) }
    }

    /// The same for all of a block from malloc. Advice for a part would split its mapping, and `realloc` would have to copy it.
    package static func prefer(allocation: UnsafeMutableRawPointer) {
        let address: Int = Int(bitPattern: allocation)
        tholos_prefer_large_pages(address - address % 4096, address % 4096 + malloc_usable_size(allocation))
    }

    /// Has the system move what is in small pages into a large one, which takes some 0.3 ms.
    ///
    /// The memory may have been given back meanwhile: its content is never changed.
    package static func gather(_ number: Int) {
        tholos_gather_large_page(number * byteCount, byteCount)
    }
}
