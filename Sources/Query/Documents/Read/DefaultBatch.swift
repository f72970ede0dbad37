// SPDX-License-Identifier: Apache-2.0

/// Where a cursor's batch of many documents ends, if the client has set no size.
///
/// A longer one would save few round trips, and each of its copies would need fresh pages of memory.
enum DefaultBatch {
    static var countMin: Int { 1000 }
    static var size: Int { 1000 << 10 }

    /// How many documents fill it, if `count` of them have `total` bytes. Each gets a type and an index in the array.
    static func count(like count: Int, total: Int) -> Int { size * count / (total + 6 * count) }
}
