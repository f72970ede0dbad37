// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// The decompressed bytes of one stored block: counted by reference, never changed once filled.
///
/// What reads from it holds it, so a cache may drop it at any time.
package struct Block: @unchecked Sendable {  // Immutable after `init`.
    /// What is counted, with the bytes behind it in the same allocation.
    typealias Memory = ManagedBuffer<Extent, SIMD2<UInt64>>

    struct Extent {
        /// The number of bytes.
        var count: Int
        /// How much room there is, in steps of 16 bytes. The allocator knows it too, but is slower to ask.
        let stepCount: UInt32
        /// How far behind `headerCount` the bytes begin: 0 unless they are aligned to more than 16.
        let padding: UInt32

        var room: Int { 16 * Int(stepCount) }
    }

    let memory: Memory

    /// Where the bytes begin in their memory, or a little later if they are aligned to more than 16: behind an
    /// object's header and `Extent`.
    static let headerCount = 32

    init(_ memory: Memory) { self.memory = memory }

    /// A block of `count` bytes that `fill` writes; nil when it returns false.
    ///
    /// - Parameter memory: what nobody else has any more; it is used again if it fits.
    init?<E: Error>(
        count: Int,
        alignment: Int = 16,
        reusing memory: Memory? = nil,
        _ fill: (UnsafeMutableRawBufferPointer) throws(E) -> Bool
    ) throws(E) {
        if alignment == 16, let memory, Block.resize(memory, count) {
            self.memory = memory
        } else {
            self.memory = Block.allocate(count, alignment: alignment)
        }
        let bytes = UnsafeMutableRawBufferPointer(start: Block.base(of: self.memory), count: count)
        guard try fill(bytes) else { return nil }
    }

    /// A copy of `view`.
    init(copying view: ByteView) {
        memory = Block.allocate(view.count, alignment: 16)
        Block.base(of: memory).copyMemory(from: view.base, byteCount: view.count)
    }

    private static func allocate(_ count: Int, alignment: Int) -> Memory {
        // The memory itself is aligned to 16.
        let stepCount = (roundedCount(count) + max(alignment - 16, 0) + 15) / 16
        return Memory.create(minimumCapacity: stepCount) { memory in
            memory.withUnsafeMutablePointerToElements { elements in
                let start = UnsafeMutableRawPointer(elements)
                let padding = start.alignedUp(toMultipleOf: alignment) - start
                return Extent(count: count, stepCount: UInt32(stepCount), padding: UInt32(padding))
            }
        }
    }

    private static func base(of memory: Memory) -> UnsafeMutableRawPointer {
        let padding = Int(memory.header.padding)
        return memory.withUnsafeMutablePointerToElements { UnsafeMutableRawPointer($0) + padding }
    }

    /// Makes memory that of a block of `count` bytes; false if it is too small, or larger by an eighth or more.
    private static func resize(_ memory: Memory, _ count: Int) -> Bool {
        let extent = memory.header
        let room = extent.room
        guard count <= room, room - count <= max(16, room / 8), extent.padding == 0 else { return false }
        memory.header.count = count
        return true
    }

    private static func roundedCount(_ count: Int) -> Int { (max(count, 16) + 15) & ~15 }

    /// The number of bytes.
    package var count: Int { memory.header.count }

    /// The bytes, valid while the block is held.
    package var view: ByteView { ByteView(Block.base(of: memory), count: memory.header.count) }

    /// A copy of the bytes, also of a block that nobody holds.
    var array: [UInt8] { withExtendedLifetime(memory) { view.array } }

    /// The memory that the block takes, as much of the heap as it takes.
    package var memoryCount: Int { HeapCount.of(Block.headerCount + memory.header.room) }
}
