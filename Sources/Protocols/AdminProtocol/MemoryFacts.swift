// SPDX-License-Identifier: Apache-2.0

/// Where a node's resident memory is, in bytes.
///
/// The parts add up to `resident`.
package struct MemoryFacts: Codable, Sendable, Equatable {
    /// The `memory` setting.
    package var limit: Int?
    package var resident: Int = 0
    /// The executable and its libraries.
    package var program: Int = 0
    /// Memtables, and the memory of flushed ones that is kept for reuse.
    package var memtables: Int = 0
    package var blockCache: Int = 0
    /// Requests, responses, schema, SSTable indexes and filters, flushes and compactions.
    package var otherHeap: Int = 0
    /// Freed, but not yet returned to the system by malloc.
    package var freeHeap: Int = 0
    /// Thread stacks and the unused ends of pages.
    package var other: Int = 0

    package init() {}
}
