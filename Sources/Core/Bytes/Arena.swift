// SPDX-License-Identifier: Apache-2.0

/// Memory that only grows and is freed at once: the home of a memtable's nodes, keys and values.
///
/// An allocation is named by a 32-bit offset from one base, so that `grow` can move the arena. Address space is touched page
/// by page. Owned by one shard; after the last allocation it may be read from anywhere.
@usableFromInline
package final class Arena: @unchecked Sendable {  // Owner: one shard writes; readers follow it.
    /// The address of offset 0. Offset 0 itself is never given out, so that it can mean "none".
    @usableFromInline package private(set) var base: UnsafeMutableRawPointer
    /// The bytes that fit without growing.
    @usableFromInline package private(set) var capacity: Int
    /// The bytes up to which it may grow; at most 4 GiB.
    private let capacityMax: Int
    /// The bytes given out so far.
    @usableFromInline package internal(set) var used: Int
    /// Allocations end here at the latest: where small pages do at first, and then with each large page.
    @usableFromInline var limit: Int
    /// The most that was given out at a time before something was taken back.
    private var usedBefore = 0
    private var space: ArenaSpace
    /// What was last asked of the system for `space`.
    private var hasLargePages: Bool?
    private let reserve: ArenaReserve?
    /// How much was given out when idle memory was last given back.
    private var usedAtLook: Int?

    /// An arena for up to `capacity` bytes. What is given out may hold anything.
    ///
    /// - Parameters:
    ///   - initialCapacity: the address space to reserve now, if less than `capacity`; `grow` reserves more.
    ///   - reserve: keeps its memory for the next arena, if that is much.
    ///   - isLarge: whether it will probably need much, and so takes the memory that the reserve has.
    package init(capacity: Int, initialCapacity: Int = .max, reserve: ArenaReserve? = nil, isLarge: Bool = false) {
        invariant(capacity > 0 && capacity <= 1 << 32, "an arena is at most 4 GiB")
        space = ArenaSpace.take(min(capacity, initialCapacity), from: isLarge ? reserve : nil)
        self.reserve = reserve
        base = space.base
        capacityMax = capacity
        self.capacity = min(capacity, space.count)
        self.used = 16
        limit = min(capacity, space.count, ArenaSpace.smallPagesMax)
    }

    deinit { space.giveBack(touched: max(used, usedBefore), to: reserve) }

    /// Whether `count` more bytes fit.
    @inlinable
    package func hasRoom(for count: Int) -> Bool { used + count + 8 <= capacity }

    /// Makes room for `count` more bytes.
    ///
    /// This may change `base`, which invalidates all pointers into the arena.
    /// - Returns: false, with nothing changed, if the arena would exceed its maximum or the system refuses the address space.
    package func grow(for count: Int) -> Bool {
        let needed: Int = used + count + 8
        if needed <= capacity { return true }
        guard needed <= capacityMax, let larger = space.grown(to: needed) else { return false }
        space = larger
        base = larger.base
        capacity = min(capacityMax, larger.count)
        limit = min(capacity, ArenaSpace.smallPagesMax)
        return true
    }

    /// Whether the system grants `count` bytes of address space at the moment.
    package static func canMap(_ count: Int) -> Bool { ArenaSpace.map(count)?.unmap() != nil }

    /// The bytes that were written to, by this arena or by an earlier one in the same space.
    package var touchedCount: Int { max(used, usedBefore, space.touched) }

    /// Gives out `count` bytes, aligned to 8 or a greater power of two up to a page. The caller has checked `hasRoom`,
    /// for what alignments above 8 leave empty too.
    @inlinable
    package func allocate(_ count: Int, alignment: Int = 8) -> UInt32 {
        let offset = (used + alignment - 1) & ~(alignment - 1)
        if offset + count > limit { raiseLimit(to: offset + count) }
        used = offset + count
        return UInt32(truncatingIfNeeded: offset)
    }

    @usableFromInline
    func raiseLimit(to end: Int) {
        invariant(end <= capacity, "the arena is full")
        // The limit moves only to the next large page, so that the size is chosen before each one's first touch.
        let wantsLargePages: Bool = !LargePage.isAvoided
        if end > space.touched, hasLargePages != wantsLargePages {
            space.preferPages(large: wantsLargePages)
            hasLargePages = wantsLargePages
        }
        limit = min(capacity, (LargePage.number(of: base + end) + 1) * LargePage.byteCount - Int(bitPattern: base))
    }

    /// Takes back what was given out last, if that is `count` bytes at `offset`; else does nothing.
    package func reclaim(_ offset: UInt32, count: Int) {
        guard Int(offset) + count == used, count > 0 else { return }
        usedBefore = max(usedBefore, used)
        used = Int(offset)
    }

    /// Gives the system back what an earlier arena has left behind the memory of this one, unless it has grown by much since the
    /// last call: then it will need that soon. To be called now and then.
    package func giveBackIdle() {
        let isGrowing = usedAtLook.map { used - $0 >= ArenaReserve.byteCountMin } ?? true
        usedAtLook = used
        if !isGrowing { space = space.trimmed(behind: max(used, usedBefore)) }
    }

    /// Gives out `count` bytes without alignment. The caller has checked `hasRoom`.
    @inlinable
    package func allocateUnaligned(_ count: Int) -> UInt32 {
        let offset = used
        if offset + count > limit { raiseLimit(to: offset + count) }
        used = offset + count
        return UInt32(truncatingIfNeeded: offset)
    }
}
