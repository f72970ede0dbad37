// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model
internal import Storage

/// Picks the cells and tombstones of a period from a table's rows, and rewrites them for its successor.
struct LateWriteFilter: Sendable {
    /// How far a client's clock may be ahead, in microseconds. A later timestamp does not tell when its write was made.
    static let clockLeadMax: Int64 = 10_000_000
    /// A write that is stamped within so many microseconds before a change may precede it, whatever this node's clock says.
    private static let clockSkewMax: Int64 = 60_000_000

    private let translation: RowTranslation
    private let start: Int64
    private let end: Int64
    /// Whether the writes are known to have arrived after `start`, so that timestamps from no clock count as late too.
    private var hasArrivedLate: Bool = false

    var target: TableSchema { translation.target }
    var keyspace: String { translation.target.keyspace }

    /// Nil if the successor has another primary key. Columns that it lacks, or has with another type, are left out.
    init?(from source: TableSchema, to target: TableSchema, after start: Int64, until end: Int64) {
        let keys = zip(target.partitionKey + target.clustering, source.partitionKey + source.clustering)
        let columns = source.columns.filter { old in
            guard !old.isInKey, let new = target.column(old.name) else { return old.isInKey }
            return new.kind == old.kind && new.type.description == old.type.description && new.type.reads(valuesOf: old.type)
                && !new.type.movesFields(of: old.type)
        }
        guard keys.allSatisfy({ $0.type.reads(valuesOf: $1.type) && !$0.type.movesFields(of: $1.type) }),
            let translation = try? RowTranslation(from: source.changing(columns: columns), to: target)
        else { return nil }
        self.translation = translation
        self.start = start
        self.end = end
    }

    /// For a hint that was made at `since`, in seconds since 1970; nil unless its table had been replaced in the node's absence.
    init?(forHintTo storageID: UUID, since: Int64, in schema: Schema, of node: Node) {
        guard schema.table(storageID: storageID) == nil, !node.environment.planted.contains(.dropLateWrites),
            let source = node.predecessors.last(where: { $0.storageID == storageID })?.table,
            let (target, time) = node.successor(of: source, in: schema), since >= time / 1_000_000
        else { return nil }
        self.init(from: source, to: target, after: time, until: time + Self.clockLeadMax)
        hasArrivedLate = since > time / 1_000_000
    }

    /// Whether every write that is valid in both tables can be handed on.
    static func keepsWrites(from source: TableSchema, to target: TableSchema) -> Bool {
        guard source.takesLateWrites, let filter = Self(from: source, to: target, after: 0, until: 0) else { return false }
        return source.columns.allSatisfy { target.column($0.name) == nil || filter.translation.columnIDs[$0.id] != nil }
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

    private func isLate(_ timestamp: Int64) -> Bool {
        timestamp > start ? hasArrivedLate || timestamp <= end : hasArrivedLate && timestamp < start - Self.clockSkewMax
    }

    func latePart(of value: ByteView, at key: ByteView) throws(MalformedBytes) -> [UInt8]? {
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
