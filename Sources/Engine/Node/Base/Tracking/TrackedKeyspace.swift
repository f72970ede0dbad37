// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Cluster
package import Model
package import Storage

/// A keyspace whose writes look for locks, take their timestamps from the `HybridClock`, and leave open writes.
///
/// That holds for all its collections, and for the CQL tables that are `TableOptions.isTracked`.
package struct TrackedKeyspace: Sendable {
    package static let locksName: String = LockRecord.tableName
    package static let historyName: String = TableSchema.historyName
    /// Where the value of a history row has its timestamp (8 bytes, big endian), which a group fills in when it is applied.
    package static let historyTimeOffset: Int = 12
    static let column: UInt32 = 2
    /// As the version in a part's mutation, it says that the table's entries keep their timestamps.
    static let keptTimestamps: Int64 = 0
    /// How long a group's receipt is kept, in seconds: far longer than a commit may take or be retried.
    private static let receiptLifetime: UInt32 = 3 * 3600

    package let locks: TableSchema
    package let history: TableSchema

    package init?(_ keyspace: String, in schema: Schema) {
        guard let locks = schema.table(keyspace, Self.locksName), locks.collection != nil,
            let history = schema.table(keyspace, Self.historyName)
        else { return nil }
        (self.locks, self.history) = (locks, history)
    }

    package static func all(in schema: Schema) -> [String: TrackedKeyspace] {
        schema.keyspaces.dictionary.compactMapValues { TrackedKeyspace($0.name, in: schema) }
    }

    /// The row of a partition's lock, or with a suffix one of a `VersionedPartition`.
    func lockRow(of partition: TablePartition, suffix: [UInt8] = []) -> RowKey {
        var key: ByteWriter = ByteWriter(capacity: partition.key.count + 32)
        partition.key.withView { Self.appendLockKey(of: $0, in: partition.storageID, suffix: suffix, to: &key) }
        return RowKey(locks, key.array)
    }

    private static func appendLockKey(of partition: ByteView, in table: UUID, suffix: [UInt8] = [], to key: inout ByteWriter) {
        key.append(partition)
        key.append(Key.clustered)
        withUnsafeTemporaryAllocation(byteCount: 16 + suffix.count, alignment: 8) { name in
            name.storeBytes(of: (table.high.bigEndian, table.low.bigEndian), as: (UInt64, UInt64).self)
            name[16...].copyBytes(from: suffix)
            Key.appendComponent(
                ByteView(UnsafeRawBufferPointer(name)).prefix(16 + suffix.count),
                type: .blob,
                descending: false,
                to: &key
            )
        }
        key.append(Key.endRow)
    }

    /// The partition in which a group's outcome is decided.
    func home(of id: [UInt8]) -> TablePartition {
        var key: ByteWriter = ByteWriter(capacity: 2 * id.count + 16)
        id.withView { Key.appendPartition($0, to: &key) }
        return TablePartition(locks.storageID, key.array)
    }

    /// The value in a row of `$locks`; nil if it was deleted.
    static func value(in fragment: ByteView) throws(MalformedBytes) -> ByteView? {
        var row: RowFragment = try RowFragment(fragment)
        guard let cell = try row.nextCell(), cell.flags.hasValue, row.deletion?.covers(cell.timestamp) != true else { return nil }
        return cell.value
    }

    /// Whether a mutation writes a lock. Of the values in `$locks`, only locks never expire.
    func isLock(_ mutation: [UInt8]) -> Bool { mutation.withView { isLock($0) } }

    func isLock(_ mutation: ByteView) -> Bool {
        var isLock: Bool = false
        try? MutationReader.forEachEntry(in: mutation) { (id, _, fragment) throws(MalformedBytes) in
            guard id == locks.storageID else { return }
            var row: RowFragment = try RowFragment(fragment)
            if let cell = try row.nextCell(), cell.flags.hasValue, !cell.flags.contains(.expiring) { isLock = true }
        }
        return isLock
    }

    /// The time at which a mutation of a home commits a large group; nil if it does not.
    func largeCommitTime(in mutation: [UInt8]) -> Int64? { mutation.withView { largeCommitTime(in: $0) } }

    func largeCommitTime(in mutation: ByteView) -> Int64? {
        guard mutation.count > 8 * GroupRules.largePartCount else { return nil }
        var found: Int64?
        try? MutationReader.forEachEntry(in: mutation) { (id, _, fragment) throws(MalformedBytes) in
            guard id == locks.storageID, case .committed(_, let time, let parts)? = try Self.record(in: fragment.array) else {
                return
            }
            if parts.count >= GroupRules.largePartCount { found = time }
        }
        return found
    }

    static func record(in fragment: [UInt8]?) throws(MalformedBytes) -> LockRecord? {
        let bytes: [UInt8]? = try fragment?.withView { (view) throws(MalformedBytes) in try value(in: view)?.array }
        return try bytes.map { (bytes) throws(MalformedBytes) in try LockRecord(decoding: bytes) }
    }

    /// - Parameters:
    ///   - locks: a shard's rows of `$locks`.
    ///   - key: is overwritten. Many calls share it, so that none allocates.
    package static func isLocked(
        _ partition: ByteView,
        of table: TableSchema,
        in locks: TableStore,
        key: inout ByteWriter
    ) throws(StorageError) -> Bool {
        key.removeAll()
        appendLockKey(of: partition, in: table.storageID, to: &key)
        return holdsLock(try locks.get(key.view, partitionLength: partition.count))
    }

    static func holdsLock(_ fragment: ByteView?) -> Bool {
        guard let fragment else { return false }
        // A damaged lock stays a lock.
        do { return try value(in: fragment) != nil } catch { return true }
    }

    /// The mutation of a group's step; empty if it writes nothing.
    func mutation(of effect: GroupRules.Effect, at key: [UInt8], timestamp: Int64) throws(MalformedBytes) -> [UInt8] {
        var writer: MutationWriter = MutationWriter(capacity: 1024)
        try append(effect, at: key, timestamp: timestamp, to: &writer)
        return writer.bytes.array
    }

    func append(
        _ effect: GroupRules.Effect,
        at key: [UInt8],
        timestamp: Int64,
        to writer: inout MutationWriter
    ) throws(MalformedBytes) {
        var row: ByteWriter = ByteWriter(capacity: 1024)
        let now: Int64 = timestamp / 1_000_000
        switch effect {
        case .keep: return
        case .put(let record):
            let ttl: UInt32 = record.group == nil ? Self.receiptLifetime : 0
            // Every replica that accepts the commit must raise its clock to the commit's time.
            let time: Int64 = if case .committed(_, let time, _) = record { time } else { timestamp }
            RowEncoder.begin(liveness: nil, base: time, to: &row)
            record.bytes.withView { value in
                var cell: Cell = Cell(column: Self.column, flags: [], timestamp: time, value: value)
                if ttl > 0 { (cell.flags, cell.ttl, cell.localTime) = (.expiring, ttl, now + Int64(ttl)) }
                RowEncoder.append(cell, base: time, to: &row)
            }
        case .apply(let mutation, let time):
            var restamper = Restamper()
            try restamper.append(mutation, in: self, time: time, to: &writer)
            // The same for a part, whose replicas may not be those of the home.
            RowEncoder.begin(liveness: nil, deletion: Deletion(timestamp: max(timestamp, time), localTime: now), to: &row)
        case .remove: RowEncoder.begin(liveness: nil, deletion: Deletion(timestamp: timestamp, localTime: now), to: &row)
        }
        writer.begin(table: locks.storageID)
        key.withView { writer.add(key: $0, value: row.view) }
    }

    /// The latest timestamp of the hybrid clock in a mutation of a tracked table; 0 if it is empty.
    package static func latestTimestamp(in mutation: [UInt8], of table: TableSchema) -> Int64 {
        var latest: Int64 = 0
        // The entries of a CQL table have timestamps of wall clocks. The partition's version has the hybrid clock's.
        let skipped: UUID? = table.collection == nil ? table.storageID : nil
        // Storage refuses a malformed mutation.
        try? MutationReader.forEachEntry(of: mutation) { (storageID, _, value) throws(MalformedBytes) in
            guard storageID != skipped else { return }
            let row: RowFragment = try RowFragment(value)
            latest = max(latest, row.base, row.deletion?.timestamp ?? 0)
        }
        return latest
    }
}

/// A row of a table, by its whole key.
package struct RowKey: Sendable {
    package let table: TableSchema
    package let key: [UInt8]
    /// The columns of which an update needs only the timestamps. See `RowLookup.omission`.
    package var omittedColumns: ColumnSet

    package init(_ table: TableSchema, _ key: [UInt8], omitting omittedColumns: ColumnSet = ColumnSet()) {
        self.omittedColumns = omittedColumns
        self.table = table
        self.key = key
    }
}

extension Schema {
    /// The edits that make the histories of some keyspaces start anew, after writes were lost or have bypassed them.
    ///
    /// They remove the horizon instead of moving it, because a change stream could pass a new one before it is published. The next
    /// horizon is then later than every position that was given out: it follows the clocks of all members that answer.
    package func restartingHistories(of keyspaces: some Sequence<String>) -> [SchemaEdit] {
        // The BSON document `{v: 1}`.
        let starting: [UInt8] = [12, 0, 0, 0, 0x10, UInt8(ascii: "v"), 0, 1, 0, 0, 0, 0]
        return keyspaces.compactMap { TrackedKeyspace($0, in: self)?.history }.filter { $0.collection != starting }.map {
            .putTable($0.changing(collection: starting))
        }
    }
}
