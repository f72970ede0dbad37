// SPDX-License-Identifier: Apache-2.0

/// Memory that only grows and is freed at once: the home of a memtable's nodes, keys and values.
///
/// Address space is reserved up front and touched page by page, so that an allocation is named by a
/// 32-bit offset from one base and an idle arena costs no memory. Owned by one shard; after the last
/// allocation it may be read from anywhere.
@usableFromInline
package final class Arena: @unchecked Sendable {  // Owner: one shard writes; readers follow it.
    /// The address of offset 0. Offset 0 itself is never given out, so that it can mean "none".
    @usableFromInline package let base: UnsafeMutableRawPointer
    /// The address space that was reserved, in bytes; at most 4 GiB.
    @usableFromInline package let capacity: Int
    /// The bytes given out so far.
    @usableFromInline package internal(set) var used: Int
    /// Allocations end here at the latest: where small pages do at first, and then at `capacity`.
    @usableFromInline var limit: Int
    /// The most that was given out at a time before something was taken back.
    private var usedBefore = 0
    private var space: ArenaSpace
    private let reserve: ArenaReserve?
    /// How much was given out when idle memory was last given back.
    private var usedAtLook: Int?

    /// Reserves `capacity` bytes of address space. What is given out may hold anything.
    ///
    /// - Parameters:
    ///   - reserve: keeps its memory for the next arena, if that is much.
    ///   - isLarge: whether it will probably need much, and so takes the memory that the reserve has.
    package init(capacity: Int, reserve: ArenaReserve? = nil, isLarge: Bool = false) {
        invariant(capacity > 0 && capacity <= 1 << 32, "an arena is at most 4 GiB")
        space = ArenaSpace.take(capacity, from: isLarge ? reserve : nil)
        self.reserve = reserve
        base = space.base
        self.capacity = capacity
        self.used = 16
        limit = min(capacity, ArenaSpace.smallPagesMax)
    }

    deinit { space.giveBack(touched: max(used, usedBefore), to: reserve) }

    /// Whether `count` more bytes fit.
    @inlinable
    package func hasRoom(for count: Int) -> Bool { used + count + 8 <= capacity }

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
        space.preferLargePages()
        limit = capacity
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
