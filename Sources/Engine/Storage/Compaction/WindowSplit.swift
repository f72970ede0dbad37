// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Divides entries by the time windows of their timestamps, so that each window gets a file that can expire whole.
///
/// A row with cells of several windows is cut into fragments. One old cell in a new file would keep all windows since from being dropped.
/// Too many windows are joined in aligned groups of 2, 4, 8 and so on. So two files never overlap in time unless one contains the other.
struct WindowSplit: ~Copyable {
    private static let groupsMax: Int = 32

    private let settings: CompactionSettings
    /// Later timestamps count as of this window, as they do for compaction.
    private let present: Int64
    private var shift: Int64 = 0
    /// The groups of the entries that were counted.
    private var groups: Set<Int64> = []
    /// Those of the current entry.
    private var found: [Int64] = []
    private var piece: ByteWriter = ByteWriter(capacity: 0)

    /// Nil unless the table is compacted by time windows. Documents and counters are never cut. `now` is in seconds since 1970.
    init?(_ schema: TableSchema, now: Int64) {
        guard let settings = Self.settings(of: schema) else { return nil }
        self.settings = settings
        present = now.dividedDown(by: settings.windowSeconds)
    }

    private static func settings(of schema: TableSchema) -> CompactionSettings? {
        guard schema.collection == nil, !schema.isCounter, case let settings = CompactionSettings(schema.options) else {
            return nil
        }
        return settings.kind == .timeWindow ? settings : nil
    }

    /// Whether a memtable has writes of several windows.
    static func isNeeded(for memtable: Memtable, of schema: TableSchema) -> Bool {
        guard !memtable.isEmpty, let settings = settings(of: schema) else { return false }
        return settings.window(of: memtable.minTimestamps.write) != settings.window(of: memtable.maxTimestamp)
    }

    /// Whether the counted entries need more than one file.
    var isNeeded: Bool { fileCount > 1 }

    var fileCount: Int { max(groups.count, 1) }

    private func group(of timestamp: Int64) -> Int64 { min(settings.window(of: timestamp), present) >> shift }

    /// Call it for all entries before the first `split`.
    mutating func count(_ value: ByteView) throws(StorageError) {
        do throws(MalformedBytes) { try findGroups(of: value) } catch { throw Self.corruption(error) }
        for group in found { groups.insert(group) }
        while groups.count > Self.groupsMax {
            shift += 1
            groups = Set(groups.map { $0 >> 1 })
        }
    }

    /// Calls `body` with each group of an entry, and the part of its value that belongs there.
    mutating func split(_ value: ByteView, _ body: (Int64, ByteView) throws(StorageError) -> Void) throws(StorageError) {
        do throws(MalformedBytes) { try findGroups(of: value) } catch { throw Self.corruption(error) }
        guard found.count > 1 else { return try body(found.first ?? groups.max() ?? 0, value) }
        for group in found {
            do throws(MalformedBytes) { try cut(value, for: group) } catch { throw Self.corruption(error) }
            try body(group, piece.view)
        }
    }

    private static func corruption(_ error: MalformedBytes) -> StorageError {
        .corruption(
            CorruptionError(
                path: "an entry that was to be written",
                offset: error.offset,
                expected: error.expected,
                found: "other bytes"
            )
        )
    }

    private mutating func note(_ timestamp: Int64?) {
        if let timestamp, case let group = group(of: timestamp), !found.contains(group) { found.append(group) }
    }

    private mutating func findGroups(of value: ByteView) throws(MalformedBytes) {
        found.removeAll(keepingCapacity: true)
        guard !value.isEmpty else { throw MalformedBytes(offset: 0, expected: "an entry's value") }
        if value[0] & EntryHeader.marker != 0 {
            let marker = try RangeMarker(value)
            note(marker.before?.timestamp)
            return note(marker.after?.timestamp)
        }
        if value[0] & EntryHeader.partitionDeletion != 0 { return note(try EntryHeader.readPartitionDeletion(value).timestamp) }
        var row = try RowFragment(value)
        note(row.liveness?.timestamp)
        note(row.deletion?.timestamp)
        while let cell = try row.nextCell() { note(cell.timestamp) }
        // Only one fragment of such a row counts, so it stays whole.
        if row.isStrict, let newest = found.max() {
            found.removeAll(keepingCapacity: true)
            found.append(newest)
        }
    }

    private mutating func cut(_ value: ByteView, for wanted: Int64) throws(MalformedBytes) {
        piece.removeAll()
        if value[0] & EntryHeader.marker != 0 {
            let marker = try RangeMarker(value)
            let isBefore = marker.before.map { group(of: $0.timestamp) } == wanted
            return RangeMarker(before: isBefore ? marker.before : nil, after: isBefore ? nil : marker.after).append(to: &piece)
        }
        var row = try RowFragment(value)
        let liveness = row.liveness.flatMap { group(of: $0.timestamp) == wanted ? $0 : nil }
        let deletion = row.deletion.flatMap { group(of: $0.timestamp) == wanted ? $0 : nil }
        var cell = try nextCell(of: &row, in: wanted)
        let base = liveness?.timestamp ?? cell?.timestamp
        RowEncoder.begin(liveness: liveness, deletion: deletion, base: base, to: &piece)
        while let own = cell {
            RowEncoder.append(own, base: base ?? 0, to: &piece)
            cell = try nextCell(of: &row, in: wanted)
        }
    }

    private func nextCell(of row: inout RowFragment, in wanted: Int64) throws(MalformedBytes) -> Cell? {
        while let cell = try row.nextCell() { if group(of: cell.timestamp) == wanted { return cell } }
        return nil
    }
}
