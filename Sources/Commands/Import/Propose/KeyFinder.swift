// SPDX-License-Identifier: Apache-2.0

internal import Model

/// Finds combinations of columns that tell all records of a sample apart.
struct KeyFinder {
    /// A primary key that would lose no record of the sample.
    struct Suggestion: Equatable {
        /// Places of the columns, the partition key's first.
        let columns: [Int]
        /// How many of them are the partition key.
        let partitionSize: Int
        /// How many partitions the sample would have.
        let partitionCount: Int
    }

    private static let columnCountMax = 4
    private static let suggestionCountMax = 4
    /// So many partitions spread the rows over the shards of a cluster.
    private static let partitionCountMin = 256
    /// How many hashes may be looked at; the default bounds the time to about a second.
    private let workMax: Int

    private let sample: Sample
    private let candidates: [Int]
    let distinct: [Int]
    private var table: [UInt64]
    private var work = 0

    /// - Parameter candidates: the sample's columns that may be part of a key.
    init(_ sample: Sample, candidates: [Int], workMax: Int = 60_000_000) {
        self.workMax = workMax
        self.candidates = candidates
        self.sample = sample
        distinct = sample.columns.map { Set($0.hashes).count }
        var size = 16
        while size < sample.recordCount * 2 { size *= 2 }
        table = Array(repeating: 0, count: size)
    }

    /// The smallest combinations, in the order of the columns; none when records are repeated.
    mutating func suggestions() -> [Suggestion] {
        guard sample.recordCount > 1 else { return [] }
        let candidates = candidates.filter { distinct[$0] > 1 }
        var found: [[Int]] = []
        for size in 1...KeyFinder.columnCountMax where found.isEmpty || size <= found[0].count {
            search(candidates, size: size, chosen: [], from: 0, into: &found)
        }
        return found.map(suggestion)
    }

    private mutating func search(
        _ candidates: [Int],
        size: Int,
        chosen: [Int],
        from: Int,
        into found: inout [[Int]]
    ) {
        guard found.count < KeyFinder.suggestionCountMax, work < workMax else { return }
        if chosen.count == size {
            if isUnique(chosen) { found.append(chosen) }
            return
        }
        guard from < candidates.count else { return }
        for index in from..<candidates.count where found.count < KeyFinder.suggestionCountMax && work < workMax {
            // Combinations count too: a wide table has billions.
            work += 32
            search(
                candidates,
                size: size,
                chosen: chosen + [candidates[index]],
                from: index + 1,
                into: &found
            )
        }
    }

    private mutating func isUnique(_ columns: [Int]) -> Bool {
        var combinations = 1.0
        for column in columns { combinations *= Double(distinct[column]) }
        guard combinations >= Double(sample.recordCount) else { return false }
        table.withUnsafeMutableBytes { _ = $0.initializeMemory(as: UInt8.self, repeating: 0) }
        work += table.count / 8
        let mask = table.count - 1
        for record in 0..<sample.recordCount {
            let hash = sample.combinedHash(record, columns) | 1
            var place = Int(truncatingIfNeeded: hash >> 8) & mask
            while table[place] != 0 {
                if table[place] == hash { return false }
                place = (place + 1) & mask
            }
            table[place] = hash
            work += 1
        }
        return true
    }

    /// The partition key is the column with the fewest values that spreads the rows, or else as many columns as it takes.
    private func suggestion(_ columns: [Int]) -> Suggestion {
        let wanted = min(KeyFinder.partitionCountMin, sample.recordCount / 10)
        var rest = columns.sorted { (distinct[$0], $0) < (distinct[$1], $1) }
        var partition = [rest.remove(at: rest.firstIndex { distinct[$0] >= wanted } ?? rest.count - 1)]
        var count = distinct[partition[0]]
        while count < wanted, let column = rest.popLast() {
            partition.append(column)
            count = sample.recordCount - sample.duplicateCount(partition)
        }
        return Suggestion(columns: partition + rest, partitionSize: partition.count, partitionCount: count)
    }
}
