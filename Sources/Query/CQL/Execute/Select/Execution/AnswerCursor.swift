// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Storage

/// Reads forward through a replica's answer that has only rows in key order. Any other answer must be merged in a memtable.
final class AnswerCursor {
    private var bytes: ByteWriter = ByteWriter(capacity: 0)
    /// Views of `bytes`.
    private var rows: [(key: ByteView, value: ByteView, partitionLength: Int)] = []
    private var remaining: Range<Int> = 0..<0
    /// Since the last seek.
    private(set) var cost: ReadCost = ReadCost()

    /// Replaces the rows; false if the answer needs a memtable.
    func load(_ mutation: [UInt8]) -> Bool {
        rows.removeAll(keepingCapacity: true)
        bytes.removeAll()
        bytes.reserve(1024)
        bytes.append(mutation)
        rows.reserveCapacity(16)
        var reader = MutationReader(bytes.view)
        do throws(MalformedBytes) {
            while let group = try reader.nextGroup() {
                for _ in 0..<group.count {
                    guard let entry = try? reader.nextEntry(), append(entry.key, entry.value) else { return false }
                }
            }
        } catch {
            return false
        }
        return true
    }

    private func append(_ key: ByteView, _ value: ByteView) -> Bool {
        let length = Key.partitionLength(of: key)
        guard length < key.count, key[length] == Key.clustered, key[key.count - 1] == Key.endRow,
            value.count > 0, value[0] & (EntryHeader.marker | EntryHeader.partitionDeletion) == 0,
            key.compare(rows.last?.key ?? .empty) > 0
        else { return false }
        rows.append((key, value, length))
        return true
    }

    /// Selects the keys in [lower, upper). An empty upper bound is above all keys.
    func seek(lower: [UInt8], upper: [UInt8]) {
        func count(below bound: ByteView) -> Int { rows.prefixCount { $0.key.compare(bound) < 0 } }
        let start = lower.withView(count)
        remaining = start..<max(start, upper.isEmpty ? rows.count : upper.withView(count))
        cost = ReadCost()
    }

    func next() -> RowCursor.Entry? {
        guard let index = remaining.popFirst() else { return nil }
        cost.fragments += 1
        cost.rows += 1
        let row = rows[index]
        return RowCursor.Entry(key: row.key, value: row.value, partitionLength: row.partitionLength, work: cost.work)
    }
}
