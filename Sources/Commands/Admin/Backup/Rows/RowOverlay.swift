// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import BackupData
internal import Bytes
import Environment
import Foundation
import Model

/// Rows that take the place of those of a scan or backup, sorted by key in bounded memory.
///
/// What exceeds the memory goes to sorted runs in files of `TMPDIR`, which have no names once they are written.
final class RowOverlay {
    /// Which of the rows that are added for one key counts.
    enum Direction {
        /// The first: the rows are those from before each write, and undo the writes.
        case backward
        /// The last: the rows are those from after each write, and repeat the writes.
        case forward
    }

    /// Sorted entries of one table: those in memory, and then blocks of a file.
    private struct Run {
        /// Its index in the table; `Int.max` for the pending rows.
        let age: Int
        var entries: ArraySlice<Entry> = []
        var file: (any ReadableFile)?
        var blocks: ArraySlice<Range<Int>> = []

        var key: [UInt8] { entries.first?.key ?? [] }

        /// Reads the next block if need be, and returns whether there is an entry.
        mutating func fill() throws -> Bool {
            guard entries.isEmpty, let range = blocks.popFirst(), let file else { return !entries.isEmpty }
            var bytes = [UInt8](repeating: 0, count: range.count)
            _ = try bytes.withUnsafeMutableBytes { try file.read(at: range.lowerBound, into: $0) }
            entries = try bytes.decodeAll(Entry.init(from:))[...]
            return true
        }
    }

    private struct Table {
        /// The oldest first.
        var runs: [Run] = []
        /// Newer than the runs.
        var pending: [[UInt8]: [UInt8]] = [:]
        var pendingSize: Int = 0
        /// Grows with each change.
        var version: Int = 0
    }

    private static let blockSize: Int = 32 << 10
    private static let memoryMax: Int = 16 << 20

    private let direction: Direction
    /// By table id.
    private var tables: [Model.UUID: Table] = [:]
    private var pendingSize: Int = 0

    init(_ direction: Direction) { self.direction = direction }

    /// An empty value stands for no row.
    func add(_ entry: Entry, to table: TableSchema) throws {
        let old = tables[table.id]?.pending[entry.key]
        guard old == nil || direction == .forward else { return }
        let value = try old.map { try Self.replacing($0, by: entry.value, in: table) } ?? entry.value
        // A dictionary and two arrays take about this much more than their bytes.
        let growth = old.map { value.count - $0.count } ?? entry.size + 128
        tables[table.id, default: Table()].pending[entry.key] = value
        tables[table.id]?.pendingSize += growth
        tables[table.id]?.version += 1
        pendingSize += growth
        guard pendingSize > Self.memoryMax else { return }
        try spill(Array(tables.keys))
        // Otherwise malloc keeps this much for each thread on which the task has run.
        Heap.trim()
    }

    func hasRows(of table: TableSchema) -> Bool { tables[table.id] != nil }

    /// The keys of a table's rows, also of those that stand for no row.
    func keys(of table: TableSchema) -> SortedKeys {
        var changes = Reader(overlay: self, table: table)
        return SortedKeys { try changes.pop()?.key }
    }

    /// The entries of `base` under the rows of a table. Rows may be added whenever `base` is called.
    ///
    /// Going backward it returns only live rows, since later deletions of ranges and partitions would hide earlier rows.
    func applied(to base: EntryReader, of table: TableSchema) -> EntryReader {
        var changes = Reader(overlay: self, table: table)
        let now = SystemClock().secondsSinceEpoch()
        func next() async throws -> Entry? {
            if let own = try await base.next(if: { try !$0.isRow || changes.pass($0.key) }) { return own }
            guard var change = try changes.pop() else { return nil }
            while let old = try await base.next(if: { $0.hasKey(of: change) }) {
                change.value = try Self.replacing(old.value, by: change.value, in: table)
            }
            // A document that has left its capped collection has lost its place in the order.
            if direction == .backward, table.isCapped, try Self.positionCell(in: change.value, of: table) == nil {
                change.value = []
            }
            return change
        }
        return EntryReader { [direction] in
            while let entry = try await next() {
                if direction == .forward ? !entry.value.isEmpty : try entry.isLive(at: now) { return entry }
            }
            return nil
        }
    }

    /// The row `new`. In a capped collection it gets the position of `old`, which the record of an update lacks.
    private static func replacing(_ old: [UInt8], by new: [UInt8], in table: TableSchema) throws -> [UInt8] {
        guard table.isCapped, try Entry(key: [], value: new).isLive(at: 0) else { return new }
        return try positionCell(in: new, of: table) == nil ? new + (positionCell(in: old, of: table) ?? []) : new
    }

    /// The encoded cell, with its own timestamp. It is the last of its row.
    private static func positionCell(in row: [UInt8], of table: TableSchema) throws -> [UInt8]? {
        guard !row.isEmpty else { return nil }
        return try row.withView { view in
            var fragment = try RowFragment(view)
            while let cell = try fragment.nextCell() {
                guard cell.column == table.column(TableSchema.positionColumnName)?.id else { continue }
                return [UInt8].encoded { RowEncoder.append(cell, base: .min, to: &$0) }
            }
            return nil
        }
    }

    private func sortedPending(_ id: Model.UUID) -> [Entry] {
        (tables[id]?.pending ?? [:]).map { Entry(key: $0.key, value: $0.value) }.sorted { Entry.order($0.key, $1.key) < 0 }
    }

    private func spill(_ ids: [Model.UUID]) throws {
        let path = BackupLocation.temporaryPath(for: "restore")
        let fileSystem = POSIXFileSystem()
        let output = try fileSystem.create(path)
        defer {
            output.close()
            try? fileSystem.remove(path)
        }
        _ = try fileSystem.makePrivate(path)
        var blocks: [Model.UUID: [Range<Int>]] = [:]
        var block = ByteWriter()
        for id in ids {
            let entries = sortedPending(id)
            for (index, entry) in entries.enumerated() {
                entry.encode(to: &block)
                guard block.count >= Self.blockSize || index == entries.count - 1 else { continue }
                blocks[id, default: []].append(output.size..<output.size + block.count)
                try output.append(block.view)
                block.removeAll()
            }
        }
        let file = try fileSystem.open(path)
        for (id, ranges) in blocks {
            guard let old = tables[id] else { continue }
            pendingSize -= old.pendingSize
            let run = Run(age: old.runs.count, file: file, blocks: ranges[...])
            tables[id] = Table(runs: old.runs + [run], version: old.version + 1)
        }
    }

    /// Merges the runs and the pending rows of a table.
    private struct Reader {
        let overlay: RowOverlay
        let table: TableSchema
        /// Rows that are added up to this key come too late, and are not needed: the scan has read them before their change.
        var passed: [UInt8] = []
        /// By descending key, and then by descending age.
        var queue: [Run] = []
        var runCount: Int = 0
        var version: Int?

        /// Moves on to a key of the scan, and returns false if a row with that key or a lower one must be taken first.
        mutating func pass(_ key: [UInt8]) throws -> Bool {
            try refresh()
            if let run = queue.last, Entry.order(run.key, key) <= 0 { return false }
            passed = key
            return true
        }

        mutating func pop() throws -> Entry? {
            try refresh()
            var row: Entry?
            while row == nil || queue.last?.key == row?.key, var run = queue.popLast(), let entry = run.entries.popFirst() {
                try enqueue(&run)
                if let older = row, overlay.direction == .forward {
                    row?.value = try replacing(older.value, by: entry.value, in: table)
                }
                row = row ?? entry
            }
            passed = row?.key ?? passed
            return row
        }

        private mutating func refresh() throws {
            guard version != overlay.tables[table.id]?.version else { return }
            // The pending rows are sorted again after each page of a scan, so they must be few.
            if version != nil, overlay.tables[table.id]?.pendingSize ?? 0 > memoryMax / 16 { try overlay.spill([table.id]) }
            let runs = overlay.tables[table.id]?.runs ?? []
            queue.removeAll { $0.age == .max }
            for var run in runs[runCount...] + [Run(age: .max, entries: overlay.sortedPending(table.id)[...])] {
                while try run.fill(), Entry.order(run.key, passed) <= 0 { run.entries.removeFirst() }
                try enqueue(&run)
            }
            runCount = runs.count
            version = overlay.tables[table.id]?.version
        }

        private mutating func enqueue(_ run: inout Run) throws {
            guard try run.fill() else { return }
            queue.insert(run, at: queue.prefixCount { (Entry.order($0.key, run.key), $0.age) > (0, run.age) })
        }
    }
}
