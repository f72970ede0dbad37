// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Finds the most frequent partitions of a stream in bounded memory, by the Space-Saving algorithm (Metwally et al., 2005).
///
/// A partition that makes up more than `1 / capacity` of the stream is always among the entries.
package struct FrequentPartitions: Sendable {
    package struct Entry: Sendable {
        package let storageID: UUID
        /// The partition part of its keys, cut at `keySizeMax`.
        package let partition: [UInt8]
        /// The true count is between `count - error` and `count`.
        package fileprivate(set) var count: Int
        package let error: Int
        fileprivate let hash: UInt64
    }

    private static let keySizeMax: Int = 1024

    private let capacity: Int
    package private(set) var entries: [Entry] = []
    private var indexByHash: [UInt64: Int] = [:]
    /// No count is below `floor`, and those before `cursor` are above it.
    private var floor: Int = 0
    private var cursor: Int = 0

    package init(capacity: Int) { self.capacity = max(capacity, 1) }

    package mutating func add(_ partition: ByteView, of storageID: UUID) {
        let hash: UInt64 = Checksum.xxh3(partition, seed: storageID.high ^ storageID.low)
        if let index = indexByHash[hash] { return entries[index].count += 1 }
        let key: [UInt8] = partition.prefix(min(partition.count, Self.keySizeMax)).array
        guard entries.count == capacity else {
            indexByHash[hash] = entries.count
            return entries.append(Entry(storageID: storageID, partition: key, count: 1, error: 0, hash: hash))
        }
        // The floor rises at most once for every `capacity` additions, so this search takes constant time on average.
        while entries[cursor].count > floor {
            cursor += 1
            if cursor == capacity { (cursor, floor) = (0, floor + 1) }
        }
        indexByHash[entries[cursor].hash] = nil
        indexByHash[hash] = cursor
        entries[cursor] = Entry(storageID: storageID, partition: key, count: floor + 1, error: floor, hash: hash)
    }
}
