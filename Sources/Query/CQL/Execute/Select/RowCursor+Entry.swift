// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Storage

extension RowCursor {
    /// What a read needs of each entry: asking the cursor for each part would count references each time.
    struct Entry {
        let key: ByteView
        let value: ByteView
        let partitionLength: Int
        /// The cursor's `ReadCost.work` so far.
        let work: Int
    }

    /// Moves to the next entry, which is valid until the next call; nil at the end and when the cursor pauses.
    @inline(__always)
    func nextEntry() throws(StorageError) -> Entry? {
        guard case .all(let cursor) = self else {
            return try next() ? Entry(key: key, value: value, partitionLength: partitionLength, work: cost.work) : nil
        }
        guard try cursor.next() else { return nil }
        return Entry(key: cursor.key, value: cursor.value, partitionLength: cursor.partitionLength, work: cursor.cost.work)
    }
}
