// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Environment
internal import Model

/// Runs one statement on both sides and merges the rows, a page at a time. It holds one page of each side.
struct RowComparison: Sendable {
    /// What one step has found.
    struct Findings {
        /// The rows of the source.
        var rowCount: Int = 0
        var extraRowCount: Int = 0
        var byteCount: Int = 0
        var hasRowWithoutValues: Bool = false
        /// In the source's new page, if it is wanted.
        var latestWrite: Int64?
        /// The rows that differ, perhaps only because a write was in flight.
        var suspects: [ComparedTable.RowKey] = []
        /// The size of a page that was served after a larger one was refused.
        var shrunkPageSize: Int?

        func pageSize(after size: Int, atMost limit: Int) -> Int {
            let count = rowCount + extraRowCount
            return count == 0 ? size : max(1, min(limit, size * 4, RowComparison.pageBytes * count / byteCount))
        }
    }

    private struct Cursor: Sendable {
        let cluster: ComparedCluster
        var cells: [UInt8] = []
        var offset: Int = 0
        var rowsLeft: Int = 0
        var pagingState: [UInt8]?
        var hasMorePages: Bool = true
        /// When the page was requested and received, in nanoseconds.
        var readTime: ClosedRange<Int> = 0...0
        var shrunkPageSize: Int?

        var needsPage: Bool { rowsLeft == 0 && hasMorePages }

        func row(in page: ByteView, cellCount: Int) -> ByteView? {
            guard rowsLeft > 0 else { return nil }
            var end = offset
            for _ in 0..<cellCount { end += 4 + max(0, Int(page.loadBigEndian(end, as: Int32.self))) }
            return page[offset..<end]
        }

        mutating func skip(_ rows: ByteView, count: Int = 1) {
            offset += rows.count
            rowsLeft -= count
        }
    }

    /// In seconds. TTLs are rounded to a second, and the clocks of two clusters are never quite the same.
    static let expiryTolerance: Int = 2
    /// For the pages of both sides together.
    private static let pageBytes: Int = 2 << 20

    private let table: ComparedTable
    private let statement: String
    private var values: BoundValues = .none
    private var source: Cursor
    private var target: Cursor
    /// Every row repeats the static columns, which should count once.
    private var lastStaticSuspect: ComparedTable.RowKey = []

    init(_ statement: String, of table: ComparedTable, _ source: ComparedCluster, _ target: ComparedCluster) {
        self.table = table
        self.statement = statement
        self.source = Cursor(cluster: source)
        self.target = Cursor(cluster: target)
    }

    init(partition: ComparedTable.RowKey, of table: ComparedTable, _ source: ComparedCluster, _ target: ComparedCluster) {
        self.init(table.statement(forPartition: partition), of: table, source, target)
        values = BoundValues(partition)
    }

    var isAtEnd: Bool { [source, target].allSatisfy { $0.rowsLeft == 0 && !$0.hasMorePages } }

    /// A TTL is the time left when its page was read, so those of the same expiry differ by the time between the reads.
    private var drift: ClosedRange<Int> {
        let least = (target.readTime.lowerBound - source.readTime.upperBound) / 1_000_000_000
        let most = (target.readTime.upperBound - source.readTime.lowerBound) / 1_000_000_000
        return (least - Self.expiryTolerance)...(most + Self.expiryTolerance)
    }

    /// Reads one row on both sides, and says how it differs; nil if it does not.
    static func difference(
        at key: ComparedTable.RowKey,
        of table: ComparedTable,
        _ source: ComparedCluster,
        _ target: ComparedCluster
    ) async throws -> String? {
        var read = RowComparison(table.statement(for: key), of: table, source, target)
        read.values = BoundValues(key)
        while read.source.needsPage || read.target.needsPage { try await read.fetch(pageSize: 1) }
        let isStatic = table.isStatic(key)
        return read.source.cells.withView { original in
            read.target.cells.withView { copy in
                let found = table.differences(original, copy, inStatics: isStatic, drift: read.drift)
                // The rows of a partition that one side lacks have their own keys.
                if isStatic, table.hasStatics, found.isEmpty { return nil }
                // Reading a part of a key, as a compact table may have, can return another row.
                let order =
                    original.isEmpty || copy.isEmpty
                    ? copy.count - original.count : isStatic ? 0 : table.order(original, copy, sortsKeys: true)
                guard order == 0 else { return order < 0 ? "is missing in the target" : "is only in the target" }
                return found.isEmpty ? nil : "differs in \(found.joined(separator: ", "))"
            }
        }
    }

    /// Fetches the pages that are due, and compares rows until one side needs another.
    mutating func step(pageSize: Int, findsLatestWrite: Bool = false) async throws -> Findings {
        let isNewPage = source.needsPage
        try await fetch(pageSize: pageSize)
        let pages = (source.cells, target.cells)
        let before = (rows: source.rowsLeft, bytes: source.offset + target.offset)
        var findings = pages.0.withView { originals in pages.1.withView { merge(originals, $0) } }
        findings.hasRowWithoutValues = isNewPage && pages.0.withView { table.hasRowWithoutValues($0) }
        if isNewPage, findsLatestWrite {
            // A time in the future says nothing of how recently the source has been written to.
            let limit = source.cluster.clock.microsecondsSinceEpoch() + RepairPlan.clockSkew
            findings.latestWrite = pages.0.withView { table.latestWrite(in: $0, upTo: limit) }
        }
        findings.rowCount = before.rows - source.rowsLeft
        findings.byteCount = source.offset + target.offset - before.bytes
        findings.shrunkPageSize = [source.shrunkPageSize.take(), target.shrunkPageSize.take()].compactMap(\.self).min()
        return findings
    }

    private mutating func merge(_ originals: ByteView, _ copies: ByteView) -> Findings {
        var findings = Findings()
        let drift = drift
        let rest = originals.dropFirst(source.offset)
        if drift.contains(0), rest.equals(copies.dropFirst(target.offset)) {
            source.skip(rest, count: source.rowsLeft)
            target.skip(rest, count: target.rowsLeft)
        }
        while !source.needsPage, !target.needsPage {
            var original = source.row(in: originals, cellCount: table.cellCount)
            var copy = target.row(in: copies, cellCount: table.cellCount)
            if let first = original, let second = copy, !(drift.contains(0) && first.equals(second)) {
                let order = table.order(first, second)
                if order < 0 { copy = nil }
                if order > 0 { original = nil }
                if order == 0 { compare(first, second, drift, &findings) }
            }
            guard let row = original ?? copy else { break }
            if original == nil || copy == nil { findings.suspects.append(table.key(of: row)) }
            if let original { source.skip(original) } else { findings.extraRowCount += 1 }
            if let copy { target.skip(copy) }
        }
        return findings
    }

    private mutating func compare(_ original: ByteView, _ copy: ByteView, _ drift: ClosedRange<Int>, _ findings: inout Findings) {
        if !table.differences(original, copy, inStatics: false, drift: drift).isEmpty {
            findings.suspects.append(table.key(of: original))
        }
        guard !table.differences(original, copy, inStatics: true, drift: drift).isEmpty else { return }
        let partition = table.key(of: original, isStatic: true)
        if partition != lastStaticSuspect { findings.suspects.append(partition) }
        lastStaticSuspect = partition
    }

    private mutating func fetch(pageSize: Int) async throws {
        let current = self
        async let originals = current.filled(current.source, pageSize: pageSize)
        target = try await filled(target, pageSize: pageSize)
        source = try await originals
    }

    private func filled(_ cursor: Cursor, pageSize: Int) async throws -> Cursor {
        guard cursor.needsPage else { return cursor }
        let cluster = cursor.cluster
        var parameters = QueryParameters(
            consistency: cluster.consistency,
            values: values,
            pageSize: Int32(pageSize),
            pagingState: cursor.pagingState
        )
        let start = Int(cluster.clock.monotonicNanoseconds())
        let page = try await cluster.page(statement, shrinking: &parameters)
        guard page.metadata.columnCount == table.cellCount else {
            throw ImportError.failure("\(cluster.name) returned \(page.metadata.columnCount) columns instead of \(table.cellCount)")
        }
        return Cursor(
            cluster: cluster,
            cells: page.cells,
            rowsLeft: page.rowCount,
            pagingState: page.metadata.pagingState,
            hasMorePages: page.metadata.pagingState != nil,
            readTime: start...Int(cluster.clock.monotonicNanoseconds()),
            shrunkPageSize: parameters.pageSize.flatMap { $0 < pageSize ? Int($0) : nil }
        )
    }
}
