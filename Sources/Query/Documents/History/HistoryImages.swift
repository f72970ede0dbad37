// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Model
internal import Node

/// Rebuilds earlier versions of documents, by undoing their records from the stored version or from a checkpoint.
///
/// Each record has the checksum of the document that it left, so a write that has bypassed the history gives an error.
extension History {
    /// A document to rebuild as it was before its first record from `time` and `index` on.
    private struct Rewind: Sendable {
        let id: [UInt8]
        let time: Int64
        var index: UInt32 = 0
        /// It was read before any record is.
        let stored: DocumentRow
    }

    /// A document as it was, and whether any record had to be undone for that.
    typealias Rewound = (document: Document?, hasChanged: Bool)

    static let imageCountMax: Int = 256
    private static let concurrentScansMax: Int = 32

    /// Documents as they were at a closed time, given their rows as they were read since then.
    ///
    /// - Returns: those of the leading rows, one at least.
    func documents(
        _ rows: [(id: [UInt8], stored: DocumentRow)],
        of table: UUID,
        at time: Int64,
        _ operation: Operation
    ) async throws(DocumentError) -> [Rewound] {
        try await rewind(rows.map { Rewind(id: $0.id, time: time + 1, stored: $0.stored) }, of: table, operation)
    }

    /// `read`, with `before` and `after` in the records of some tables, or of all if that is nil. Its pages may be shorter.
    func readWithImages(
        after position: [UInt8],
        upTo time: Int64,
        of tables: Set<UUID>? = nil,
        _ operation: Operation
    ) async throws(DocumentError) -> (records: [HistoryRecord], next: [UInt8]?) {
        var (records, next) = try await read(after: position, upTo: time, operation)
        var size = 0
        for index in records.indices {
            guard size < operation.pageSize || index == 0 else { return (Array(records[..<index]), records[index - 1].position) }
            if !records[index].hasImages, tables?.contains(records[index].table) != false {
                try await addImages(to: &records[index...], operation) { _ in true }
            }
            size += records[index].size
        }
        return (records, next)
    }

    /// Gives the first record its images, and as many of the next wanted ones of its table as fit a page.
    ///
    /// - Parameter records: consecutive ones as far as that table is concerned, up to a closed time.
    func addImages(
        to records: inout ArraySlice<HistoryRecord>,
        _ operation: Operation,
        where isWanted: (HistoryRecord) -> Bool
    ) async throws(DocumentError) {
        guard let first = records.first else { return }
        let window = records.prefix(Self.imageCountMax)
        var room = operation.pageSize - window.reduce(0) { $0 + ($1.hasImages ? $1.size : 0) }
        var ids: [[UInt8]] = []
        var runs: [[UInt8]: [Int]] = [:]
        for index in window.indices.prefix(room > 0 ? .max : 1) where window[index].table == first.table {
            let id = window[index].id
            if runs[id] == nil {
                guard ids.isEmpty || !window[index].hasImages && isWanted(window[index]) else { continue }
                ids.append(id)
            }
            runs[id, default: []].append(index)
        }
        let rows = try await storedRows(ids, of: first.table, operation)
        let rewinds: [Rewind] = zip(ids, rows).map { id, row in
            let last = window[runs[id]?.last ?? window.startIndex]
            return Rewind(id: id, time: last.time, index: last.index + 1, stored: row)
        }
        func isCurrent(_ rewind: Rewind) -> Bool {
            let last = window[runs[rewind.id]?.last ?? window.startIndex]
            return last.kind == .delete || rewind.stored.version == last.time && last.isFollowed(by: rewind.stored.document)
        }
        let current = rewinds.map(isCurrent)
        var earlier = try await rewind(zip(rewinds, current).filter { !$1 }.map(\.0), of: first.table, operation)[...]
        for (rewind, isCurrent) in zip(rewinds, current) {
            guard room > 0 || rewind.id == first.id, isCurrent || !earlier.isEmpty else { return }
            let latest = isCurrent ? rewind.stored.document : earlier.removeFirst().document
            let run = runs[rewind.id] ?? []
            let filled = try await operation.run { [room] () throws(DocumentError) in
                try undo(run.map { window[$0] }, from: latest, sizeMax: room)
            }
            for (index, record) in zip(run, filled) {
                records[index] = record
                room -= record.size
            }
        }
    }

    /// The leading ones of a document's consecutive records with their images, one at least.
    private func undo(_ run: [HistoryRecord], from latest: Document?, sizeMax: Int) throws(DocumentError) -> [HistoryRecord] {
        var filled: ArraySlice<HistoryRecord> = []
        var size = 0
        var document = latest
        for var record in run.reversed() {
            try charge(64 + (document?.size ?? 0) / 16)
            guard record.addImages(after: document) else { throw lostImage(in: record.collection) }
            document = record.before
            filled.append(record)
            size += record.size
            while size > sizeMax, filled.count > 1 { size -= filled.removeFirst().size }
            // A slice keeps its whole array.
            if filled.startIndex > 0 { filled = Array(filled)[...] }
        }
        return filled.reversed()
    }

    /// The rows of leading documents. Those of a collection that is gone are empty, since their records may have all that is needed.
    private func storedRows(_ ids: [[UInt8]], of id: UUID, _ operation: Operation) async throws(DocumentError) -> [DocumentRow] {
        if let table = operation.node.schema.table(id: id) {
            do throws(DocumentError) {
                let fragments = try await operation.read(leading: ids.map(DocumentRow.key), of: table, at: .quorum)
                return try fragments.map { (fragment) throws(DocumentError) in try DocumentRow(fragment) }
            } catch {
                guard operation.node.schema.table(id: id) == nil else { throw error }
            }
        }
        return [DocumentRow(unversioned: nil)]
    }

    /// The documents of the leading rewinds, one at least if there is one.
    private func rewind(_ all: [Rewind], of table: UUID, _ operation: Operation) async throws(DocumentError) -> [Rewound] {
        var documents: [Rewound] = []
        var size = 0
        while documents.count < all.count, size < operation.pageSize {
            let wave = Array(all[documents.count...].prefix(Self.concurrentScansMax))
            // A write can be visible before the one that it replaces has reached a majority, which would leave a hole in its chain.
            if operation.proxy.showsPartsOfCommits, let latest = wave.map(\.stored.version).max(), latest > 0 {
                operation.node.clock.raise(to: latest)
                try await close(latest, operation)
            }
            for (rewind, page) in zip(wave, await firstPages(of: wave, of: table, operation)) where size < operation.pageSize {
                try operation.checkDeadline()
                var chain = try await self.chain(of: rewind, of: table, startingWith: page, operation)
                if chain.last?.isSelfContained != true, rewind.stored.version != 0, chain.last?.time != rewind.stored.version {
                    // The last write may not be confirmed, and so may lack its record. Or it has only raised the version.
                    operation.node.clock.raise(to: rewind.stored.version)
                    try await close(rewind.stored.version, operation)
                    chain = try await self.chain(of: rewind, of: table, startingWith: nil, operation)
                }
                let document = try await operation.run { () throws(DocumentError) -> Document? in
                    var document = rewind.stored.document
                    for var record in chain.reversed() {
                        try charge(64 + (document?.size ?? 0) / 16)
                        guard record.isSelfContained || record.addImages(after: document) else {
                            throw lostImage(in: record.collection)
                        }
                        document = record.before
                    }
                    return document
                }
                documents.append((document, !chain.isEmpty))
                size += document?.size ?? 0
            }
        }
        return documents
    }

    /// Reads small pages together. One is nil if it failed or had a large row.
    private func firstPages(of wave: [Rewind], of table: UUID, _ operation: Operation) async -> [ScanPage?] {
        guard wave.count > 1 else { return [nil] }
        let ahead = Operation(readingAheadOf: operation)
        return await withTaskGroup(of: (Int, ScanPage?).self) { group in
            for (index, rewind) in wave.enumerated() {
                let request = request(for: keys(of: rewind, of: table), rowsMax: 8)
                group.addTask {
                    (index, try? await ahead.reading { (proxy) throws(ProxyError) in try await proxy.scan(request) })
                }
            }
            var pages = [ScanPage?](repeating: nil, count: wave.count)
            for await (index, page) in group { pages[index] = page }
            return pages
        }
    }

    /// The records to undo: up to the stored version, or to the first that needs no later one.
    private func chain(
        of rewind: Rewind,
        of table: UUID,
        startingWith firstPage: ScanPage?,
        _ operation: Operation
    ) async throws(DocumentError) -> [HistoryRecord] {
        var records: [HistoryRecord] = []
        var known = firstPage
        var rest: KeyBounds? = keys(of: rewind, of: table)
        while let bounds = rest, bounds.lower.lexicographicallyPrecedes(bounds.upper) {
            let request = request(for: bounds, rowsMax: 8 + 4 * records.count)
            let page =
                if let page = known.take() { page } else {
                    try await operation.reading { (proxy) throws(ProxyError) in try await proxy.scan(request) }
                }
            for row in page.rows {
                let record = try row.fragment.withView { (fragment) throws(DocumentError) in
                    try HistoryRecord(fragment, of: rewind.id)
                }
                guard let record, record.table == table else { continue }
                records.append(record)
                if record.isSelfContained { return records }
            }
            rest = page.remaining
        }
        return records
    }

    private func keys(of rewind: Rewind, of table: UUID) -> KeyBounds {
        func key(_ time: Int64, _ index: UInt32) -> [UInt8] {
            var key = ByteWriter(capacity: 2 * rewind.id.count + 64)
            DocumentRow.key(rewind.id).withView {
                HistoryHeader.appendKey(partition: Key.partition(of: $0), table: table, time: time, index: index, to: &key)
            }
            return key.array
        }
        // Later records may be incomplete. Without a version, the row's deletion was purged or its collection is gone.
        let end: Int64 = rewind.stored.version == 0 ? .max : max(rewind.stored.version, rewind.time)
        return KeyBounds(lower: key(rewind.time, rewind.index), upper: key(end, .max))
    }

    private func request(for bounds: KeyBounds, rowsMax: Int) -> ScanRequest {
        var request = ScanRequest(table, at: .quorum, bounds: bounds)
        request.rowsMax = rowsMax
        request.bytesMax = 64 << 10
        return request
    }

    private func lostImage(in collection: String) -> DocumentError {
        let name = ExtendedJSON.quoted("\(database).\(collection)")
        return ChangeLog.lost("an earlier version of a document of \(name) is gone: its collection was dropped or restored")
    }
}
