// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Storage

/// Reads the live partitions of one file in key order.
final class PartitionScanner {
    /// The partition part of the next partition's keys; nil at the end.
    private(set) var partition: [UInt8]?
    private let file: OpenFile
    private let cursor: SSTableCursor

    init(_ file: OpenFile) throws(StorageError) {
        self.file = file
        cursor = SSTableCursor(file.reader, source: SequentialBlocks(windowCount: 256 << 10))
        try cursor.seekToFirst()
        try findPartition()
    }

    /// Visits the tombstones of `partition` and moves on to the next one.
    ///
    /// - Returns: The uncompressed bytes of the partition's keys and values.
    @discardableResult
    func read(now: Int64, _ body: (Tombstone) -> Void) throws(StorageError) -> Int {
        guard let partition else { return 0 }
        var size: Int = 0
        while cursor.isValid, partition.withView({ Key.belongs(cursor.key, to: $0) }) {
            size += cursor.key.count + cursor.value.count
            do throws(MalformedBytes) {
                try Tombstone.forEach(in: cursor.value, now: now, body)
            } catch {
                throw malformed(error.expected)
            }
            try cursor.next()
        }
        try findPartition()
        return size
    }

    private func findPartition() throws(StorageError) {
        partition = nil
        while cursor.isValid {
            guard Key.isPartition(Key.partition(of: cursor.key)) else { throw malformed("a partition key") }
            if file.isLive(Key.token(of: cursor.key)) {
                partition = Key.partition(of: cursor.key).array
                return
            }
            try cursor.next()
        }
    }

    private func malformed(_ expected: String) -> StorageError {
        .corruption(CorruptionError(path: file.path, offset: 0, expected: expected, found: "a malformed entry"))
    }
}
