// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Model
internal import Storage

/// What some mutations write, merged by row.
package struct WrittenRows: Sendable {
    /// The tables and whole keys, in the order of their first writes.
    private var keys: [TablePartition] = []
    private var fragments: [TablePartition: [UInt8]] = [:]

    /// Adds nothing and returns false if the mutation deletes a partition or a range, or is malformed.
    mutating func add(_ mutation: [UInt8]) -> Bool {
        var (new, order): ([TablePartition: [UInt8]], [TablePartition]) = ([:], [])
        do throws(MalformedBytes) {
            try MutationReader.forEachEntry(of: mutation) { (storageID, key, value) throws(MalformedBytes) in
                guard value.count > 0, value[0] != EntryHeader.partitionDeletion, value[0] != RangeDeletion.header else {
                    throw MalformedBytes(offset: 0, expected: "a row")
                }
                let row: TablePartition = TablePartition(storageID, key.array)
                let known: [UInt8]? = new[row] ?? fragments[row]
                if known == nil { order.append(row) }
                new[row] = try Self.merge(value, known)
            }
        } catch {
            return false
        }
        keys += order
        fragments.merge(new) { $1 }
        return true
    }

    var mutation: [UInt8] {
        guard !keys.isEmpty else { return [] }
        var writer: MutationWriter = MutationWriter()
        for row in keys {
            writer.begin(table: row.storageID)
            row.key.withView { key in fragments[row]?.withView { writer.add(key: key, value: $0) } }
        }
        return writer.bytes.array
    }

    func contains(_ key: [UInt8], of table: TableSchema) -> Bool { fragments[TablePartition(table.storageID, key)] != nil }

    /// The fragment of a row after the writes; nil if they leave it as it is stored.
    func fragment(at key: [UInt8], of table: TableSchema, stored: ByteView?) throws(StorageError) -> [UInt8]? {
        guard let written = fragments[TablePartition(table.storageID, key)] else { return nil }
        guard let stored else { return written }
        do throws(MalformedBytes) {
            return try Self.merge(stored, written)
        } catch {
            throw StorageError(error, inRowOf: table)
        }
    }

    static func merge(_ fragment: ByteView, _ other: [UInt8]?) throws(MalformedBytes) -> [UInt8] {
        guard let other else { return fragment.array }
        var writer: ByteWriter = ByteWriter(capacity: max(fragment.count, other.count) + 64)
        try other.withView { (other) throws(MalformedBytes) in try RowMerge.merge(fragment, other, into: &writer) }
        return writer.array
    }
}
