// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model

/// Makes the header and the pages of a summary of live rows.
final class SummaryWriter {
    private let summarizer: any RowSummarizer
    private var header: FileSummary.Header = FileSummary.Header()
    private var rowCount: Int = 0
    /// False once a row could change with the time.
    private var isLasting: Bool = true

    init(_ summarizer: any RowSummarizer) { self.summarizer = summarizer }

    func add(key: ByteView, fragment: ByteView) {
        guard isLasting, var row = try? RowFragment(fragment), let cell = try? row.nextCell(), !cell.flags.hasLocalTime else {
            return isLasting = false
        }
        let id: ByteView = Key.partition(of: key).dropFirst(8)
        if rowCount == 0 || header.lowest.withView({ id.compare($0) < 0 }) { header.lowest = id.array }
        if rowCount == 0 || header.highest.withView({ id.compare($0) > 0 }) { header.highest = id.array }
        header.digest &+= FoldDigest.term(of: FoldDigest.hash(ofDocument: key, fragment, now: 0))
        rowCount += 1
        summarizer.add(fragment)
    }

    /// Nil if the rows have no summary.
    ///
    /// - Parameter entryCount: the live rows and the deletions of their source.
    func finish(entryCount: Int) -> (header: FileSummary.Header, pages: [[UInt8]])? {
        guard isLasting else { return nil }
        // The range must cover the deletions too, which it has not seen.
        if rowCount != entryCount { (header.lowest, header.highest) = ([], []) }
        let (outline, pages) = summarizer.finish()
        header.outline = outline
        return (header, pages)
    }
}

/// Opens the summary of an SSTable, or else writes it, in steps that wait for the disk.
final class SummaryJob: @unchecked Sendable {  // Owner: the background step that runs.
    private static let stepSize: Int = 2 << 20

    /// Set by the last step, unless the SSTable can have none.
    private(set) var summary: FileSummary?
    private let sstable: SSTableReader
    private let table: TableSchema
    private let index: UInt32
    private let files: TableFiles
    /// The tokens of other shards between the SSTable's first and last.
    private let foreign: [TokenRange]
    private let makeSummarizer: () -> (any RowSummarizer)?
    private var build: (writer: SummaryWriter, rows: MergeCursor)?

    init(of sstable: SSTableReader, in table: TableSchema, index: UInt32, _ store: ShardStore, _ factory: SummarizerFactory) {
        (self.sstable, self.table, self.index, files) = (sstable, table, index, store.files)
        foreign = sstable.statistics.tokens.map { TokenRange.subtract([$0], store.spans) } ?? []
        makeSummarizer = { [memory = store.options.postingMemory] in factory.make(table, sstable.statistics.entryCount, memory) }
    }

    /// Returns whether it is done. After an error, reports read the rows, and so meet any damage themselves.
    func step() -> Bool { (try? advance()) ?? true }

    private func advance() throws(StorageError) -> Bool {
        guard let (writer, rows) = build else { return try hasForeignKeys() ? true : begin() }
        var spent: Int = 0
        while try rows.next() {
            writer.add(key: rows.key, fragment: rows.value)
            spent += rows.key.count + rows.value.count
            if spent >= Self.stepSize { return false }
        }
        guard let (header, pages) = writer.finish(entryCount: sstable.statistics.entryCount) else { return true }
        try FileSummary.write(header, pages: pages, of: sstable, index: index, files.environment.fileSystem)
        summary = try? open()
        files.noteSummary(of: sstable, index: index, in: table)
        return true
    }

    /// After a change of their number, shards share an SSTable. Each would count all its rows.
    private func hasForeignKeys() throws(StorageError) -> Bool {
        let blocks: SequentialBlocks = SequentialBlocks(windowCount: 16 << 10)
        let cursor: SSTableCursor = SSTableCursor(sstable, source: blocks)
        defer { extendLifetime((cursor, blocks)) }
        for range in foreign {
            try KeyBounds(range).lower.withView { (key) throws(StorageError) in try cursor.seek(atOrAfter: key) }
            if cursor.isValid, range.contains(Key.token(of: cursor.key)) { return true }
        }
        return false
    }

    private func begin() -> Bool {
        summary = try? open()
        guard summary == nil, let summarizer = makeSummarizer() else { return true }
        let blocks: SequentialBlocks = SequentialBlocks(windowCount: 256 << 10)
        let source: SourceCursor = .sstable(SSTableCursor(sstable, source: blocks), blocks)
        let now: Int64 = files.environment.clock.secondsSinceEpoch()
        build = (SummaryWriter(summarizer), MergeCursor(sources: [source], lower: KeyBounds(.all).lower, upper: [], now: now))
        return false
    }

    private func open() throws(StorageError) -> FileSummary {
        try FileSummary(of: sstable, index: index, files.environment.fileSystem, fileNumber: files.manifest.takeFileNumber())
    }
}
