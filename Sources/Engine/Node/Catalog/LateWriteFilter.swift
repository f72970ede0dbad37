// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Storage

/// Picks the cells and tombstones of a period from a table's rows, and rewrites them for its successor.
struct LateWriteFilter: Sendable {
    private let translation: RowTranslation
    private let start: Int64
    private let end: Int64

    var keyspace: String { translation.target.keyspace }

    /// Nil if the successor has another primary key. Columns that it lacks, or has with another type, are left out.
    init?(from source: TableSchema, to target: TableSchema, after start: Int64, until end: Int64) {
        let keys = zip(target.partitionKey + target.clustering, source.partitionKey + source.clustering)
        let columns = source.columns.filter { old in
            guard !old.isInKey, let new = target.column(old.name) else { return old.isInKey }
            return new.kind == old.kind && new.type.description == old.type.description && new.type.reads(valuesOf: old.type)
        }
        guard keys.allSatisfy({ $0.type.reads(valuesOf: $1.type) }),
            let translation = try? RowTranslation(from: source.changing(columns: columns), to: target)
        else { return nil }
        self.translation = translation
        self.start = start
        self.end = end
    }

    /// A write for each entry that has a late part, or several if it is larger than `sizeMax` bytes.
    func writes(of mutation: [UInt8], sizeMax: Int) throws(MalformedBytes) -> [RowTranslation.Write] {
        var writes: [RowTranslation.Write] = []
        try MutationReader.forEachEntry(of: mutation) { (_, key, value) throws(MalformedBytes) in
            guard let late = try latePart(of: value, at: key) else { return }
            var writer = MutationWriter(capacity: key.count + late.count + 32)
            writer.begin(table: translation.target.storageID)
            late.withView { writer.add(key: key, value: $0) }
            for part in try MutationReader.parts(of: writer.bytes.view, sizeMax: sizeMax) {
                writes.append((Key.token(of: key), part))
            }
        }
        return writes
    }

    private func isLate(_ timestamp: Int64) -> Bool { timestamp > start && timestamp <= end }

    private func latePart(of value: ByteView, at key: ByteView) throws(MalformedBytes) -> [UInt8]? {
        if value[0] & EntryHeader.marker != 0 {
            return isLate(try RangeDeletion(start: key, value: value).deletion.timestamp) ? value.array : nil
        }
        if value[0] & EntryHeader.partitionDeletion != 0 {
            return isLate(try EntryHeader.readPartitionDeletion(value).timestamp) ? value.array : nil
        }
        var fragment = try RowFragment(value)
        let liveness = fragment.liveness.flatMap { isLate($0.timestamp) ? $0 : nil }
        let deletion = fragment.deletion.flatMap { isLate($0.timestamp) ? $0 : nil }
        var cells: [Cell] = []
        while var cell = try fragment.nextCell() {
            guard isLate(cell.timestamp), let id = translation.columnIDs[cell.column] else { continue }
            cell.column = id
            cells.append(cell)
        }
        guard liveness != nil || deletion != nil || !cells.isEmpty else { return nil }
        var row = ByteWriter(capacity: value.count + 16)
        let base = cells.first?.timestamp
        RowEncoder.begin(liveness: liveness, deletion: deletion, base: base, to: &row)
        RowMerge.mergeCells(&cells, base: base ?? 0, into: &row)
        return row.array
    }
}
