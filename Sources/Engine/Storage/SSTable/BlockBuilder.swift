// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Builds the content of a data or index block; `BlockCursor` reads it.
///
///     content = entry* restart-offset (4)* restart-count (4)
///     entry   = shared (varint) unshared (varint) value-count (varint) key-suffix value
///
/// `shared` is how many bytes an entry's key has in common with the key before it; at a restart point
/// (each `restartInterval` entries) it is 0, so that a search can begin there.
///
/// Rows of one partition share its key, which may have 64 KiB. A block would be full with one of them, and the index, which has
/// a key for each block, as large as the partition. So of long keys only what isn't shared says when a block is full, and they
/// are repeated less often.
struct BlockBuilder: ~Copyable {
    private var content: ByteWriter
    private var restarts: [UInt32] = []
    private let restartInterval: Int
    private var untilRestart = 0
    private var lastRestart = 0
    /// The bytes of the first key if it is long, else 0.
    private var longKeyCount = 0
    /// The number of entries.
    private(set) var entryCount = 0

    init(restartInterval: Int, capacity: Int) {
        self.restartInterval = restartInterval
        content = ByteWriter(capacity: capacity)
    }

    var isEmpty: Bool { entryCount == 0 }

    /// Where the next entry will begin in the content.
    var nextOffset: Int { content.count }

    /// The size of the content if the block were closed now, in bytes.
    var count: Int { content.count + 4 * restarts.count + 4 }

    /// As `count`, but without the first key if that is long: what says when the block is to be closed.
    var fill: Int { count - longKeyCount }

    /// From how many bytes on keys, and what they share, are long.
    private static let longCount = 1024
    /// The most entries from one restart point to the next where keys are long.
    ///
    /// A step backwards may look at all of them.
    private static let longIntervalMax = 64

    /// How many of so many bytes at the beginning of a key don't say when a block is full.
    static func uncounted(_ count: Int) -> Int { count >= longCount ? count : 0 }

    /// Whether a restart point would repeat more than has come since the last one.
    private func putsOffRestart(_ shared: Int) -> Bool {
        entryCount > 0 && shared >= BlockBuilder.longCount && content.count - lastRestart < 2 * shared
            && restartInterval - untilRestart < BlockBuilder.longIntervalMax
    }

    /// Appends an entry; `shared` is the common prefix with the key before it, which the caller knows.
    mutating func append(key: ByteView, shared: Int, value: ByteView) {
        var shared = shared
        if entryCount == 0 { longKeyCount = BlockBuilder.uncounted(key.count) }
        if untilRestart <= 0, !putsOffRestart(shared) {
            lastRestart = content.count
            restarts.append(UInt32(truncatingIfNeeded: content.count))
            untilRestart = restartInterval
            shared = 0
        }
        untilRestart -= 1
        entryCount += 1
        let unshared = key.count - shared
        content.reserve(3 * Varint.lengthMax + unshared + value.count)
        content.appendVarint(UInt64(shared))
        content.appendVarint(UInt64(unshared))
        content.appendVarint(UInt64(value.count))
        content.append(ByteView(key.base + shared, count: unshared))
        content.append(value)
    }

    /// Appends the restart points and gives the finished content, valid until the next change.
    mutating func finish() -> ByteView {
        for restart in restarts { content.appendLittleEndian(restart) }
        content.appendLittleEndian(UInt32(truncatingIfNeeded: restarts.count))
        return content.view
    }

    /// Starts the next block in the same memory, unless a large row has needed that.
    mutating func removeAll() {
        content.removeAll(keepingAtMost: LargeBlockSlots.blockSizeMin)
        restarts.removeAll(keepingCapacity: true)
        untilRestart = 0
        lastRestart = 0
        longKeyCount = 0
        entryCount = 0
    }
}
