// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import Bytes
internal import ControlPlane
internal import Environment
import Model
internal import Node
import Storage

/// Passes the rows of a snapshot and of a table to a `RowComparison`: the table as it is, or once they are merged into it.
///
/// For a merge it reads the snapshot only where the table has rows or tombstones, so an empty table costs little.
final class SnapshotComparison: @unchecked Sendable {  // Owner: the restore, on one thread at a time.
    /// The least and the greatest timestamp among the table's writes and deletions.
    private(set) var earliest: Int64 = .max
    private(set) var latest: Int64 = .min

    private let snapshot: SavedTable
    private let table: TableSchema
    private let merge: RowTranslation?
    private let node: Node
    private var rows: RowComparison
    private var files: [SSTableReader] = []
    /// The first is used. A restore by links needs no other node, so it falls back to one replica.
    private var levels: [Consistency] = [.all, .quorum, .one]

    init(_ snapshot: SavedTable, with table: TableSchema, after merge: RowTranslation? = nil, on node: Node) {
        self.snapshot = snapshot
        self.table = table
        self.merge = merge
        self.node = node
        let now = node.environment.clock.secondsSinceEpoch()
        rows = RowComparison(saved: snapshot.table, present: merge?.source ?? table, now: now)
    }

    /// Stops once a saved row differs and there is a timestamp after `limit`.
    func run(limit: Int64 = .max) async throws -> RowComparison {
        for range in snapshot.tokens.map({ KeyBounds($0) }) {
            var next: [UInt8]? = range.lower
            while let key = next, rows.inserts + rows.updates == 0 || latest <= limit {
                let page = try await page(from: key)
                next = page.next.flatMap { range.upper.isEmpty || $0.lexicographicallyPrecedes(range.upper) ? $0 : nil }
                if page.mutation.isEmpty, merge != nil { continue }
                let bounds = KeyBounds(lower: key, upper: next ?? range.upper)
                try await node.readingFiles { [self] in try compare(page.mutation, in: bounds, $0) }
            }
        }
        return rows
    }

    private func page(from key: [UInt8]) async throws -> RowExport.Page {
        var export = RowExport(table, at: levels[0], on: node)
        export.includesPurgeable = true
        do { return try await export.page(from: key) } catch { if levels.count == 1 { throw error } }
        levels.removeFirst()
        return try await page(from: key)
    }

    private func compare(_ mutation: [UInt8], in bounds: KeyBounds, _ fileSystem: any FileSystem) throws {
        try MutationReader.forEachEntry(of: mutation) { (_, key, value) throws(MalformedBytes) in
            latest = max(latest, try EntryHeader.latestTimestamp(key: key, value: value))
        }
        earliest = min(earliest, try MutationReader.oldestTimestamp(in: mutation))
        if files.isEmpty { files = try snapshot.contents.files.map { try .open(fileSystem: fileSystem, path: $0.path) } }
        let present = try AnswerMerge.memtable(merge?.reversed.writes(of: mutation, sizeMax: .max).flatMap(\.mutation) ?? mutation)
        let old = cursor(in: bounds, of: files, adding: [])
        let new = cursor(in: bounds, of: merge == nil ? [] : files, adding: [.memtable(MemtableCursor(present), present)])
        var hasOld = try old.next()
        var hasNew = try new.next()
        while hasOld || hasNew {
            let order = !hasOld ? 1 : !hasNew ? -1 : old.key.compare(new.key)
            try rows.add(saved: order <= 0 ? old.value : .empty, present: order >= 0 ? new.value : .empty)
            if order <= 0 { hasOld = try old.next() }
            if order >= 0 { hasNew = try new.next() }
        }
    }

    private func cursor(in bounds: KeyBounds, of files: [SSTableReader], adding others: [SourceCursor]) -> MergeCursor {
        let sources = zip(files, snapshot.contents.files).map { reader, file -> SourceCursor in
            let blocks = UncachedBlocks()
            return .partial(SSTableCursor(reader, source: blocks), blocks, file.ranges)
        }
        return MergeCursor(sources: sources + others, lower: bounds.lower, upper: bounds.upper)
    }
}
