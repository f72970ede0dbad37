// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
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

    /// Sorted entries of one table, as blocks of a file.
    private struct Run {
        let file: any ReadableFile
        var blocks: ArraySlice<Range<Int>>
    }

    private struct Table {
        /// The oldest first.
        var runs: [Run] = []
        /// Newer than the runs.
        var pending: [[UInt8]: [UInt8]] = [:]
        var pendingSize: Int = 0
        /// How many rows were added.
        var version: Int = 0
    }

    private static let blockSize: Int = 32 << 10

    private let direction: Direction
    private let memoryMax: Int
    private let fileSystem: POSIXFileSystem = POSIXFileSystem()
    /// By table id.
    private var tables: [Model.UUID: Table] = [:]
    private var pendingSize: Int = 0

    init(_ direction: Direction, memoryMax: Int = 16 << 20) {
        self.direction = direction
        self.memoryMax = memoryMax
    }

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
        guard pendingSize > memoryMax else { return }
        try spill(Array(tables.keys))
        // Otherwise malloc keeps this much for each thread on which the task has run.
        Heap.trim()
    }

    func hasRows(of table: TableSchema) -> Bool { tables[table.id] != nil }

    /// The entries of `base` under the rows of a table. Rows may be added whenever `base` is called.
    ///
    /// Going backward it returns only live rows, since later deletions of ranges and partitions would hide earlier rows.
    func applied(to base: @escaping Entries, of table: TableSchema) -> Entries {
        let base = EntryReader(base)
        let changes = Reader(self, table)
        let now = SystemClock().secondsSinceEpoch()
        func next() async throws -> Entry? {
            let own = try await base.peek()
            let key = try changes.nextKey()
            if let own, !own.isRow || key.map({ Entry.order(own.key, $0) < 0 }) != false {
                base.advance()
                if own.isRow { changes.passed = own.key }
                return own
            }
            guard var change = try changes.pop() else { return nil }
            while let old = try await base.peek(), old.key == change.key {
                change.value = try Self.replacing(old.value, by: change.value, in: table)
                base.advance()
            }
            // A document that has left its capped collection has lost its place in the order.
            if direction == .backward, table.isCapped, try Self.positionCell(in: change.value, of: table) == nil {
                change.value = []
            }
            return change
        }
        return { [direction] in
            var batch: [Entry] = []
            var size = 0
            while size < Entry.batchSize, let entry = try await next() {
                size += entry.size
                if direction == .forward ? !entry.value.isEmpty : try entry.isLive(at: now) { batch.append(entry) }
            }
            return size == 0 ? nil : batch
        }
    }

    /// The row `new`. In a capped collection it gets the position of `old`, which the record of an update lacks.
    private static func replacing(_ old: [UInt8], by new: [UInt8], in table: TableSchema) throws -> [UInt8] {
        guard table.isCapped, try Entry(key: [], value: new).isLive(at: 0), try positionCell(in: new, of: table) == nil else {
            return new
        }
        return new + (try positionCell(in: old, of: table) ?? [])
    }

    /// The encoded cell, with its own timestamp. It is the last of its row.
    private static func positionCell(in row: [UInt8], of table: TableSchema) throws -> [UInt8]? {
        guard !row.isEmpty else { return nil }
        return try row.withView { view in
            var fragment = try RowFragment(view)
            while let cell = try fragment.nextCell() {
                guard cell.column == table.column("position")?.id else { continue }
                return [UInt8].encoded { RowEncoder.append(cell, base: .min, to: &$0) }
            }
            return nil
        }
    }

    private func sortedPending(_ id: Model.UUID) -> [Entry] {
        (tables[id]?.pending ?? [:]).map { Entry(key: $0.key, value: $0.value) }.sorted { Entry.order($0.key, $1.key) < 0 }
    }

    private func spill(_ ids: [Model.UUID]) throws {
        let folder = ProcessInfo.processInfo.environment["TMPDIR"].flatMap { $0.isEmpty ? nil : $0 } ?? "/tmp"
        let path = "\(folder)/tholos-restore-\(String(SystemRandom().next(), radix: 16))"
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
            pendingSize -= tables[id]?.pendingSize ?? 0
            tables[id]?.runs.append(Run(file: file, blocks: ranges[...]))
            tables[id]?.pending = [:]
            tables[id]?.pendingSize = 0
        }
    }

    /// Merges the runs and the pending rows of a table.
    private final class Reader {
        private final class Cursor {
            /// The index of its run; `Int.max` for the pending rows.
            let age: Int
            var run: Run?
            var entries: ArraySlice<Entry>

            init(age: Int, run: Run?, entries: [Entry]) {
                self.age = age
                self.run = run
                self.entries = entries[...]
            }

            var key: [UInt8] { entries.first?.key ?? [] }

            /// Reads the next block if need be, and returns whether there is an entry.
            func fill() throws -> Bool {
                guard entries.isEmpty, let range = run?.blocks.popFirst(), let file = run?.file else { return !entries.isEmpty }
                var bytes = [UInt8](repeating: 0, count: range.count)
                _ = try bytes.withUnsafeMutableBytes { try file.read(at: range.lowerBound, into: $0) }
                entries = try bytes.decodeAll(Entry.init(from:))[...]
                return true
            }
        }

        /// Rows that are added up to this key come too late, and are not needed: the scan has read them before their change.
        var passed: [UInt8] = []

        private let overlay: RowOverlay
        private let table: TableSchema
        /// By descending key, and then by descending age.
        private var queue: [Cursor] = []
        private var runCount: Int = 0
        private var version: Int?

        init(_ overlay: RowOverlay, _ table: TableSchema) {
            self.overlay = overlay
            self.table = table
        }

        func nextKey() throws -> [UInt8]? {
            if version != overlay.tables[table.id]?.version || runCount != overlay.tables[table.id]?.runs.count ?? 0 {
                try refresh()
            }
            return queue.last?.key
        }

        /// Call `nextKey` first.
        func pop() throws -> Entry? {
            var row: Entry?
            while let cursor = queue.last, row == nil || cursor.key == row?.key, var entry = cursor.entries.popFirst() {
                queue.removeLast()
                try enqueue(cursor)
                if let older = row {
                    guard overlay.direction == .forward else { continue }
                    entry.value = try RowOverlay.replacing(older.value, by: entry.value, in: table)
                }
                row = entry
            }
            passed = row?.key ?? passed
            return row
        }

        private func refresh() throws {
            // The pending rows are sorted again after each page of a scan, so they must be few.
            if version != nil, overlay.tables[table.id]?.pendingSize ?? 0 > overlay.memoryMax / 16 { try overlay.spill([table.id]) }
            let runs = overlay.tables[table.id]?.runs ?? []
            queue.removeAll { $0.age == .max }
            let added = runs.enumerated().dropFirst(runCount).map { Cursor(age: $0, run: $1, entries: []) }
            for cursor in added + [Cursor(age: .max, run: nil, entries: overlay.sortedPending(table.id))] {
                while try cursor.fill(), Entry.order(cursor.key, passed) <= 0 { cursor.entries.removeFirst() }
                try enqueue(cursor)
            }
            runCount = runs.count
            version = overlay.tables[table.id]?.version
        }

        private func enqueue(_ cursor: Cursor) throws {
            guard try cursor.fill() else { return }
            var range = 0..<queue.count
            while !range.isEmpty {
                let middle = range.lowerBound + range.count / 2
                let order = Entry.order(queue[middle].key, cursor.key)
                let isLater = order > 0 || order == 0 && queue[middle].age > cursor.age
                range = isLater ? middle + 1..<range.upperBound : range.lowerBound..<middle
            }
            queue.insert(cursor, at: range.lowerBound)
        }
    }
}

extension TableSchema {
    var isCapped: Bool { collection != nil && column("position") != nil }
}
