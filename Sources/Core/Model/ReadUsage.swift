// SPDX-License-Identifier: Apache-2.0

/// The figures of a read, as `EXPLAIN ANALYZE` and the list of slow queries show them.
package struct ReadFigures: Hashable, Sendable {
    /// Live rows that were examined.
    package var rowsRead: Int = 0
    /// Those of `rowsRead` that a restriction rejected.
    package var rowsFiltered: Int = 0
    /// Deleted and expired rows, range deletion bounds and partition deletions that were passed.
    package var tombstones: Int = 0
    /// Distinct SSTables of which a block was read.
    package var sstables: Int = 0
    /// Reads of data and index blocks, from the cache or the disk.
    package var blocks: Int = 0

    package init() {}
}

/// What a read has used on one node.
///
/// SSTables are kept by file number, so that a read in several steps or pages counts each once. Up to four need no allocation.
package struct ReadUsage: Hashable, Sendable {
    package var rowsRead: Int = 0
    package var rowsFiltered: Int = 0
    package var tombstones: Int = 0
    package var blocks: Int = 0
    private var firstCount: Int = 0
    private var firstFiles: SIMD4<UInt64> = .zero
    private var otherFiles: Set<UInt64>?

    package init() {}

    package var figures: ReadFigures {
        var figures: ReadFigures = ReadFigures()
        figures.rowsRead = rowsRead
        figures.rowsFiltered = rowsFiltered
        figures.tombstones = tombstones
        figures.sstables = firstCount + (otherFiles?.count ?? 0)
        figures.blocks = blocks
        return figures
    }

    /// The file numbers of the SSTables.
    package var files: [UInt64] { (0..<firstCount).map { firstFiles[$0] } + (otherFiles?.sorted() ?? []) }

    /// Notes that an SSTable was read.
    package mutating func note(file number: UInt64) {
        for index in 0..<firstCount where firstFiles[index] == number { return }
        if firstCount < firstFiles.scalarCount {
            firstFiles[firstCount] = number
            firstCount += 1
        } else if otherFiles?.insert(number) == nil {
            otherFiles = [number]
        }
    }

    /// Adds another read on the same node.
    package mutating func add(_ other: ReadUsage) {
        rowsRead += other.rowsRead
        rowsFiltered += other.rowsFiltered
        tombstones += other.tombstones
        blocks += other.blocks
        for index in 0..<other.firstCount { note(file: other.firstFiles[index]) }
        guard let files = other.otherFiles else { return }
        for number in files { note(file: number) }
    }
}
