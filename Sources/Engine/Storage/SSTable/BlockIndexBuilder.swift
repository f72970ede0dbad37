// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Lists blocks while they are written: in index blocks, which stand among them, and these in a top index.
struct BlockIndexBuilder: ~Copyable {
    private let codec: Codec
    private let level: Int
    private var block = BlockBuilder(
        restartInterval: SSTableFormat.indexRestartInterval,
        capacity: 2 * SSTableFormat.indexBlockCount
    )
    private var top = BlockBuilder(restartInterval: 1, capacity: 1024)
    /// What the top index will say of the index block that is being built, and under which key.
    private var entry = IndexEntry.none
    /// How many blocks up to the last one are nothing but deletions, without another one between.
    private var deletedRun = 0
    private var separator = ByteWriter(capacity: 256)
    private var lastKey = ByteWriter(capacity: 256)
    private var scratch = ByteWriter(capacity: 64)

    init(codec: Codec, level: Int) {
        self.codec = codec
        self.level = level
    }

    /// Whether the last blocks are a long run of nothing but deletions. An index block begins with it and ends with it, so that
    /// the top index tells of the run.
    var isInDeletedRun: Bool { deletedRun >= SSTableFormat.deletedBlocksMin }

    /// Lists the block that was written last.
    ///
    /// - Parameter key: a separator (`IndexEntry`).
    /// - Returns: whether an index block had to end here, and is written.
    mutating func add(
        _ listed: IndexEntry,
        key: ByteView,
        to output: inout BlockOutput
    ) throws(StorageError) -> Bool {
        if block.isEmpty {
            entry = IndexEntry.none
            separator.removeAll()
            separator.append(key)
            lastKey.removeAll()
        }
        scratch.removeAll()
        listed.append(to: &scratch)
        let shared = lastKey.view.commonPrefixCount(key)
        block.append(key: key, shared: shared, value: scratch.view)
        entry.add(listed)
        lastKey.removeAll()
        lastKey.append(key)
        deletedRun = listed.isDead ? deletedRun + 1 : 0
        guard block.fill >= SSTableFormat.indexBlockCount || isInDeletedRun && !entry.isDead else { return false }
        return try cut(to: &output)
    }

    /// Writes the index block that is being built; false if there is none.
    mutating func cut(to output: inout BlockOutput) throws(StorageError) -> Bool {
        guard !block.isEmpty else { return false }
        entry.handle = try output.store(block.finish(), codec: codec, level: level)
        block.removeAll()
        scratch.removeAll()
        entry.append(to: &scratch)
        top.append(key: separator.view, shared: 0, value: scratch.view)
        return true
    }

    /// Writes the top index, when all index blocks are written.
    mutating func finish(to output: inout BlockOutput) throws(StorageError) -> BlockHandle {
        try output.store(top.finish(), codec: codec, level: 1)
    }
}
