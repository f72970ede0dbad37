// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Reads the rows of an SSTable once from front to back, with what their postings need.
final class RowWalk {
    typealias Body = (_ key: ByteView, _ partitionLength: Int, _ value: ByteView, RowAddress) throws(StorageError) -> Void

    private let blocks: SequentialBlocks = SequentialBlocks(windowCount: 256 << 10)
    private let cursor: SSTableCursor
    private var hasBegun: Bool = false
    /// The last deletion of a partition.
    private var deleted: (partition: [UInt8], deletion: Deletion?) = ([], nil)

    init(_ reader: SSTableReader) { cursor = SSTableCursor(reader, source: blocks) }

    /// How many bytes of the file it has passed.
    var readCount: Int { blocks.scannedCount }

    /// Calls `body` for about `budget` bytes of rows, static ones included. Returns whether it has reached the end.
    func advance(budget: Int, _ body: Body) throws(StorageError) -> Bool {
        if !exchange(&hasBegun, with: true) { try cursor.seekToFirst() }
        var spent: Int = 0
        while cursor.isValid, spent < budget {
            let (key, value): (ByteView, ByteView) = (cursor.key, cursor.value)
            let partitionLength: Int = Key.partitionLength(of: key)
            guard !value.isEmpty, partitionLength < key.count else {
                throw malformed(MalformedBytes(offset: 0, expected: "a whole key and a value"))
            }
            if value[0] & (EntryHeader.marker | EntryHeader.partitionDeletion) == 0 {
                try body(key, partitionLength, value, key[partitionLength] == Key.clustered ? address : .none)
            } else if value[0] & EntryHeader.marker == 0 {
                deleted.partition.refill(key.prefix(partitionLength))
                do { deleted.deletion = try EntryHeader.readPartitionDeletion(value) } catch { throw malformed(error) }
            }
            spent += key.count + value.count
            try cursor.next()
        }
        return !cursor.isValid
    }

    /// The deletion of a partition or a range in this file that covers the present row.
    var shadow: Deletion? {
        let isDeleted: Bool = deleted.deletion != nil && deleted.partition.withView { Key.belongs(cursor.key, to: $0) }
        return Deletion.stronger(isDeleted ? deleted.deletion : nil, cursor.openDeletion)
    }

    private var address: RowAddress {
        let offset: Int = cursor.data.entryOffset
        guard let shared = cursor.data.readLengths(at: offset)?.shared, shared <= RowAddress.sharedMax else { return .none }
        return RowAddress(blockOffset: cursor.block.handle.offset, entryOffset: offset)
    }

    /// The error for a present row that cannot be read.
    func malformed(_ error: MalformedBytes) -> StorageError {
        cursor.reader.corruption(cursor.block.handle, error.expected, "something else in a row")
    }
}
