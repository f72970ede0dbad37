// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model
internal import Storage

/// Removes from some files of a `WriteJournal` the writes that later arrivals have overwritten or deleted.
///
/// A replay takes all writes from some time on, so its result is the same for every time. To bound the memory, a large journal is
/// split by a hash again and again, until all writes of a row are in one batch of files.
struct JournalCompaction: Sendable {
    /// Files whose rows agree in the first `depth` digits of their hashes.
    struct Group: Sendable {
        var files: [UInt64]
        var depth: UInt64 = 0
        /// A partition stays together with its deletions, unless it is all that is left to split.
        var splitsPartitions: Bool = false
        /// The files written so far, by the next digit.
        var parts: [Int: [UInt64]] = [:]

        var subgroups: [Group] {
            guard depth < JournalCompaction.depthMax else { return [] }
            return parts.sorted { $0.key < $1.key }.filter { $0.value.count > 1 }.map {
                Group(files: $0.value, depth: depth + 1, splitsPartitions: splitsPartitions || parts.count == 1)
            }
        }
    }

    /// The records of a new file.
    struct Output {
        /// Nil for a file that needs no further step.
        let digit: Int?
        var records: [(time: Int64, body: [UInt8])] = []
    }

    private struct Write {
        let arrival: Int64
        let key: [UInt8]
        let value: [UInt8]
    }

    private struct Table {
        let definition: [UInt8]
        let schema: TableSchema
        var writes: [Write] = []
    }

    /// The bytes of files that one step reads.
    static let batchSize: Int = 10 << 20
    static let fanOut: Int = 4
    private static let depthMax: UInt64 = 12

    let group: Group
    /// Whether the batch is the whole group, which is then not split.
    let isWhole: Bool

    /// At most `fanOut` files, and one for each input with increments.
    func outputs(of inputs: [[KeptHint]]) throws -> [Output] {
        var tables: [Table] = []
        let counters = try inputs.compactMap { try read($0, into: &tables) }
        var outputs = isWhole ? [Output(digit: nil)] : (0..<Self.fanOut).map { Output(digit: $0) }
        for table in tables {
            for (digit, writes) in Dictionary(grouping: try Self.survivors(of: table.writes), by: digit) {
                outputs[digit].records.append((WriteJournal.definitionTime, table.definition))
                var writer = MutationWriter()
                for (index, write) in writes.enumerated() {
                    if writer.isEmpty { writer.begin(table: table.schema.storageID) }
                    write.key.withView { key in write.value.withView { writer.add(key: key, value: $0) } }
                    if index + 1 < writes.count, writes[index + 1].arrival == write.arrival { continue }
                    outputs[digit].records.append((write.arrival, writer.bytes.array))
                    writer.removeAll()
                }
            }
        }
        return outputs.filter { !$0.records.isEmpty } + counters
    }

    /// Adds a file's writes to `tables`, and returns its increments.
    ///
    /// These keep their order and the file's first arrival, from which `LateIncrements` makes the same cells at every replay.
    private func read(_ records: [KeptHint], into tables: inout [Table]) throws -> Output? {
        var indices: [UUID: Int] = [:]
        var counters = Output(digit: nil)
        for record in records {
            guard record.since != WriteJournal.definitionTime else {
                let schema = try record.mutation.withView { view in
                    var reader = ByteReader(view)
                    return try TableSchema.decode(from: &reader)
                }
                let index = tables.firstIndex { $0.definition == record.mutation }
                indices[schema.storageID] = index ?? tables.count
                if index == nil { tables.append(Table(definition: record.mutation, schema: schema)) }
                if schema.isCounter { counters.records.append((record.since, record.mutation)) }
                continue
            }
            var hasIncrements = false
            try MutationReader.forEachChecked(of: record.mutation) { id, key, value in
                guard let index = indices[id] else { return }
                if tables[index].schema.isCounter {
                    hasIncrements = true
                } else {
                    tables[index].writes.append(Write(arrival: record.since, key: key.array, value: value.array))
                }
            }
            if hasIncrements { counters.records.append((record.since, record.mutation)) }
        }
        guard !counters.records.isEmpty, let first = records.first(where: { $0.since != WriteJournal.definitionTime }) else {
            return nil
        }
        var nothing = MutationWriter()
        nothing.begin(table: UUID(high: 0, low: 0))
        counters.records.insert((first.since, nothing.bytes.array), at: 0)
        return counters
    }

    private func digit(of write: Write) -> Int {
        guard !isWhole else { return 0 }
        return write.key.withView { key in
            let hashed = group.splitsPartitions ? key : key.prefix(Key.partitionLength(of: key))
            return Int(Checksum.xxh3(hashed, seed: group.depth) % UInt64(Self.fanOut))
        }
    }

    /// The writes that add something to those that arrived later, latest first.
    private static func survivors(of writes: [Write]) throws -> [Write] {
        var rows: [[UInt8]: [UInt8]] = [:]
        var deletions: [[UInt8]: Deletion] = [:]
        return try writes.sorted { $0.arrival > $1.arrival }.filter { write in
            if write.value[0] & EntryHeader.marker != 0 { return true }
            let partition = write.key.withView { $0.prefix(Key.partitionLength(of: $0)).array }
            let shadow = deletions[partition]
            if write.value[0] & EntryHeader.partitionDeletion != 0 {
                deletions[partition] = Deletion.stronger(
                    shadow,
                    try write.value.withView { try EntryHeader.readPartitionDeletion($0) }
                )
                return deletions[partition] != shadow
            }
            // Merging each small write into a growing collection would take quadratic time.
            let later = rows[write.key].flatMap { $0.count <= max(4096, 16 * write.value.count) ? $0 : nil } ?? RowMerge.empty.array
            var merged = ByteWriter(capacity: later.count)
            try later.withView { later in
                try write.value.withView { try RowMerge.mergeRows(later, $0, shadow: shadow, into: &merged) }
            }
            let row = merged.array
            guard row != later else { return false }
            rows[write.key] = row
            return true
        }
    }
}
