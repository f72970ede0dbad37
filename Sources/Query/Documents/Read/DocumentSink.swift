// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Environment
internal import Node
internal import Storage

/// Filters the rows of one token range where they are stored, and copies or groups the matches.
final class DocumentSink: ScanProgram, @unchecked Sendable {  // Owner: the shard that reads a page, and between pages the task.
    /// What one page came to.
    ///
    /// Between nodes it is a document `{matches, recordIDs}`, followed by the documents.
    struct Output {
        var documents: [Document] = []
        var matchCount: Int = 0
    }

    /// Simple filters and groups of a document up to this size are not metered.
    static let smallSize: Int = 8 << 10

    private static let smallGroupsSize: Int = 64 << 10

    /// A page ends after this many matches.
    var wanted: Int = .max
    /// A page ends when it has copied this many bytes.
    var sizeMax: Int
    /// How many more turns of its shard a replica's page may take.
    var extraTurns: Int = 0
    /// The matches that it excludes are counted, but not copied.
    var cutoff: SortCutoff?
    /// If set, copies have only these fields.
    var fields: NameList?
    private var projected: ByteWriter = ByteWriter(capacity: 0)
    /// Rows outside it are passed over.
    private let window: IDWindow?
    /// With a window, the matches that are not in `output` yet.
    private var pack: DocumentPack?
    private let filter: StoredFilter
    private let groups: PartialGroups?
    private let operation: Operation
    private let isSimple: Bool
    private var output: Output = Output()
    /// The page's documents that are left to `takeDeferred`, since they took too long on the shard.
    private var deferred: ArraySlice<Document> = []
    /// Whether the first of them has matched, and the groups may have a part of it.
    private var isMatchKnown: Bool = false
    private var hasTime: Bool = true
    private var (rowCount, size): (Int, Int) = (0, 0)
    private var pageStart: UInt64 = 0
    private var areGroupsFull: Bool = false
    private var failure: DocumentError?
    /// Cheaper to test for each row than `failure`.
    private var hasFailed: Bool = false
    /// Makes the documents if the rows are those of a CQL table.
    var projector: RowProjector?
    /// Set if it folds a whole time series collection.
    private var summaries: (report: SeriesReport, isCompared: Bool)?

    /// - Parameters:
    ///   - filter: which documents match.
    ///   - fold: what to make of them; nil to copy them.
    ///   - share: how many sinks the scan has at once.
    ///   - window: which rows to look at; nil for all.
    ///   - operation: has the deadline.
    init(_ filter: Filter, _ fold: GroupFold?, share: Int, window: IDWindow? = nil, _ operation: Operation) {
        self.window = window
        pack = window.map { _ in DocumentPack(size: (1 << 20) / share) }
        self.filter = StoredFilter(filter)
        self.operation = operation
        groups = fold.map { PartialGroups($0, share: share) }
        sizeMax = max((2 << 20) / share, 128 << 10)
        isSimple = self.filter.isSimple && fold?.isSimple ?? true
    }

    /// The files outside the window need not be read.
    var ids: IDRange { window?.ids ?? .all }

    func take(key: ByteView, fragment: ByteView) -> Bool {
        guard !hasFailed else { return false }
        do throws(DocumentError) {
            guard window?.contains(row: key, fragment) != false else { return true }
            let document =
                if let projector { try projector.document(key: key, fragment: fragment) } else { DocumentRow.record(in: fragment) }
            guard let bytes = document else { return true }
            let isCheap: Bool = isSimple && bytes.count <= Self.smallSize
            // Rows that replicas have sent keep coming after the page's time is up.
            let mayCompute: Bool = deferred.isEmpty && (hasTime || isCheap)
            if bytes.count > Self.smallSize || rowCount & (isSimple ? 63 : 15) == 0 { hasTime = try checkTime() }
            rowCount += 1
            var isDone: Bool = mayCompute
            if mayCompute, isCheap {
                try add(bytes)
            } else if mayCompute {
                isDone = try operation.finishes { () throws(DocumentError) in try add(bytes) }
            }
            if !isDone {
                deferred.append(Document(record: bytes))
                size += bytes.count
            }
            return hasTime && !areGroupsFull && size < sizeMax && output.matchCount + deferred.count < wanted
        } catch {
            // The details may borrow from the row.
            (failure, hasFailed) = (DocumentError(error.code, error.message), true)
            return false
        }
    }

    /// If `Work` stops it, it is called again with the same document.
    @inline(__always)
    private func add(_ record: ByteView) throws(DocumentError) {
        let (document, recordKey) = RecordKey.split(record)
        if !isMatchKnown, try !filter.matches(document) { return }
        if let groups {
            isMatchKnown = true
            areGroupsFull = try !groups.add(Document(borrowing: document), recordKey: recordKey)
            isMatchKnown = false
        } else if pack != nil || cutoff?.excludes(Document(borrowing: document), recordKey: recordKey) != true {
            fields?.write(fieldsOf: document, recordKey: recordKey, to: &projected)
            copy(fields == nil ? record : projected.view)
            projected.removeAll(keepingAtMost: Self.smallSize)
        }
        output.matchCount += 1
    }

    @inline(__always)
    private func copy(_ record: ByteView) {
        size += record.count
        guard pack != nil else { return output.documents.append(Document(record: record)) }
        pack?.append(record)
        if pack?.isFull == true { endPack() }
    }

    private func endPack() { if let full = pack?.take() { output.documents.append(full) } }

    /// Finishes a page off the shard.
    ///
    /// Call it before `takeOutput`.
    func takeDeferred() async throws(DocumentError) {
        guard !deferred.isEmpty else { return }
        try await operation.context.computeOffShard {
            while let document = deferred.first {
                let held: Int = Work.held
                try add(document.record)
                deferred.removeFirst()
                Work.hold(held)
                if let groups, exchange(&areGroupsFull, with: false) {
                    output.documents += try Work.unmetered(groups.drain)
                }
            }
        }
        deferred = []
    }

    private func checkTime() throws(DocumentError) -> Bool {
        try operation.checkDeadline()
        let now: UInt64 = operation.runtime.clock.monotonicNanoseconds()
        if rowCount == 0 { pageStart = now }
        return now - pageStart < Work.slice
    }

    /// Call it after each page.
    ///
    /// Groups come only when they fill their memory, or in the end.
    func takeOutput(isLast: Bool = false) throws(DocumentError) -> Output {
        if let failure { throw failure }
        endPack()
        if let groups, isLast || areGroupsFull { output.documents += try groups.drain() }
        defer { (output, rowCount, size, areGroupsFull, hasTime) = (Output(), 0, 0, false, true) }
        return output
    }

    /// `takeOutput` for a task, which drains many groups off the shard.
    func drainOutput(isLast: Bool = false) async throws(DocumentError) -> Output {
        guard isLast || areGroupsFull, groups?.size ?? 0 > Self.smallGroupsSize else { return try takeOutput(isLast: isLast) }
        return try await operation.context.computeOffShard(isRepeatable: false) {
            try Work.unmetered { try takeOutput(isLast: isLast) }
        }
    }

    var outputSize: Int { size }

    func beginTurn() -> Bool {
        guard extraTurns > 0, resume() else { return false }
        extraTurns -= 1
        return true
    }

    func resume() -> Bool {
        rowCount = 0
        hasTime = true
        operation.beginReplicaTurn()
        return !hasFailed && deferred.isEmpty && !areGroupsFull && load < 1
    }

    var load: Double { Double(groups?.size ?? size) / Double(sizeMax) }

    func finish() -> [UInt8]? {
        // The coordinator can leave its shard, and so gets the rows instead.
        guard deferred.isEmpty, let output = try? takeOutput(isLast: true) else { return nil }
        var builder = DocumentBuilder(capacity: 32)
        builder.append("matches", .integer(output.matchCount))
        if output.documents.contains(where: { $0.recordID != nil }) {
            builder.append("recordIDs", .array(output.documents.map { .int64($0.recordID ?? 0) }))
        }
        let header = builder.finish()
        var bytes: [UInt8] = []
        bytes.reserveCapacity(output.documents.reduce(header.size) { $0 + $1.size })
        withExtendedLifetime(header) { bytes += header.bytes.buffer }
        for document in output.documents { withExtendedLifetime(document) { bytes += document.bytes.buffer } }
        return bytes
    }
}

extension DocumentSink: SummaryProgram {
    var wantsSummaries: Bool { summaries != nil }
    var isCompared: Bool { summaries?.isCompared == true }

    /// Makes it the program of a `SummaryFold`, which has no pages: only the memory of its groups limits it.
    func takeSummaries(for report: SeriesReport, isCompared: Bool) { (summaries, sizeMax) = ((report, isCompared), .max) }

    func use(of outline: [UInt8]) -> SummaryUse? {
        guard let reading = summaries?.report.reading(of: outline) else { return nil }
        return SummaryUse(pages: reading.pages) { [self] in (try? take(page: $0, by: reading)) ?? false }
    }

    /// False if the groups are full, or an entry takes too long. The scan of the rows that follows also meets any error again.
    private func take(page: ByteView, by reading: SeriesReport.Reading) throws -> Bool {
        try operation.checkDeadline()
        var entries: ByteReader = ByteReader(page)
        while !entries.isAtEnd, !areGroupsFull {
            let entry: SummaryEntry = try reading.nextEntry(&entries)
            if isSimple {
                try add(entry, by: reading)
            } else if try !operation.finishes({ () throws(DocumentError) in try add(entry, by: reading) }) {
                return false
            }
        }
        return !areGroupsFull
    }

    private func add(_ entry: SummaryEntry, by reading: SeriesReport.Reading) throws(DocumentError) {
        guard try filter.matches(entry.sample) else { return }
        areGroupsFull = try groups?.add(entry, by: reading) != true
        output.matchCount += entry.rowCount
    }

    func joining(_ outputs: [[UInt8]]) -> [UInt8]? {
        guard let parts = try? outputs.map({ try Output($0, isOwn: true) }) else { return nil }
        output = Output(documents: parts.flatMap(\.documents), matchCount: parts.reduce(0) { $0 + $1.matchCount })
        return finish()
    }
}

extension DocumentSink.Output {
    /// Reads what a replica's `finish` gave.
    ///
    /// - Parameters:
    ///   - isOwn: whether this node is that replica. Its documents were validated before they were stored.
    ///   - sharesBuffer: whether the caller drops all the documents together.
    init(_ bytes: [UInt8], isOwn: Bool = false, sharesBuffer: Bool = false) throws(DocumentError) {
        let all: [Document] = try bytes.withView { (view) throws(DocumentError) in
            guard isOwn || sharesBuffer else { return try Document.sequence(validating: view) }
            return try Self.documents(in: view, isTrusted: isOwn, lentBy: sharesBuffer ? DocumentLender(keeping: bytes) : nil)
        }
        // Copies, so that a document that is kept does not hold its whole page.
        if let ids = all.first?["recordIDs"]?.asArray, ids.count == all.count - 1 {
            documents = zip(all.dropFirst(), ids).map { $0.with(recordID: $1.asExactInt64) }
        } else {
            documents = all.dropFirst().map { sharesBuffer || isOwn ? $0 : $0.detached }
        }
        matchCount = Int(Int32(clamping: all.first?["matches"]?.asExactInt64 ?? 0))
    }

    /// Reads documents that follow each other. Without a lender, each is copied into a buffer of its own.
    private static func documents(
        in bytes: ByteView,
        isTrusted: Bool,
        lentBy lender: DocumentLender?
    ) throws(DocumentError) -> [Document] {
        var documents: [Document] = []
        var rest = bytes
        while !rest.isEmpty {
            let part = try Validator.lengthPrefixed(rest)
            if !isTrusted { try Validator.validate(part) }
            documents.append(lender?.lend(part) ?? Document(trusted: part))
            rest = rest.dropFirst(part.count)
        }
        return documents
    }
}
