// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Model
internal import Storage

/// The rows of a piece of a record, which it writes again in any grouping, with the timestamps of the decision.
///
/// It borrows the piece's mutation, and leaves out the rows of dropped tables.
struct RecordRows: ~Copyable {
    private enum Role { case plain, history, receipt }

    private struct Entry {
        let storageID: UUID
        let role: Role
        let key: ByteView
        let value: ByteView
    }

    private var entries: [Entry] = []
    private let plannedTime: Int64
    private let shift: Int64
    /// The key of a history's row, and the value of any cell that has its timestamp.
    private var key: ByteWriter = ByteWriter(capacity: 0)
    private var value: ByteWriter = ByteWriter(capacity: 0)
    private var row: ByteWriter = ByteWriter(capacity: 0)

    /// Call it on the shard's executor, with a mutation that is well-formed.
    init(_ mutation: ByteView, of header: RecordHeader, _ decision: RecordDecision, on shard: Shard) {
        plannedTime = header.time
        shift = decision.shift
        var reader: MutationReader = MutationReader(mutation)
        while let group = try? reader.nextGroup() {
            let table: TableSchema? = shard.store.table(storageID: group.storageID)?.schema
            let name: String? = shift == 0 ? nil : table?.name
            let role: Role = name == TrackedKeyspace.historyName ? .history : name == TrackedKeyspace.locksName ? .receipt : .plain
            for _ in 0..<group.count {
                guard let (key, value) = try? reader.nextEntry(), table != nil else { continue }
                entries.append(Entry(storageID: group.storageID, role: role, key: key, value: value))
            }
        }
    }

    var indices: Range<Int> { entries.indices }

    func token(at index: Int) -> Token { Key.token(of: entries[index].key) }

    func storageID(at index: Int) -> UUID { entries[index].storageID }

    /// Appends a mutation with some of the rows.
    mutating func append(_ indices: [Int], to writer: inout MutationWriter) {
        var last: UUID?
        for index in indices {
            let entry: Entry = entries[index]
            if entry.storageID != last { writer.begin(table: entry.storageID) }
            last = entry.storageID
            key.removeAll()
            row.removeAll()
            guard shift != 0, (try? stamp(entry)) != nil else {
                writer.add(key: entry.key, value: entry.value)
                continue
            }
            writer.add(key: key.count == 0 ? entry.key : key.view, value: row.view)
        }
    }

    /// A deletion copies its insert's receipt with the insert's timestamp, which is earlier than the planned ones and stays.
    private func shifted(_ time: Int64) -> Int64 { time < plannedTime ? time : time &+ shift }

    private mutating func stamp(_ entry: Entry) throws(MalformedBytes) {
        var fragment: RowFragment = try RowFragment(entry.value)
        let liveness: Liveness? = fragment.liveness.map {
            Liveness(timestamp: shifted($0.timestamp), ttl: $0.ttl, expiry: $0.expiry)
        }
        let base: Int64 = liveness?.timestamp ?? shifted(fragment.base)
        RowEncoder.begin(
            liveness: liveness,
            deletion: fragment.deletion.map { Deletion(timestamp: shifted($0.timestamp), localTime: $0.localTime) },
            base: fragment.hasNoCells ? nil : base,
            to: &row
        )
        while var cell = try fragment.nextCell() {
            cell.timestamp = shifted(cell.timestamp)
            if entry.role == .history {
                cell.value = HistoryHeader.stamp(cell.value, at: entry.key, time: cell.timestamp, key: &key, record: &value)
            } else if entry.role == .receipt, case .finished? = try? LockRecord(decoding: cell.value) {
                value.removeAll()
                LockRecord.finished(time: cell.timestamp).append(to: &value)
                cell.value = value.view
            }
            RowEncoder.append(cell, base: base, to: &row)
        }
    }
}
