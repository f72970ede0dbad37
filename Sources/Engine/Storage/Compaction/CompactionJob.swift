// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model
internal import Synchronization

/// What a compaction merges, and where to.
struct CompactionPlan: Sendable {
    let reason: CompactionChoice.Reason
    var inputs: [LiveSSTable]
    /// The live bytes of each input, by its number.
    let sizes: [UInt64: Int]
    /// The table's other SSTables in the shard.
    var others: [LiveSSTable]
    /// The smallest write timestamps in the shard's memtables of the table, those included that a
    /// replay of the commit log would make. The job is told when there are older writes later.
    let memtableMinTimestamps: MinTimestamps
    let schema: TableSchema
    /// The tokens of the shard.
    let space: TokenSpace
    /// In how many slices of the same number of tokens the output is written.
    let sliceCount: Int
    /// The bytes that a file of the output should have: one with fewer goes on into the next slice, one with more ends
    /// within its own.
    let fileSize: ClosedRange<Int>
    /// Before which moments deletions may be purged.
    let graceHorizon: PurgeHorizon
    /// When it begins, in seconds since 1970: what has expired by then loses its values.
    let now: Int64
    /// `TableStore.replacedShare`, for the files that are written.
    var replacedShare: Double?
    /// The bytes that all inputs together may read ahead.
    var readAhead: Int = .max
    /// Set if expired inputs become `SetAsideFiles`.
    var dueTime: Int64?
    /// That of the outputs (`RepairMarks`); nil if the node keeps no marks.
    var vintage: UInt64?
    /// Set on a nearly full disk. It then fails before fewer bytes are free, and deletes each input as early as it can.
    var freeSpaceMin: Int?
    /// Whether the outputs get a `SSTableStatistics.replacingShare`.
    var isSampled: Bool = false
}

/// Merges SSTables of one table in one shard into new ones, without what can be purged: one output for
/// each slice of the tokens, which takes its slice from the inputs as soon as it is complete.
///
/// Slices have the same number of tokens, so that the files of several compactions end at the same places. Where many of the
/// rows have few of the tokens, slices are cut once more, by what is written.
///
/// Runs in the background in steps, over immutable inputs. A deletion is purged when it is past the
/// table's grace period and nothing outside of the inputs can be older than it and in its partition.
final class CompactionJob: @unchecked Sendable {  // Owner: the background step that runs.
    /// What a step came to.
    enum Progress: Sendable {
        /// There is more to merge.
        case more
        /// A slice is complete and live.
        case published(CompactionOutput)
        /// All slices are.
        case finished
    }

    /// An input, and the tokens that were not yet taken from it.
    private struct Input {
        let sstable: LiveSSTable
        let size: Int
        let blocks: SequentialBlocks
        var ranges: [TokenRange]

        /// About how many of its bytes are merged. Tokens wouldn't tell: one partition may have most of them.
        var mergedSize: Int {
            let region = Double(max(1, sstable.reader.statistics.regionCount))
            return Int(min(Double(size), Double(blocks.scannedCount) / region * Double(sstable.reader.count)))
        }

        /// The first token of which it may have keys.
        var first: Token {
            let tokens = sstable.tokens ?? .all
            return ranges.lazy.compactMap { $0.intersection(tokens) }.first?.first ?? .min
        }

        /// Whether it may still have keys in `part`.
        func holds(_ part: TokenRange) -> Bool {
            guard let common = sstable.tokens?.intersection(part) else { return false }
            return ranges.first(reaching: common.first)?.intersection(common) != nil
        }
    }

    /// What was planned, but for the SSTables: inputs are in `left` and `waiting`.
    let plan: CompactionPlan
    /// The table's other SSTables in the shard. The shard changes them when they are merged.
    private let others: Mutex<[LiveSSTable]>
    /// The smallest write timestamps in memtables since it was planned. The shard lowers them.
    private let memtableMinWrite: Atomic<Int64>
    private let memtableMinLiveness: Atomic<Int64>
    private var purge: RowPurge
    /// Whether deletions are purged that may hide something elsewhere: a planted bug.
    private let purgesAll: Bool
    /// The tokens that are still to be merged, in order.
    private var ahead: ArraySlice<TokenRange>
    /// Those that were merged since the last output was complete.
    private var passed: [TokenRange] = []
    /// The tokens that the cursor goes through.
    private var part = TokenRange.all
    private var cursor: MergeCursor?
    private var output: TableFiles.Output?
    private var isOutputComplete = false
    /// The last token of the slice that is being written; nil before its first.
    private var sliceEnd: Token?
    /// The inputs that the merge has come to and isn't done with.
    private var left: [Input] = []
    /// Those that begin further on, the next one last.
    private var waiting: [Input]
    /// Of all inputs.
    private let size: Int

    /// The last token that was merged; nil before the first.
    private var lastToken: Token?
    /// The partition that was asked about last, and how old its writes can be in other SSTables; nil until that matters.
    private var partition: [UInt8] = []
    private var olderThan: MinTimestamps?
    /// Pages of the other SSTables' filters. Only the few files around the merge's token are asked at a time.
    private lazy var filterPages: CachedBlocks = CachedBlocks(capacity: min(plan.readAhead / 4, 8 << 20))
    /// The range deletion that is open in the output.
    private var openDeletion: Deletion?
    private var purged = ByteWriter(capacity: 4096)
    /// Of all outputs; chosen when the first begins.
    private var compression: FileCompression?

    init(_ plan: CompactionPlan, planted: PlantedBugs = []) {
        // A file that is removed gives its room back to the disk when nobody holds it any more.
        var rest = plan
        rest.inputs = []
        rest.others = []
        self.plan = rest
        others = Mutex(plan.others)
        memtableMinWrite = Atomic(plan.memtableMinTimestamps.write)
        memtableMinLiveness = Atomic(plan.memtableMinTimestamps.liveness)
        purgesAll = planted.contains(.purgeTombstoneEarly)
        purge = RowPurge(graceHorizon: .min, table: plan.schema)
        ahead = plan.space.ranges[...]
        let window: Int = min(max(plan.readAhead / max(plan.inputs.count, 1), 16 << 10), 1 << 20)
        waiting = plan.inputs.map { sstable in
            Input(
                sstable: sstable,
                size: plan.sizes[sstable.number] ?? 0,
                blocks: SequentialBlocks(windowCount: window),
                ranges: sstable.ranges ?? plan.space.ranges
            )
        }
        .sorted { $0.first > $1.first }
        size = waiting.reduce(0) { $0 + $1.size }
        sourceCounts = Array(repeating: 0, count: waiting.count + 1)
        purge.now = plan.now
    }

    /// How many entries came from one input (at 1), were merged of two (at 2) …
    private(set) var sourceCounts: [Int]

    /// What was read of the inputs that are done with.
    private var finishedReadCount = 0
    /// How much `takeReadCount` has told of.
    private var toldReadCount = 0

    /// How many bytes of the inputs' files were read since this was asked last. What is handed on would tell less: one of many
    /// versions of a row, and nothing of what is deleted.
    func takeReadCount() -> Int {
        let count = left.reduce(finishedReadCount) { $0 + $1.blocks.readCount }
        let new = max(0, count - toldReadCount)
        toldReadCount += new
        return new
    }

    /// About how many bytes of the inputs are merged.
    var mergedSize: Int {
        let rest = left.reduce(0) { $0 + $1.size - $1.mergedSize }
        return waiting.reduce(size - rest) { $0 - $1.size }
    }

    /// The bytes of the outputs that are complete.
    private var publishedSize = 0

    /// About how many bytes have come of those that are merged.
    var writtenSize: Int { publishedSize + (output?.writer.estimatedCount ?? 0) }

    /// The bytes of the inputs that are done with.
    private var freedSize: Int = 0
    /// What `takeBorrowedSize` has told of.
    private var borrowedSize: Int = 0

    /// By how many bytes it has come to take more of the disk than its inputs did, since this was asked last.
    ///
    /// - Parameter isOver: whether it has ended, and so gives all back.
    func takeBorrowedSize(isOver: Bool) -> Int {
        let size: Int = isOver ? 0 : max(writtenSize - freedSize, 0)
        return size - exchange(&borrowedSize, with: size)
    }

    /// Merges until about `budget` bytes of keys and values have passed or a slice is complete. After an
    /// error only `abandon` may follow.
    func step(_ files: TableFiles, budget: Int) throws(StorageError) -> Progress {
        if plan.reason == .expired { return try drop(files) }
        if let least = plan.freeSpaceMin, output != nil, (try? files.environment.fileSystem.freeSpace(files.root)) ?? .max < least {
            throw .file(FileError(operation: .append, path: files.root, reason: .diskFull))
        }
        var handled = 0
        while handled < budget {
            if isOutputComplete { return try finishOutput(files, budget: budget) }
            if cursor == nil, !beginPart() {
                guard !left.isEmpty, !passed.isEmpty else { return .finished }
                return try finishOutput(files, budget: budget)
            }
            handled += try merge(files, budget: budget - handled)
        }
        return .more
    }

    /// Removes the output that isn't complete.
    func abandon() {
        output?.writer.abandon()
        output = nil
    }

    /// Takes note of the smallest write timestamps that memtables of the table have by now. On the shard's executor.
    func note(memtables oldest: MinTimestamps) {
        let lowered = memtableMinTimestamps.lowered(to: oldest)
        memtableMinWrite.store(lowered.write, ordering: .relaxed)
        memtableMinLiveness.store(lowered.liveness, ordering: .relaxed)
    }

    private var memtableMinTimestamps: MinTimestamps {
        MinTimestamps(
            write: memtableMinWrite.load(ordering: .relaxed),
            liveness: memtableMinLiveness.load(ordering: .relaxed)
        )
    }

    /// Takes note that another compaction of the table, or a scrub, has come to `output`. What became of its inputs takes their
    /// place: this one may run for hours, in which it would hold files that are removed.
    ///
    /// - Parameter live: the table's SSTables, `output` among them.
    func note(_ output: CompactionOutput, live: [LiveSSTable]) {
        others.withLock { others in
            let numbers = Set(others.map(\.number))
            // One of its own.
            guard output.removals.contains(where: { numbers.contains($0.sstable.number) }) else { return }
            others = live.filter { numbers.contains($0.number) || $0.number == output.sstable?.number }
        }
    }

    // MARK: Slices

    /// Goes to the next tokens of which an input may have something; false when there are none.
    private func beginPart() -> Bool {
        while let range = ahead.first {
            let end = plan.space.sliceEnd(of: range.first, count: plan.sliceCount)
            while let next = waiting.last, next.first <= end {
                left.append(next)
                waiting.removeLast()
            }
            // Where other inputs begin another cursor does: so each has few sources, however many inputs there are.
            let last = waiting.last.map { min(range.last, Token($0.first.value - 1)) } ?? range.last
            part = TokenRange(range.first, last)
            if left.contains(where: { $0.holds(part) }) {
                cursor = makeCursor(part)
                return true
            }
            pass(to: last)
        }
        return false
    }

    private func makeCursor(_ part: TokenRange) -> MergeCursor {
        let bounds = KeyBounds(part)
        let sources = left.filter { $0.holds(part) }
        return MergeCursor(
            sources: sources.map { $0.sstable.source(SSTableCursor($0.sstable.reader, source: $0.blocks), $0.blocks) },
            lower: bounds.lower,
            upper: bounds.upper,
            emitsDeletions: true
        )
    }

    /// Takes note that the tokens up to `last` are merged.
    private func pass(to last: Token) {
        guard let range = ahead.first, range.first <= last else { return }
        passed = TokenRange.union(passed, TokenRange(range.first, min(range.last, last)))
        if last < range.last {
            ahead[ahead.startIndex] = TokenRange(Token(last.value + 1), range.last)
        } else {
            ahead.removeFirst()
        }
    }

    /// Where the output ends, if it does before `token`, of which nothing was merged yet.
    private func outputEnd(before token: Token) -> Token? {
        let size = output?.writer.estimatedCount
        if plan.freeSpaceMin != nil, left.contains(where: { $0.sstable.tokens.map { $0.last < token } == true }) {
            return Token(token.value - 1)
        }
        if let end = sliceEnd, token > end {
            // Without an output there is nothing to be made larger, and the inputs' part can go.
            if size.map({ $0 >= plan.fileSize.lowerBound }) ?? true { return end }
            sliceEnd = nil
        }
        if sliceEnd == nil { sliceEnd = plan.space.sliceEnd(of: token, count: plan.sliceCount) }
        guard let size, size > plan.fileSize.upperBound else { return nil }
        return Token(token.value - 1)
    }

    private func finishOutput(_ files: TableFiles, budget: Int) throws(StorageError) -> Progress {
        guard try output?.writer.writePostings(budget: budget) != false else { return .more }
        return .published(try endSlice(files))
    }

    /// Makes the slice's output live and takes the slice from the inputs. An input that has no key in
    /// the slices that follow is done with.
    private func endSlice(_ files: TableFiles) throws(StorageError) -> CompactionOutput {
        let current = passed
        passed = []
        isOutputComplete = false
        sliceEnd = nil
        var removals: [TableFiles.Removal] = []
        for index in left.indices {
            let before = left[index].ranges
            let after = TokenRange.subtract(before, current)
            left[index].ranges = after
            let isDone = !after.contains { left[index].holds($0) }
            if isDone { left[index].ranges = [] }
            let taken = isDone ? before : before.common(with: current)
            guard !taken.isEmpty else { continue }
            removals.append(TableFiles.Removal(sstable: left[index].sstable, ranges: taken))
        }
        for input in left where input.ranges.isEmpty {
            finishedReadCount += input.blocks.readCount
            freedSize += input.size
        }
        left.removeAll { $0.ranges.isEmpty }
        let written = output
        output = nil
        // A file whose dictionary is damaged can then be salvaged with that of its neighbour.
        if case .columns(var columns) = compression {
            columns.dictionary = written?.writer.columnDictionary ?? columns.dictionary
            compression = .columns(columns)
        }
        let result = try files.publish(
            written,
            schema: plan.schema,
            ranges: current,
            removing: removals,
            vintage: plan.vintage
        )
        publishedSize += result?.reader.count ?? 0
        return CompactionOutput(sstable: result, removals: removals)
    }

    /// Takes everything from the inputs without having read them.
    private func drop(_ files: TableFiles) throws(StorageError) -> Progress {
        guard !waiting.isEmpty, !mayHideWrites else { return .finished }
        let removals = waiting.map { TableFiles.Removal(sstable: $0.sstable, ranges: $0.ranges) }
        waiting = []
        if let due = plan.dueTime { try files.setAside(removals, of: plan.schema, until: due) }
        _ = try files.publish(nil, schema: plan.schema, ranges: [], removing: removals)
        return .published(CompactionOutput(sstable: nil, removals: removals))
    }

    /// Whether something was written since the inputs were chosen that they may hide, and the table cares.
    private var mayHideWrites: Bool {
        let latest = waiting.reduce(Int64.min) { max($0, $1.sstable.reader.statistics.maxTimestamp) }
        return memtableMinTimestamps.write <= latest && !CompactionSettings(plan.schema.options).expiresBlindly
    }

    // MARK: Entries

    /// Merges entries of the part at hand, up to where the output ends; returns how many bytes they had.
    private func merge(_ files: TableFiles, budget: Int) throws(StorageError) -> Int {
        guard let cursor else { return 0 }
        var spent = 0
        while spent < budget {
            guard try cursor.next() else {
                self.cursor = nil
                pass(to: part.last)
                return spent + 1
            }
            let key = cursor.key
            let token = Key.token(of: key)
            if token != lastToken, let end = outputEnd(before: token) {
                // Another cursor comes to the entry again.
                self.cursor = nil
                pass(to: end)
                isOutputComplete = true
                return spent + 1
            }
            lastToken = token
            sourceCounts[cursor.sourceCount] += 1
            spent += key.count + cursor.value.count
            guard let value = try whatStays(of: cursor) else { continue }
            if output == nil {
                output = try files.makeWriter(
                    plan.schema,
                    origin: .compaction,
                    level: plan.reason.outputLevel,
                    compression: compression(files),
                    replacedShare: plan.replacedShare,
                    sample: plan.isSampled ? sample : nil
                )
            }
            try output?.writer.add(key: key, value: value)
        }
        return spent
    }

    private var sample: ReplacementSample.Source {
        // The inputs that the merge has come to have their entries spread over their tokens, as the output will.
        let density: Double = left.reduce(0) {
            $0 + plan.space.density(of: $1.sstable.reader.statistics.entryCount, in: $1.sstable.tokens ?? .all)
        }
        let entryCount: Int = (left + waiting).reduce(0) { $0 + $1.sstable.reader.statistics.entryCount }
        return ReplacementSample.Source(entryCount: min(Int(density) / plan.sliceCount, entryCount)) { [weak self] in
            self?.others.withLock { $0.map(\.reader) } ?? []
        }
    }

    private func compression(_ files: TableFiles) -> FileCompression {
        if let compression { return compression }
        let (readers, level): ([SSTableReader], Int?) = ((left + waiting).map(\.sstable.reader), plan.reason.outputLevel)
        let chosen: FileCompression = files.compression(of: plan.schema, level: level, from: readers) {
            let fileCount: Int = min(plan.sliceCount, size / max(plan.fileSize.lowerBound, 1))
            return DictionaryTrainer.train(
                forMergeOf: readers,
                of: plan.schema,
                level: level,
                fileCount: fileCount,
                isThorough: plan.reason == .request
            )
        }
        compression = chosen
        return chosen
    }

    /// What is left of the cursor's entry, valid until the next call; nil when nothing is.
    private func whatStays(of cursor: MergeCursor) throws(StorageError) -> ByteView? {
        let value = cursor.value
        // Nearly every row: then nobody needs to know what is elsewhere.
        if purge.keepsAll(value) { return value }
        if partition.isEmpty || !partition.withView({ Key.belongs(cursor.key, to: $0) }) {
            partition.refill(cursor.key.prefix(cursor.partitionLength))
            olderThan = nil
            purge.graceHorizon = purgesAll ? .max : plan.graceHorizon.time(of: Key.token(of: cursor.key))
        }
        if olderThan == nil {
            // A filter may have to be read from the disk, so none is asked about an entry that stays whatever is elsewhere.
            let open: Deletion? = openDeletion
            if try whatStays(of: cursor, olderThan: .max)?.equals(value) == true { return value }
            openDeletion = open
            olderThan = try oldestElsewhere(of: cursor.key.prefix(cursor.partitionLength))
        }
        return try whatStays(of: cursor, olderThan: oldestNow)
    }

    private func whatStays(of cursor: MergeCursor, olderThan: MinTimestamps) throws(StorageError) -> ByteView? {
        purged.removeAll()
        do throws(MalformedBytes) {
            let keeps = try Self.purge(cursor.value, purge, olderThan, open: &openDeletion, into: &purged)
            return keeps ? purged.view : nil
        } catch {
            throw cursor.malformedEntry(error)
        }
    }

    /// How old writes can be elsewhere in the partition at hand, with those that came since that was asked: a large one may take
    /// hours.
    private var oldestNow: MinTimestamps { purgesAll ? .max : olderThan?.lowered(to: memtableMinTimestamps) ?? .min }

    /// Appends what is left of an entry; false when nothing is.
    ///
    /// - Parameter open: the range deletion that is open before the entry, and then behind it.
    private static func purge(
        _ value: ByteView,
        _ purge: RowPurge,
        _ olderThan: MinTimestamps,
        open: inout Deletion?,
        into writer: inout ByteWriter
    ) throws(MalformedBytes) -> Bool {
        guard value.count > 0 else { throw MalformedBytes(offset: 0, expected: "an entry's value") }
        if value[0] & EntryHeader.marker != 0 {
            let after = try RangeMarker(value).after.flatMap { purge.canDrop($0, olderThan: olderThan.write) ? nil : $0 }
            // What was purged where it opened must not be closed here, though deletions are kept by now: read backward, it
            // would hide all rows before this place.
            guard open != after else { return false }
            RangeMarker(before: open, after: after).append(to: &writer)
            open = after
            return true
        }
        if value[0] & EntryHeader.partitionDeletion != 0 {
            let deletion = try EntryHeader.readPartitionDeletion(value)
            guard !purge.canDrop(deletion, olderThan: olderThan.write) else { return false }
            writer.append(value)
            return true
        }
        try purge.purge(value, olderThan: olderThan, into: &writer)
        return !RowMerge.isEmpty(writer.view)
    }

    /// The smallest timestamps that a partition can have in SSTables that aren't merged.
    private func oldestElsewhere(of partition: ByteView) throws(StorageError) -> MinTimestamps {
        if purgesAll { return .max }
        let token = Key.token(of: partition)
        let hash = PartitionFilter.hash(partition: partition)
        var oldest = MinTimestamps.max
        for other in others.withLock({ $0 }) where other.mayHold(token) {
            guard try other.reader.mayContain(hash, through: filterPages) else { continue }
            let (write, liveness) = (other.reader.statistics.minTimestamp, other.reader.statistics.minLiveness)
            // Files of before the second was recorded have no liveness that is smaller than all timestamps.
            oldest = oldest.lowered(to: MinTimestamps(write: write, liveness: liveness ?? write))
        }
        return oldest
    }
}

/// A slice that was merged: what is live now, and what isn't any more.
struct CompactionOutput: Sendable {
    /// Nil when nothing was left.
    let sstable: LiveSSTable?
    let removals: [TableFiles.Removal]
}
