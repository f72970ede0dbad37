// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model
internal import Storage

/// Decides which deletions of a write get a timestamp one microsecond before its values.
///
/// A tombstone wins a tie, so with one timestamp a write that replaces rows would delete its own. The earlier deletion still
/// covers all stored rows, because the write's timestamp is above theirs.
enum DeletionOrder {
    /// Cassandra's rule: deletions of ranges and partitions come first, wherever they stand.
    case conditionalBatch
    /// A deletion removes what earlier statements have written, and keeps what later ones write.
    case transaction

    private typealias Entry = (key: ByteView, value: ByteView)

    /// - Parameter mutation: of one partition, in the order of its statements.
    func apply(to mutation: [UInt8], of table: TableSchema) throws(CQLError) -> [UInt8] {
        defer { extendLifetime(mutation) }
        var entries: [Entry] = []
        // It was encoded here, and so can be read.
        try? MutationReader.forEachEntry(of: mutation) { _, key, value in entries.append((key, value)) }
        try charge(16 * entries.count + mutation.count / 32)
        let earlier = entries.map(Self.earlierDeletion)
        guard earlier.contains(where: { $0 != nil }) else { return mutation }
        let written = try entries.indices.filter { earlier[$0] == nil }.meteredSorted { (a, b) throws(CQLError) in
            try charge(entries[a].key.count / 32)
            return entries[a].key.compare(entries[b].key) < 0
        }
        func rank(of key: ByteView) -> Int { written.prefixCount { entries[$0].key.compare(key) < 0 } }
        var backdated: [Int: [UInt8]] = [:]
        var deleted: Set<Int> = []
        for case (let position, let deletion?) in earlier.enumerated() {
            let covered = written[rank(of: entries[position].key)..<deletion.end.withView(rank)]
            try charge(32 + (self == .transaction ? covered.count : 0))
            switch self {
            case .conditionalBatch: guard !covered.isEmpty, !deletion.isOfRow else { continue }
            case .transaction:
                guard covered.contains(where: { $0 > position }) else { continue }
                // The tombstone no longer hides the writes of earlier statements.
                deleted.formUnion(covered.lazy.filter { $0 < position })
            }
            backdated[position] = deletion.value
        }
        var result = MutationWriter(capacity: mutation.count)
        result.begin(table: table.storageID)
        for (position, entry) in entries.enumerated() where !deleted.contains(position) {
            (backdated[position] ?? entry.value.array).withView { result.add(key: entry.key, value: $0) }
        }
        return result.bytes.array
    }

    /// An entry's value with the earlier timestamp, and the key before which it ends; nil if it deletes no whole row.
    private static func earlierDeletion(_ entry: Entry) -> (value: [UInt8], end: [UInt8], isOfRow: Bool)? {
        func earlier(_ deletion: Deletion) -> Deletion {
            Deletion(timestamp: deletion.timestamp - 1, localTime: deletion.localTime)
        }
        var value = ByteWriter(capacity: 0)
        if entry.value[0] == RangeDeletion.header, let range = try? RangeDeletion(start: entry.key, value: entry.value) {
            RangeDeletion.append(end: range.end, deletion: earlier(range.deletion), to: &value)
            return (value.array, range.end.array, false)
        }
        if entry.value[0] == EntryHeader.partitionDeletion, let deletion = try? EntryHeader.readPartitionDeletion(entry.value) {
            EntryHeader.appendPartitionDeletion(earlier(deletion), to: &value)
            return (value.array, KeyBounds(partition: Key.partition(of: entry.key)).upper, false)
        }
        guard let deletion = try? RowFragment(entry.value).deletion else { return nil }
        RowEncoder.begin(liveness: nil, deletion: earlier(deletion), to: &value)
        return (value.array, entry.key.array + [0], true)
    }
}
