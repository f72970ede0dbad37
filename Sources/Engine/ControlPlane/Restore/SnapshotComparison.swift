// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
package import Model
package import Node
package import Storage

/// Counts how a table differs from a snapshot's rows: as it is, or once they are merged into it.
///
/// It reads the snapshot only where the table has rows or tombstones, so an empty table costs little.
package final class SnapshotComparison: @unchecked Sendable {  // Owner: the restore, on one thread at a time.
    /// The saved rows that would be missing, those that would have other values, and the rows that only the table has.
    package private(set) var deleted: Int = 0
    package private(set) var changed: Int = 0
    package private(set) var added: Int = 0
    /// The least and the greatest timestamp among the table's writes and deletions.
    package private(set) var earliest: Int64 = .max
    package private(set) var latest: Int64 = .min

    private let contents: SnapshotContents
    private let translation: RowTranslation
    private let node: Node
    private var files: [SSTableReader] = []
    /// The first is used. A restore by links needs no other node, so it falls back to one replica.
    private var levels: [Consistency] = [.all, .quorum, .one]

    package init(_ contents: SnapshotContents, _ translation: RowTranslation, on node: Node) {
        self.contents = contents
        self.translation = translation
        self.node = node
    }

    /// Stops once a saved row differs and there is a timestamp after `limit`.
    package func run(tokens: [TokenRange], merging: Bool, limit: Int64 = .max) async throws {
        for range in tokens.map({ KeyBounds($0) }) {
            var next: [UInt8]? = range.lower
            while let key = next, deleted + changed == 0 || latest <= limit {
                let page = try await page(from: key)
                next = page.next.flatMap { range.upper.isEmpty || $0.lexicographicallyPrecedes(range.upper) ? $0 : nil }
                if page.mutation.isEmpty { continue }
                let bounds = KeyBounds(lower: key, upper: next ?? range.upper)
                try await node.readingFiles { [self] _ in try compare(page.mutation, in: bounds, merging: merging) }
            }
        }
    }

    private func page(from key: [UInt8]) async throws -> RowExport.Page {
        while true {
            var export = RowExport(translation.target, at: levels[0], on: node)
            export.includesPurgeable = true
            do {
                return try await export.page(from: key)
            } catch {
                guard levels.count > 1 else { throw error }
                levels.removeFirst()
            }
        }
    }

    private func compare(_ mutation: [UInt8], in bounds: KeyBounds, merging: Bool) throws {
        try MutationReader.forEachEntry(of: mutation) { (_, key, value) throws(MalformedBytes) in try noteTimestamps(key, value) }
        if files.isEmpty {
            files = try contents.files.map { try SSTableReader.open(fileSystem: node.environment.fileSystem, path: $0.path) }
        }
        let present = try AnswerMerge.memtable(translation.reversed.writes(of: mutation, sizeMax: .max).flatMap(\.mutation))
        let saved = cursor(in: bounds, of: files, adding: [])
        let merged = cursor(in: bounds, of: merging ? files : [], adding: [.memtable(MemtableCursor(present), present)])
        let now = node.environment.clock.secondsSinceEpoch()
        var wanted = ByteWriter()
        var found = ByteWriter()
        var order = 0
        while true {
            if order <= 0 { try readLiveRow(from: saved, at: now, into: &wanted) }
            if order >= 0 { try readLiveRow(from: merged, at: now, into: &found) }
            if wanted.count + found.count == 0 { return }
            order = wanted.count == 0 ? 1 : found.count == 0 ? -1 : Int(saved.key.compare(merged.key))
            if order < 0 { deleted += 1 }
            if order > 0 { added += 1 }
            if order == 0, wanted.view.compare(found.view) != 0 { changed += 1 }
        }
    }

    private func cursor(in bounds: KeyBounds, of files: [SSTableReader], adding others: [SourceCursor]) -> MergeCursor {
        let sources = zip(files, contents.files).map { reader, file -> SourceCursor in
            let blocks = UncachedBlocks()
            return .partial(SSTableCursor(reader, source: blocks), blocks, file.ranges)
        }
        return MergeCursor(sources: sources + others, lower: bounds.lower, upper: bounds.upper)
    }

    /// Writes the visible part of the next live row in a canonical form, and nothing at the end.
    private func readLiveRow(from cursor: MergeCursor, at now: Int64, into row: inout ByteWriter) throws {
        let table = contents.table
        row.removeAll()
        while row.count == 0, try cursor.next() {
            var fragment = try RowFragment(cursor.value)
            if let liveness = fragment.liveness, liveness.isLive(at: now) { row.appendSignedVarint(liveness.expiry) }
            while var cell = try fragment.nextCell() {
                let isVisible = cell.column >= table.nextColumnID || table.holdsColumn[Int(cell.column)]
                guard isVisible, cell.isLive(at: now), !table.dropTimes.hides(cell) else { continue }
                cell.flags.remove(.baseTimestamp)
                RowEncoder.append(cell, base: 0, to: &row)
            }
        }
    }

    private func noteTimestamps(_ key: ByteView, _ value: ByteView) throws(MalformedBytes) {
        func note(_ timestamp: Int64?) {
            earliest = min(earliest, timestamp ?? .max)
            latest = max(latest, timestamp ?? .min)
        }
        if value[0] & EntryHeader.marker != 0 { return note(try RangeDeletion(start: key, value: value).deletion.timestamp) }
        if value[0] & EntryHeader.partitionDeletion != 0 { return note(try EntryHeader.readPartitionDeletion(value).timestamp) }
        var fragment = try RowFragment(value)
        note(fragment.liveness?.timestamp)
        note(fragment.deletion?.timestamp)
        while let cell = try fragment.nextCell() { note(cell.timestamp) }
    }
}
