// SPDX-License-Identifier: Apache-2.0

import BackupData
internal import Bytes
import Glibc
import Model

/// Returns the next mutation of a table, in key order; nil after the last.
typealias Blocks = () async throws -> [UInt8]?

/// An entry of a mutation (docs/internals/formats/node.md): a row, a part of a large one, or the deletion of a partition or
/// range.
struct Entry: Equatable {
    /// A batch or block ends at about this many bytes.
    static let batchSize: Int = 1 << 20

    let key: [UInt8]
    var value: [UInt8]

    var size: Int { key.count + value.count + 8 }
    var isRow: Bool { (value.first ?? 0) & (EntryHeader.marker | EntryHeader.partitionDeletion) == 0 }
    var isStatic: Bool { key.last == Key.staticRow }

    /// This module is not optimized, so the `==` of arrays would make a generic call for each byte.
    static func == (first: Entry, second: Entry) -> Bool { first.hasKey(of: second) && order(first.value, second.value) == 0 }

    func hasKey(of other: Entry) -> Bool { Self.order(key, other.key) == 0 }

    /// Where a scan returns it: a range deletion comes after the rows in it.
    var position: [UInt8] {
        guard value.first == RangeDeletion.header else { return key }
        return key.withView { start in value.withView { (try? RangeDeletion(start: start, value: $0))?.end.array } } ?? key
    }

    /// Whether it is a row that exists at a time, in seconds since 1970.
    func isLive(at now: Int64) throws(MalformedBytes) -> Bool {
        try value.withView { (view) throws(MalformedBytes) in try view.isLiveRow(at: now) }
    }

    /// Whether `part` continues this document. A write of a document begins with its liveness or its deletion.
    func precedes(part: Entry) throws(MalformedBytes) -> Bool {
        guard hasKey(of: part) else { return false }
        return try part.value.withView { (view) throws(MalformedBytes) in
            let row = try RowFragment(view)
            return row.liveness == nil && row.deletion == nil
        }
    }

    func merging(_ part: Entry) throws -> Entry {
        var merged = ByteWriter()
        try value.withView { first in try part.value.withView { try RowMerge.merge(first, $0, into: &merged) } }
        return Entry(key: key, value: merged.array)
    }

    /// Negative, zero or positive, as in `memcmp`.
    static func order(_ first: [UInt8], _ second: [UInt8]) -> Int {
        let order = memcmp(first, second, min(first.count, second.count))
        return order != 0 ? Int(order) : first.count - second.count
    }

    static func all(in mutation: [UInt8]) throws(MalformedBytes) -> [Entry] {
        let groups = try mutation.decodeAll { (reader) throws(MalformedBytes) in
            _ = try reader.readUUID()
            var entries: [Entry] = []
            for _ in 0..<(try reader.readLittleEndian(UInt32.self)) { entries.append(try Entry(from: &reader)) }
            return entries
        }
        return Array(groups.joined())
    }

    func encode(to writer: inout ByteWriter) {
        key.withView { writer.appendLengthPrefixed($0) }
        value.withView { writer.appendLengthPrefixed($0) }
    }
}

extension Entry {
    init(from reader: inout ByteReader) throws(MalformedBytes) {
        key = try reader.readLengthPrefixed().array
        value = try reader.readLengthPrefixed().array
    }
}

/// The entries of a table, in key order.
final class EntryReader {
    private var source: (() async throws -> Entry?)?
    private var current: Entry?

    init(_ source: @escaping () async throws -> Entry?) { self.source = source }

    convenience init(blocks: @escaping Blocks) {
        var batch: ArraySlice<Entry> = []
        self.init {
            while batch.isEmpty, let block = try await blocks() { batch = try Entry.all(in: block)[...] }
            return batch.popFirst()
        }
    }

    /// Takes the next entry if there is one and it meets a condition.
    func next(if condition: (Entry) throws -> Bool = { _ in true }) async throws -> Entry? {
        if current == nil { current = try await source?() }
        if current == nil { source = nil }
        return try current.map(condition) == true ? current.take() : nil
    }

    /// An entry that is larger than a batch gets one of its own, since a request has little more room than the largest entry.
    func nextBatch() async throws -> [Entry]? {
        var batch: [Entry] = []
        var size = 0
        while let entry = try await next(if: { batch.isEmpty || size + $0.size <= Entry.batchSize }) {
            batch.append(entry)
            size += entry.size
        }
        return batch.isEmpty ? nil : batch
    }

    func blocks(of table: TableSchema) -> Blocks {
        {
            guard let entries = try await self.nextBatch() else { return nil }
            return .encoded { writer in
                writer.appendUUID(table.storageID)
                writer.appendLittleEndian(UInt32(entries.count))
                for entry in entries { entry.encode(to: &writer) }
            }
        }
    }

    /// The next row that exists at a time, with the parts of a large one joined; nil at the end.
    func nextRow(liveAt now: Int64) async throws -> Entry? {
        while var row = try await next() {
            while row.isRow, let part = try await next(if: { $0.hasKey(of: row) }) { row = try row.merging(part) }
            if try row.isLive(at: now) { return row }
        }
        return nil
    }
}
