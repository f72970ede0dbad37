// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Storage

/// Infers purged tombstones: a value from before a node's absence was deleted if no other replica has any version of it.
///
/// Each tombstone gets the timestamp of its value, so it hides no later write.
struct MissedDeletions {
    /// What the other replicas have of a row.
    private struct Traces {
        var hasLiveness: Bool = false
        /// The paths of its cells, by column.
        var cells: [UInt32: Set<[UInt8]>] = [:]
        var minTimestamp: Int64 = .max
    }

    private var traces: [[UInt8]: Traces] = [:]
    private let start: Int64
    private let now: Int64

    /// Takes the other replicas' answers to one read. `start` is in microseconds, and `now` in seconds.
    init(others: [[UInt8]], absentSince start: Int64, now: Int64) throws(MalformedBytes) {
        self.start = start
        self.now = now
        for mutation in others {
            try MutationReader.forEachChecked(of: mutation) { (_, key, value) throws(MalformedBytes) in
                guard var row = try Self.row(value) else { return }
                var known = traces[key.array] ?? Traces()
                known.hasLiveness = known.hasLiveness || row.liveness != nil
                known.minTimestamp = min(known.minTimestamp, row.liveness?.timestamp ?? .max)
                while let cell = try row.nextCell() {
                    known.cells[cell.column, default: []].insert(cell.path.array)
                    if cell.isLive(at: now) { known.minTimestamp = min(known.minTimestamp, cell.timestamp) }
                }
                traces[key.array] = known
            }
        }
    }

    private static func row(_ value: ByteView) throws(MalformedBytes) -> RowFragment? {
        value[0] & (EntryHeader.marker | EntryHeader.partitionDeletion) == 0 ? try RowFragment(value) : nil
    }

    /// The tombstones for this node's answer to the same read, up to the last key that all answers cover; nil if it needs none.
    func tombstones(for own: [UInt8], through last: [UInt8]?) throws(MalformedBytes) -> [UInt8]? {
        var mutation = MutationWriter(capacity: 256)
        var fragment = ByteWriter(capacity: 64)
        var isEmpty = true
        try MutationReader.forEachEntry(of: own) { (table, key, value) throws(MalformedBytes) in
            guard last?.lexicographicallyPrecedes(key.array) != true, let row = try Self.row(value) else { return }
            fragment.removeAll()
            try appendTombstones(for: row, traces[key.array] ?? Traces(), to: &fragment)
            guard fragment.count > 0, !RowMerge.isEmpty(fragment.view) else { return }
            if exchange(&isEmpty, with: false) { mutation.begin(table: table) }
            mutation.add(key: key, value: fragment.view)
        }
        return isEmpty ? nil : mutation.bytes.array
    }

    private func appendTombstones(for row: RowFragment, _ traces: Traces, to writer: inout ByteWriter) throws(MalformedBytes) {
        var row = row
        // A row deletion must not hide an older cell that the others still have.
        let gone = row.liveness.flatMap { liveness in
            liveness.isLive(at: now) && !traces.hasLiveness && liveness.timestamp < min(start, traces.minTimestamp) ? liveness : nil
        }
        if row.isStrict {
            guard let gone else { return }
            let liveness = Liveness.takingBack(gone.timestamp, until: gone.expiry, rank: gone.rank, at: now)
            return RowEncoder.begin(liveness: liveness, isStrict: true, to: &writer)
        }
        RowEncoder.begin(liveness: nil, deletion: gone.map { Deletion(timestamp: $0.timestamp, localTime: now) }, to: &writer)
        while let cell = try row.nextCell() {
            guard cell.isLive(at: now), cell.timestamp < start, cell.timestamp > gone?.timestamp ?? .min,
                traces.cells[cell.column]?.contains(cell.path.array) != true
            else { continue }
            var tombstone = Cell(column: cell.column, flags: .tombstone, timestamp: cell.timestamp, localTime: now, path: cell.path)
            if cell.flags.contains(.path) { tombstone.flags.add(.path) }
            RowEncoder.append(tombstone, base: 0, to: &writer)
        }
    }
}
