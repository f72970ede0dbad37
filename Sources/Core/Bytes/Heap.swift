// SPDX-License-Identifier: Apache-2.0

import CIntrinsics

/// Controls and measures the process's allocator, glibc's malloc.
package enum Heap {
    /// Gives each allocation of at least `count` bytes its own mapping, which `free` returns to the system.
    ///
    /// By default malloc raises this threshold up to 32 MiB, and then keeps up to 64 MiB of freed memory for each thread.
    package static func mapAllocations(from count: Int) {
        tholos_heap_set_thresholds(Int32(clamping: count), Int32(clamping: 2 * count))
    }

    /// Limits the address space that malloc reserves for its arenas, which take 64 MiB each.
    package static func limitReservations(to count: Int) { tholos_heap_limit_arenas(Int32(clamping: max(1, count >> 26))) }

    /// Returns freed pages to the system.
    ///
    /// It locks one arena after the other, for up to some milliseconds each.
    package static func trim() { tholos_heap_trim() }

    /// The bytes that are allocated, and those that are free in malloc's arenas, whether resident or not.
    package static var usage: (used: Int, free: Int) {
        var used: Int = 0
        var free: Int = 0
        tholos_heap_usage(&used, &free)
        return (used, free)
    }
}
