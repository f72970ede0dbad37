// SPDX-License-Identifier: Apache-2.0

import CIntrinsics
internal import Synchronization

#if canImport(Glibc)
import Glibc
#endif

/// The address space of an arena.
///
/// Most arenas are of small memtables, for which mapping, touching and unmapping some pages takes longer than all the
/// rest, and holds up the process's other threads. So space of which little was touched is kept for the next arena.
struct ArenaSpace: @unchecked Sendable {  // Whoever has it is its only owner.
    let base: UnsafeMutableRawPointer
    /// A power of two, so that arenas of about one size can follow each other.
    let count: Int
    /// Nothing beyond so many bytes was ever written to.
    let touched: Int
    /// Whether it comes from malloc, because the system refused a mapping. It cannot grow then.
    var isOnHeap: Bool = false

    /// Spaces that nobody has, the one that was given back last at the end. They take `spareMax` times `touchedMax` bytes
    /// of memory at most.
    private static let spare = Mutex<[ArenaSpace]>([])
    private static let spareMax = 32
    private static let touchedMax = 64 << 10
    /// Arenas that grow beyond this go on in large pages: their nodes are read at random places.
    static let smallPagesMax = 1 << 20

    /// Space for at least `capacity` bytes, which may hold anything; that of a reserve if it has some.
    static func take(_ capacity: Int, from reserve: ArenaReserve?) -> ArenaSpace {
        let count = count(for: capacity)
        if let space = reserve?.take(atLeast: count) { return space }
        let known = spare.withLock { spare -> ArenaSpace? in
            spare.lastIndex { $0.count == count }.map { spare.remove(at: $0) }
        }
        if let space = known ?? map(count) { return space }
        return ArenaSpace(base: .allocate(byteCount: capacity, alignment: 4096), count: capacity, touched: 0, isOnHeap: true)
    }

    private static func count(for capacity: Int) -> Int {
        max(touchedMax, 1 << (Int.bitWidth - (capacity - 1).leadingZeroBitCount))
    }

    /// New space for at least `capacity` bytes; nil if the system refuses it.
    static func map(_ capacity: Int) -> ArenaSpace? {
        let count: Int = count(for: capacity)
        let address = mmap(nil, count, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0)
        guard let address, address != MAP_FAILED else { return nil }
        return ArenaSpace(base: address, count: count, touched: 0)
    }

    /// The same contents in space for at least `capacity` bytes, at another address; nil if the system refuses it.
    func grown(to capacity: Int) -> ArenaSpace? {
        let larger: Int = Self.count(for: capacity)
        // Fails cleanly where the move might fail halfway, and leaves some address space to malloc.
        guard !isOnHeap, Arena.canMap(2 * larger) else { return nil }
        let alignment: Int = larger < LargePage.byteCount ? Int(getpagesize()) : LargePage.byteCount
        return tholos_grow_mapping(base, count, larger, alignment).map { ArenaSpace(base: $0, count: larger, touched: touched) }
    }

    /// Asks for large pages under what wasn't touched yet, or for small ones again.
    ///
    /// Call it only when they are needed: the mappings of small arenas merge with their neighbors, and a process may have
    /// only `vm.max_map_count` mappings. The advice covers the whole space, since a mapping that is split cannot grow.
    func preferPages(large: Bool) {
        if !isOnHeap { tholos_prefer_pages_in(base, count, large) }
    }

    /// Gives it back, to a reserve if much of it is memory; the arena has written to nothing beyond `touched` bytes.
    func giveBack(touched: Int, to reserve: ArenaReserve?) {
        if isOnHeap { return base.deallocate() }
        let space = ArenaSpace(base: base, count: count, touched: max(touched, self.touched))
        guard space.touched <= ArenaSpace.touchedMax else {
            guard let reserve, space.touched >= ArenaReserve.byteCountMin else { return unmap() }
            return reserve.keep(space)
        }
        let oldest = ArenaSpace.spare.withLock { spare -> ArenaSpace? in
            spare.append(space)
            return spare.count > ArenaSpace.spareMax ? spare.removeFirst() : nil
        }
        oldest?.unmap()
    }

    /// Gives the memory behind `used` bytes back to the system, from the next large page on.
    func trimmed(behind used: Int) -> ArenaSpace {
        let start = (used / LargePage.byteCount + 1) * LargePage.byteCount
        // Refused, it would only go on taking memory.
        guard !isOnHeap, start < touched, madvise(base + start, touched - start, MADV_DONTNEED) == 0 else { return self }
        return ArenaSpace(base: base, count: count, touched: start)
    }

    /// Gives all of it back to the system.
    func unmap() { munmap(base, count) }
}
