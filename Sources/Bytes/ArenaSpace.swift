// SPDX-License-Identifier: Apache-2.0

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

    /// Spaces that nobody has, the one that was given back last at the end. They take `spareMax` times `touchedMax` bytes
    /// of memory at most.
    private static let spare = Mutex<[ArenaSpace]>([])
    private static let spareMax = 32
    private static let touchedMax = 64 << 10
    /// Arenas that grow beyond this go on in large pages: their nodes are read at random places.
    static let smallPagesMax = 1 << 20

    /// Space for at least `capacity` bytes, which may hold anything; that of a reserve if it has some.
    static func take(_ capacity: Int, from reserve: ArenaReserve?) -> ArenaSpace {
        let count = max(touchedMax, 1 << (Int.bitWidth - (capacity - 1).leadingZeroBitCount))
        if let space = reserve?.take(count) { return space }
        let known = spare.withLock { spare -> ArenaSpace? in
            spare.lastIndex { $0.count == count }.map { spare.remove(at: $0) }
        }
        return known ?? map(count)
    }

    private static func map(_ count: Int) -> ArenaSpace {
        let flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE
        let address = mmap(nil, count, PROT_READ | PROT_WRITE, flags, -1, 0)
        guard let address, address != MAP_FAILED else {
            invariantFailure("the system refused \(count) bytes of address space")
        }
        return ArenaSpace(base: address, count: count, touched: 0)
    }

    /// Asks for large pages beyond `smallPagesMax`.
    ///
    /// Call it only when they are needed: it splits the mapping, and a process may have only `vm.max_map_count` of those.
    /// The mappings of small arenas merge with their neighbors.
    func preferLargePages() {
        LargePage.prefer(base + Self.smallPagesMax, count: count - Self.smallPagesMax)
    }

    /// Gives it back, to a reserve if much of it is memory; the arena has written to nothing beyond `touched` bytes.
    func giveBack(touched: Int, to reserve: ArenaReserve?) {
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
        guard start < touched, madvise(base + start, touched - start, MADV_DONTNEED) == 0 else { return self }
        return ArenaSpace(base: base, count: count, touched: start)
    }

    /// Gives all of it back to the system.
    func unmap() { munmap(base, count) }
}
