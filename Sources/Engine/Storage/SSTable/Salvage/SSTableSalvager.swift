// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Environment
internal import Model
internal import Synchronization

/// Reads what can be read of a damaged SSTable, writes it as a sound one, and says what was lost.
///
/// Each block is by itself: those of the index that can be read lead to theirs, and where the index is
/// damaged the blocks are looked for (`BlockScanner`). One use, one thread; the file is only read.
package final class SSTableSalvager {
    private var parts: SalvageParts
    private(set) var report: SSTableSalvage
    /// Up to where the file's region has been gone through.
    private(set) var position: Int
    /// Lists the index blocks that are still to be read, while `hasIndex`.
    private let top = BlockCursor()
    private var hasIndex = false
    /// Finds the blocks behind those that the top index leads to.
    private var rest: BlockScanner
    private var output: SalvageOutput
    private let cursor = BlockCursor()
    private var checker = StatisticsBuilder()
    /// The run that is being lost; nil while blocks can be read.
    private var lost: Lost?
    /// Asked before each block: whether to go on.
    private var isWanted: () -> Bool = { true }
    /// Whether to stop as soon as anything is lost, since only all entries together are of use.
    private var needsAll = false

    private struct Lost {
        var place: Range<Int>
        var separator: [UInt8]?
        var entryCount: Int?
        var before: [UInt8]
    }

    /// Salvages the file `path`.
    ///
    /// - Parameters:
    ///   - output: the new file; nil for a trial that writes nothing.
    ///   - identity: names the new file; no other file has the number.
    ///   - donor: is asked if the file has lost its schema, as a truncated one has.
    package static func salvage(
        fileSystem: any FileSystem,
        path: String,
        to output: String?,
        identity: UInt64,
        donor: () -> SchemaDonor? = { nil }
    ) -> SSTableSalvage {
        var report = SSTableSalvage(path: path)
        do throws(StorageError) {
            var parts = try open(path, in: fileSystem, &report)
            if parts.schema == nil, let donor = donor() {
                parts.borrow(from: donor)
                (report.schema, report.schemaSource) = (parts.schema ?? [], donor.source)
            }
            let writer = try output.map { (path) throws(StorageError) in
                try SSTableWriter(
                    fileSystem: fileSystem,
                    path: path,
                    options: options(parts, identity)
                )
            }
            let salvager = SSTableSalvager(parts, report, writer)
            do throws(StorageError) {
                try salvager.run()
            } catch {
                writer?.abandon()
                throw error
            }
            report = salvager.report
            report.output = try writer?.finish()
            report.checkPostings(in: fileSystem)
        } catch {
            report.failure = error
        }
        return report
    }

    /// Opens a file and reads what stands around its data.
    static func open(
        _ path: String,
        in fileSystem: any FileSystem,
        _ report: inout SSTableSalvage
    ) throws(StorageError) -> SalvageParts {
        let file: any ReadableFile
        do throws(FileError) {
            file = try fileSystem.open(path)
        } catch {
            throw .file(error)
        }
        return try open(file, &report)
    }

    static func open(
        _ file: any ReadableFile,
        _ report: inout SSTableSalvage
    ) throws(StorageError) -> SalvageParts {
        report.byteCount = file.size
        let parts = try SalvageParts(file)
        report.problems = parts.problems
        report.stated = parts.statistics
        report.schema = parts.schema ?? []
        return parts
    }

    /// Hands all entries of a damaged file to `writer`, if they are all there: if only what leads to them is damaged.
    ///
    /// - Returns: false as soon as one is found to be lost, or `isWanted` says no. What the writer has is worth nothing then.
    /// - Throws: `.file` also where the disk didn't give what is missing: it may another time.
    static func copyAll(
        of path: String,
        in fileSystem: any FileSystem,
        to writer: SSTableWriter,
        while isWanted: @escaping () -> Bool
    ) throws(StorageError) -> Bool {
        let file: RefusalNotingFile
        do throws(FileError) {
            file = RefusalNotingFile(try fileSystem.open(path))
        } catch {
            throw .file(error)
        }
        var report = SSTableSalvage(path: path)
        var isWhole = false
        do throws(StorageError) {
            let parts = try open(file, &report)
            let salvager = SSTableSalvager(parts, report, writer)
            salvager.isWanted = isWanted
            salvager.needsAll = true
            try salvager.run()
            // A file that was cut off between two blocks has no gap either.
            isWhole = parts.statistics.map { $0.entryCount == salvager.report.entryCount } ?? parts.isRegionStated
        } catch {
            switch error {
            // Nothing is known of a file of a newer version, so that it stays as it is.
            case .stopped, .corruption, .unsupported: break
            default: throw error
            }
        }
        if !isWhole, let refusal = file.refusal { throw .file(refusal) }
        return isWhole
    }

    /// The new file is written as the old one was.
    private static func options(_ parts: SalvageParts, _ identity: UInt64) -> SSTableWriterOptions {
        var options = parts.donor.map { SSTableWriterOptions($0.table.options, level: 0) } ?? SSTableWriterOptions()
        options.identity = identity
        options.schema = parts.schema ?? []
        options.createdBy = SSTableStatistics.salvageTool
        if let statistics = parts.statistics {
            options.codec = statistics.codec
            options.blockCount = min(max(statistics.blockCount, 1), SSTableWriter.entryCountMax)
            options.filterFalsePositiveChance = statistics.filterFalsePositiveChance
            options.origin = statistics.origin
            options.level = statistics.level
            options.createdAt = statistics.createdAt
            if statistics.columns.blockCount > 0,
                let table = try? options.schema.withView({ view in
                    var reader = ByteReader(view)
                    return try TableSchema.decode(from: &reader)
                })
            {
                options.columns = ColumnOptions(table, level: nil, isLasting: true)
            }
            if options.codec == .zstd, let dictionary = parts.dictionary {
                let writing = dictionary.bytes.withView { ZstdDictionary($0, compressionLevel: 3) }
                options.dictionary = writing.map {
                    TrainedDictionary(
                        dictionary: $0,
                        sampleCount: statistics.dictionarySampleCount
                    )
                }
            }
        }
        return options
    }

    /// - Parameter writer: gets the entries, and is left to be finished or abandoned; nil for a trial.
    init(_ parts: SalvageParts, _ report: SSTableSalvage, _ writer: SSTableWriter?) {
        self.parts = parts
        self.report = report
        output = SalvageOutput(writer)
        position = parts.region.lowerBound
        rest = BlockScanner(file: parts.file, salt: parts.salt)
        if let block = parts.topIndex, top.attach(block) { hasIndex = top.seekToFirst() }
    }

    private func run() throws(StorageError) {
        while try step() {}
    }

    /// Goes on to the end of an index block, some MiB of rows, or about as far where none leads on.
    ///
    /// - Returns: false once the report is complete.
    func step() throws(StorageError) -> Bool {
        let end = parts.region.upperBound
        if hasIndex {
            if let entry = try? IndexEntry(top.value), entry.handle.offset >= position, entry.handle.end <= end {
                try readIndexBlock(entry.handle)
            }
            hasIndex = top.next()
        } else if position < end {
            try take(rest.scan(position..<end, least: BlockScanner.stepCount))
        } else {
            try finish()
            return false
        }
        return true
    }

    private func finish() throws(StorageError) {
        let end = parts.region.upperBound
        // One that was cut off between two blocks has no gap: nobody knows what stood behind.
        if lost == nil, parts.statistics == nil, !parts.isRegionStated { try lose(.lost(end..<end)) }
        try endLost(before: nil, separator: nil)
        try output.finish()
        report.entryCount = output.entryCount
        report.partitionCount = output.partitionCount
        report.rowCount = output.rowCount
    }

    // MARK: The region, in order

    /// Reads the blocks from `position` to an index block, by what that lists if it can be read.
    private func readIndexBlock(_ handle: BlockHandle) throws(StorageError) {
        let index = BlockCursor()
        if try block(handle, "an index block", { index.attach($0) }) != nil {
            var hasBlock = index.seekToFirst()
            // Between two blocks that one index block lists stands no row, but perhaps the copy of the dictionary.
            var followsListed: Bool = false
            while hasBlock {
                if let entry = try? IndexEntry(index.value), entry.handle.offset >= position,
                    entry.handle.end <= handle.offset
                {
                    let gap = BlockHandle(offset: position, storedCount: entry.handle.offset - position)
                    if !followsListed {
                        try scan(gap.place)
                    } else if gap.storedCount > 0, let copy = try block(gap, "a dictionary", { _ in true }) {
                        _ = parts.adopt(dictionary: copy)
                    }
                    try read(entry, separator: index.key.array)
                    (position, followsListed) = (entry.handle.end, true)
                } else {
                    followsListed = false
                }
                hasBlock = index.next()
            }
        }
        try scan(position..<handle.offset)
        position = handle.end
    }

    /// The block at a place; nil, and noted, if it is damaged or the disk doesn't give it.
    ///
    /// - Throws: `.unsupported` if its checksum is true and a newer version has written it: that one can read it.
    private func block(
        _ handle: BlockHandle,
        _ expected: String,
        _ isSound: (Block) -> Bool
    ) throws(StorageError) -> Block? {
        do throws(StorageError) {
            let block = try parts.block(handle)
            if isSound(block) { return block }
            report.problems.append(malformed(handle, expected))
        } catch {
            if case .unsupported = error { throw error }
            report.problems.append(error)
        }
        return nil
    }

    private func malformed(_ handle: BlockHandle, _ expected: String) -> StorageError {
        .corruption(
            CorruptionError(
                path: report.path,
                offset: handle.offset,
                length: handle.storedCount,
                expected: expected,
                found: "malformed bytes"
            )
        )
    }

    /// Reads a data block that the index lists.
    private func read(_ entry: IndexEntry, separator: [UInt8]) throws(StorageError) {
        let handle = entry.handle
        let block = try block(handle, "a data block in order") { isData($0) }
        try take(SalvagePiece(place: handle.place, block: block, listed: (separator, entry)))
    }

    /// Looks for blocks where the index doesn't say where they are.
    private func scan(_ range: Range<Int>) throws(StorageError) {
        guard !range.isEmpty else { return }
        var scanner = BlockScanner(file: parts.file, salt: parts.salt)
        try take(scanner.scan(range))
    }

    private func take(_ found: [BlockScanner.Piece]) throws(StorageError) {
        for piece in found {
            switch piece {
            case .lost(let place):
                position = place.upperBound
                try take(.lost(place))
            case .block(let handle):
                position = handle.end
                // Checksums are true, so this fails only without the file's dictionary.
                guard let block = try? parts.block(handle) else {
                    try take(.lost(handle.place))
                    continue
                }
                if isData(block) {
                    try take(.block(handle, block))
                } else if !isIndex(block, before: handle.offset), !parts.adopt(dictionary: block) {
                    try take(.lost(handle.place))
                }
            }
        }
    }

    /// Whether a block is an index block that lists what stands before it.
    private func isIndex(_ block: Block, before offset: Int) -> Bool {
        guard cursor.attach(block), cursor.seekToFirst() else { return false }
        repeat {
            guard let entry = try? IndexEntry(cursor.value), entry.handle.end <= offset else {
                return false
            }
        } while cursor.next()
        return !cursor.isMalformed
    }

    /// Whether a block has entries and all of them are well-formed, in order and above what came before.
    private func isData(_ block: Block) -> Bool {
        guard cursor.attach(block), cursor.seekToFirst() else { return false }
        var last = output.lastKey
        repeat {
            let key = cursor.key
            let isAbove = last.isEmpty || last.withView { key.compare($0) > 0 }
            guard isAbove, Key.partitionLength(of: key) < key.count, cursor.value.count > 0 else {
                return false
            }
            checker.beginPartition(key)
            guard (try? checker.add(key: key, value: cursor.value)) != nil else { return false }
            last = key.array
        } while cursor.next()
        return !cursor.isMalformed
    }

    // MARK: Pieces

    private func take(_ piece: SalvagePiece) throws(StorageError) {
        if needsAll && piece.block == nil || !isWanted() { throw .stopped }
        guard let block = piece.block else { return try lose(piece) }
        guard cursor.attach(block), cursor.seekToFirst() else { return }
        if lost != nil {
            let separator = piece.listed?.separator
            try endLost(before: cursor.key.array, separator: separator)
            // To look for it moves the cursor.
            let open = piece.listed.map(\.entry.openDeletion) ?? openDeletion()
            guard cursor.seekToFirst() else { return }
            try output.resume(at: cursor.key, open: open)
        }
        report.blockCount += 1
        repeat {
            try parts.donor?.check(key: cursor.key, value: cursor.value, of: report.path, at: piece.place)
            try output.add(key: cursor.key, value: cursor.value)
        } while cursor.next()
    }

    /// What is open at the beginning of the block at the cursor, as its first marker says; nil when it
    /// has none.
    private func openDeletion() -> Deletion? {
        let partition = Key.partition(of: cursor.key).array
        repeat {
            guard partition.withView({ Key.belongs(cursor.key, to: $0) }) else { return nil }
            if let marker = try? RangeMarker(cursor.value) { return marker.before }
        } while cursor.next()
        return nil
    }

    private func lose(_ piece: SalvagePiece) throws(StorageError) {
        let entryCount = piece.listed?.entry.entryCount
        guard var run = lost else {
            lost = Lost(
                place: piece.place,
                separator: piece.listed?.separator,
                entryCount: entryCount,
                before: output.lastKey
            )
            return try output.breakOff()
        }
        run.place = run.place.lowerBound..<piece.place.upperBound
        run.entryCount = run.entryCount.flatMap { count in
            entryCount.map { min(count + $0, SSTableFormat.statedMax) }
        }
        lost = run
    }

    /// Ends the run that is being lost before the entry with the key `next`; nil at the end.
    private func endLost(before next: [UInt8]?, separator: [UInt8]?) throws(StorageError) {
        guard let run = lost else { return }
        lost = nil
        var edges: [LostRun.Edge] = []
        if !run.before.isEmpty {
            let partition = run.before.withView { Key.partition(of: $0).array }
            edges += edge(partition, run.separator)
        }
        if let next {
            let partition = next.withView { Key.partition(of: $0).array }
            if edges.first?.partition != partition { edges += edge(partition, separator) }
        }
        report.lost.append(
            LostRun(
                offset: run.place.lowerBound,
                length: run.place.count,
                keys: KeySpan(
                    first: run.separator ?? run.before,
                    last: separator ?? next ?? []
                ),
                keyBefore: run.before,
                keyAfter: next ?? [],
                entryCount: run.entryCount,
                edges: edges
            )
        )
    }

    /// The partition at an end of a lost run, if some of it is lost: certainly so if the separator there
    /// has the whole of its key, certainly not if it has less.
    private func edge(_ partition: [UInt8], _ separator: [UInt8]?) -> [LostRun.Edge] {
        guard let separator else { return [LostRun.Edge(partition: partition, isCertain: false)] }
        guard separator.starts(with: partition) else { return [] }
        return [LostRun.Edge(partition: partition, isCertain: true)]
    }
}

/// A file that remembers whether a read of it has failed: a salvager goes on where it can, as if that was damage.
final class RefusalNotingFile: ReadableFile {
    private let file: any ReadableFile
    private let noted = Mutex<FileError?>(nil)

    init(_ file: any ReadableFile) { self.file = file }

    var path: String { file.path }
    var size: Int { file.size }
    /// The last failure.
    var refusal: FileError? { noted.withLock { $0 } }

    func read(at offset: Int, into buffer: UnsafeMutableRawBufferPointer) throws(FileError) -> Int {
        do throws(FileError) {
            return try file.read(at: offset, into: buffer)
        } catch {
            noted.withLock { $0 = error }
            throw error
        }
    }

    func readIfCached(at offset: Int, into buffer: UnsafeMutableRawBufferPointer) throws(FileError) -> Int? {
        try file.readIfCached(at: offset, into: buffer)
    }
}
