// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Keeps the static values that each row of a partition repeats from being written again, where that would multiply them.
///
/// That concerns counters, and non-frozen lists with a chosen write time: such a list does not replace one of the same time.
final class StaticRepeats {
    /// How many partitions' lists are remembered, for files whose partitions are mixed. It takes about 16 MiB.
    private static let listCountMax: Int = 1 << 20

    private let partitionKey: [Int]
    private let clustering: [Int]
    private let statics: [Int]
    private let hasCounters: Bool
    /// The digests of the previous record's partition with its counters, and of its clustering.
    private var previous: (statics: UInt64, clustering: UInt64)?
    private var lists: Set<UInt64> = []
    /// Whether the last record has kept its static cells, and the digest that it has added to `lists`.
    private var isLastNew: Bool = false
    private var lastLists: UInt64?

    /// Nil if no column needs it.
    init?(_ columns: [ImportColumn]) {
        statics = columns.indices.filter { columns[$0].role == .static && !RemoteImportTarget.isIdempotent([columns[$0]]) }
        partitionKey = columns.indices.filter { columns[$0].role.isKey && !columns[$0].role.isClustering }
        clustering = columns.indices.filter { columns[$0].role.isClustering }
        hasCounters = columns.contains { $0.type == .counter }
        if statics.isEmpty { return nil }
    }

    /// Takes the batch's last record, whose rows begin at `first`, and unsets its static cells if they are a repetition.
    func remove(from batch: RowBatch, first: Int) {
        lastLists = nil
        isLastNew = !(hasCounters ? repeatsCounters(batch, first) : repeatsLists(batch, first))
        if isLastNew { return }
        for row in first..<batch.rowCount {
            for column in statics { batch.rows.unset(row * batch.columnCount + column) }
        }
    }

    /// Lets a later record write the static cells of the last one, which the database has refused.
    func forgetLast() {
        if isLastNew { previous = nil }
        if let lastLists { lists.remove(lastLists) }
    }

    /// Equal increments are added again unless they look like a table's rows: neighbours with different clusterings.
    private func repeatsCounters(_ batch: RowBatch, _ row: Int) -> Bool {
        let before = previous
        previous = nil
        guard !batch.isUnset(row: row, column: clustering[0]) else { return false }
        let values = digest(statics, batch, row, seed: digest(partitionKey, batch, row, seed: 0))
        let key = digest(clustering, batch, row, seed: 0)
        previous = (values, key)
        return before?.statics == values && before?.clustering != key
    }

    /// TTLs are left out, since they run down while a table is exported.
    private func repeatsLists(_ batch: RowBatch, _ first: Int) -> Bool {
        var values = digest(partitionKey, batch, first, seed: 0)
        for row in first..<batch.rowCount where statics.contains(where: { !batch.isUnset(row: row, column: $0) }) {
            guard let timestamp = batch.write(row: row).timestamp else { return false }
            values = digest(statics, batch, row, seed: values ^ UInt64(bitPattern: timestamp))
        }
        guard !lists.contains(values) else { return true }
        if lists.count == Self.listCountMax { lists.removeAll(keepingCapacity: true) }
        lists.insert(values)
        lastLists = values
        return false
    }

    private func digest(_ columns: [Int], _ batch: RowBatch, _ row: Int, seed: UInt64) -> UInt64 {
        columns.reduce(seed) { digest, column in
            guard case .value(let value) = batch.cell(row: row, column: column) else { return Checksum.xxh3(.empty, seed: ~digest) }
            return Checksum.xxh3(value, seed: digest)
        }
    }
}
