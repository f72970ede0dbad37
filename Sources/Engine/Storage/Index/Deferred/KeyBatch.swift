// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// The index keys of some deferred rows: extracted off the shard, then added to the memtable in short steps.
final class KeyBatch: @unchecked Sendable {  // Owner: the step that runs.
    /// A batch takes rows until they have this many bytes.
    private static let inputSizeMax: Int = 256 << 10
    /// If their keys take more, the rest is extracted in another pass.
    private static let outputSizeMax: Int = 8 << 20
    /// About how many bytes of postings are added in one step.
    private static let stepSize: Int = 128 << 10

    private struct Entry {
        let row: DeferredRows.Row
        let fragment: [UInt8]
        var multikeyFields: UInt32 = 0
    }

    private let schema: TableSchema
    private let extractors: TermExtractorFactory?
    /// Weak, so that a flush frees it at once.
    private(set) weak var memtable: Memtable?
    private var entries: [Entry] = []
    /// Where the next pass begins: an entry, and how many of its keys were taken.
    private var next: (entry: Int, key: Int) = (0, 0)
    /// For each key of this pass, the number of its entry and its length-prefixed bytes.
    private var output: ByteWriter = ByteWriter(capacity: 4096)
    private var addedSize: Int = 0
    private var rowCount: Int = 0

    /// Copies the first deferred rows of a memtable.
    init(_ memtable: Memtable, of table: TableStore) {
        (self.memtable, schema, extractors) = (memtable, table.schema, table.extractors)
        var size: Int = 0
        for (row, _) in memtable.postings?.deferred.queue ?? [] {
            guard size < Self.inputSizeMax else { break }
            let fragment: [UInt8] = row.key.withView { memtable.row($0)?.array } ?? []
            // Snapshots need the postings of the versions that were replaced while the row waited.
            for version in [fragment] + (row.key.withView { memtable.undo?.rows($0) } ?? []) {
                entries.append(Entry(row: row, fragment: version))
                size += version.count + 128
            }
            memtable.postings?.deferred.noteRead(row)
            rowCount += 1
        }
    }

    var needsPass: Bool { addedSize == output.count && next.entry < entries.count }
    var isDone: Bool { addedSize == output.count && next.entry == entries.count }

    /// Extracts the next keys, on any thread.
    func runPass() {
        output.removeAll()
        addedSize = 0
        var readers: [UInt32: IndexTermReader] = [:]
        while next.entry < entries.count, output.count < Self.outputSizeMax {
            let index: UInt32 = entries[next.entry].row.index
            readers[index] = readers[index] ?? IndexTermReader(index, of: schema, extractors: extractors)
            var count: Int = 0
            let fields: UInt32? = entries[next.entry].fragment.withView { fragment in
                readers[index]?.forEachKey(of: fragment) { key in
                    count += 1
                    guard count > next.key, output.count < Self.outputSizeMax else { return }
                    output.appendVarint(next.entry)
                    output.appendLengthPrefixed(key)
                    next.key = count
                }
            }
            entries[next.entry].multikeyFields = fields ?? 0
            if next.key == count { next = (next.entry + 1, 0) }
        }
    }

    /// Adds some of the extracted keys, on the shard.
    func addStep(to postings: MemtablePostings) {
        var (reader, size): (ByteReader, Int) = (ByteReader(output.view), 0)
        reader.offset = addedSize
        while size < Self.stepSize, !reader.isAtEnd, let number = try? reader.readCount(max: entries.count - 1),
            let key = try? reader.readLengthPrefixed()
        {
            let entry: Entry = entries[number]
            entry.row.key.withView { postings.add(key, of: entry.row.index, key: $0, multikeyFields: entry.multikeyFields) }
            size += key.count + 2 * entry.row.key.count
        }
        addedSize = reader.offset
        if isDone { postings.deferred.removeFirst(rowCount) }
    }
}
