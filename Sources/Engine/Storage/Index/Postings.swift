// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model

/// What a query asks of one index: rows with one of some terms, or with a term in one of some ranges.
package struct IndexCondition: Sendable {
    /// The index's id.
    package let index: UInt32
    /// Whether its postings name partitions.
    package let namesPartitions: Bool
    /// Terms, each with the index and its end (`PostingKey`).
    package var terms: [[UInt8]] = []
    /// Runs of posting keys.
    package var ranges: [KeyBounds] = []

    package init(index: UInt32, namesPartitions: Bool) {
        self.index = index
        self.namesPartitions = namesPartitions
    }

    /// All runs of posting keys that satisfy it: also one for each term.
    var runs: [KeyBounds] {
        terms.map { KeyBounds(lower: $0, upper: Array($0.dropLast()) + [PostingKey.aboveTerm]) } + ranges
    }
}

/// The places that satisfy one condition, from all sources, in order and each once.
final class Postings {
    /// Whether places are partitions and not rows.
    var namesPartitions: Bool = false
    /// Add them before `start`.
    var streams: [PostingStream] = []
    /// The numbers of the valid streams, the one with the least place first: a binary heap.
    private var heap: [Int] = []
    private var scratch = ByteWriter(capacity: 128)

    /// Gives the cursors of its streams back, and forgets them.
    func removeAll(into pool: IndexReadPool) {
        let isSmall = streams.count <= IndexReadPool.cursorsMax
        while let stream = streams.popLast() { stream.recycle(into: pool) }
        if !isSmall { streams = [] }
        heap.removeAll(keepingCapacity: isSmall)
        scratch.removeAll(keepingAtMost: IndexReadPool.keySizeMax)
    }

    /// Whether it stands at a place.
    var isValid: Bool { !heap.isEmpty }

    /// The place at which it stands; valid until it moves.
    var place: ByteView { streams[heap[0]].place }

    /// About how many places it has in [lower, upper). Only before `start`.
    func estimatedCount(lower: [UInt8], upper: [UInt8]) throws(StorageError) -> Int {
        var count: Int = 0
        for stream in streams { count += try stream.estimatedCount(lower: lower, upper: upper) }
        return count
    }

    /// Moves to the first place of all that is not below `place`, and counts what it costs.
    func start(atOrAfter place: ByteView, _ cost: inout ReadCost) throws(StorageError) {
        heap.removeAll(keepingCapacity: true)
        for number in streams.indices {
            cost.seeks += 1
            try streams[number].seek(atOrAfter: place, scratch: &scratch)
            if streams[number].isValid { heap.append(number) }
        }
        for index in stride(from: heap.count / 2 - 1, through: 0, by: -1) { sink(index) }
    }

    /// Moves forward to the first place that is not below `place`.
    func seek(atOrAfter place: ByteView, _ cost: inout ReadCost) throws(StorageError) {
        while isValid, self.place.compare(place) < 0 {
            cost.seeks += 1
            try streams[heap[0]].seek(atOrAfter: place, scratch: &scratch)
            settleFirst()
        }
    }

    /// Moves to the next place.
    func next() throws(StorageError) {
        scratch.removeAll()
        scratch.append(place)
        while isValid, place.equals(scratch.view) {
            try streams[heap[0]].next()
            settleFirst()
        }
    }

    private func settleFirst() {
        if !streams[heap[0]].isValid {
            heap[0] = heap[heap.count - 1]
            heap.removeLast()
        }
        sink(0)
    }

    private func sink(_ start: Int) {
        var index = start
        while true {
            var least = index
            for child in 2 * index + 1..<2 * index + 3 where child < heap.count {
                if streams[heap[child]].place.compare(streams[heap[least]].place) < 0 {
                    least = child
                }
            }
            if least == index { return }
            heap.swapAt(index, least)
            index = least
        }
    }
}

extension TableStore {
    /// Whether all that the table has here is in the postings of an index: it is built.
    package func covers(_ index: UInt32) -> Bool {
        func isCovered(_ memtable: Memtable) -> Bool { memtable.postings?.covered.contains(index) ?? false }
        return unreadable.isEmpty && active.map(isCovered) != false && flushing.allSatisfy(isCovered)
            && sstables.allSatisfy { $0.postings(of: index) != nil }
    }

    /// How many postings an index has here.
    func postingCount(_ index: UInt32) -> Int {
        let inMemory = memtables.reduce(0) { sum, memtable in
            sum + (memtable.postings?.maps.reduce(0) { $0 + $1.count } ?? 0)
        }
        return sstables.reduce(inMemory) {
            $0 + ($1.postings(of: index)?.postingCount ?? 0)
        }
    }

    /// About how many postings satisfy a condition. Of terms, files are taken to have as many as of others: to look for each
    /// would cost more than to go through them.
    func estimatedCount(_ condition: IndexCondition) throws(StorageError) -> Int {
        var count = sstables.reduce(0) { sum, sstable in
            guard let entry = sstable.postings(of: condition.index), entry.termCount > 0 else { return sum }
            return sum + min(condition.terms.count, entry.termCount) * (entry.postingCount / entry.termCount)
        }
        for range in condition.ranges {
            for source in postingSources(of: condition.index) {
                count += try PostingCursor(source).estimatedCount(in: range)
            }
        }
        return count
    }

    /// About how many row fragments there are between two bounds within a partition, or more; nil for other bounds.
    func estimatedRowCount(lower: [UInt8], upper: [UInt8]) -> Int? {
        guard TableStore.commonPartitionLength(lower, upper) != nil else { return nil }
        var count = 0
        for memtable in memtables {
            let end = upper.withView { memtable.rows.estimatedRank(of: $0) }
            count += max(end - lower.withView { memtable.rows.estimatedRank(of: $0) }, 0)
        }
        let token = lower.withView { Key.token(of: $0) }
        for sstable in sstables where sstable.mayHold(token) {
            // As many as its largest partition has.
            let statistics = sstable.reader.statistics
            count += min(max(statistics.partitionRowHistogram.percentile(1), 0), statistics.rowCount)
        }
        return count
    }

    /// The places that satisfy a condition; nil when too many terms do.
    func postings(_ condition: IndexCondition) throws(StorageError) -> Postings? {
        let inMemory = memtablePostingSources
        let sourceCount = inMemory.count + sstables.count
        guard condition.terms.count * sourceCount <= indexLimits.streamsMax else { return nil }
        readDebt.note(seeks: sstables.count)
        let pool = blocks.indexReads
        let postings = pool.takePostings(namesPartitions: condition.namesPartitions)
        func source(_ number: Int) -> PostingSource {
            number < inMemory.count ? inMemory[number] : .sstable(sstables[number - inMemory.count].holder(of: condition.index), blocks)
        }
        for term in condition.terms {
            for number in 0..<sourceCount { postings.streams.append(PostingStream(source(number), term: term, pool)) }
        }
        for range in condition.ranges {
            for number in 0..<sourceCount {
                guard try append(range, source(number), &postings.streams) else { return nil }
            }
        }
        return postings
    }

    func postingSources(of index: UInt32) -> [PostingSource] {
        readDebt.note(seeks: sstables.count)
        var sources = memtablePostingSources
        for sstable in sstables { sources.append(.sstable(sstable.holder(of: index), blocks)) }
        return sources
    }

    var memtablePostingSources: [PostingSource] {
        var sources: [PostingSource] = []
        // The newest comes first, as in `memtables`, which would allocate.
        for number in (0...flushing.count).reversed() {
            guard let postings = (number < flushing.count ? flushing[number] : active)?.postings else { continue }
            for map in postings.maps.indices { sources.append(.memtable(postings, map: map)) }
        }
        return sources
    }

    /// Adds a stream for each term of a range that the source has; false when they are too many.
    private func append(
        _ range: KeyBounds,
        _ source: PostingSource,
        _ streams: inout [PostingStream]
    ) throws(StorageError) -> Bool {
        let cursor = PostingCursor(source)
        try range.lower.withView { (lower) throws(StorageError) in
            try cursor.seek(atOrAfter: lower)
        }
        while cursor.isValid, range.upper.withView({ cursor.key.compare($0) < 0 }) {
            guard streams.count < indexLimits.streamsMax else { return false }
            let term = cursor.key.prefix(try cursor.placeOffset()).array
            streams.append(PostingStream(source, term: term, blocks.indexReads))
            var behind = term
            behind[behind.count - 1] = PostingKey.aboveTerm
            try behind.withView { (key) throws(StorageError) in try cursor.seek(atOrAfter: key) }
        }
        return true
    }
}
