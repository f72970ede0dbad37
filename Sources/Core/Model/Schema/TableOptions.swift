// SPDX-License-Identifier: Apache-2.0

/// The options of a table, by the names and defaults of Cassandra 5.0.
///
/// All are stored and shown. What the engine acts on: `default_time_to_live`, `gc_grace_seconds`,
/// `bloom_filter_fp_chance`, `compression`, `compaction`, ScyllaDB's `tombstone_gc`; in a cluster
/// `speculative_retry` and `read_repair`, too.
package struct TableOptions: Hashable, Sendable {
    /// A map option, in the order of its keys.
    package typealias Map = [String: String]

    package var comment = ""
    package var defaultTimeToLive: Int32 = 0
    package var gcGraceSeconds: Int32 = 864_000
    package var bloomFilterFPChance = 0.01
    package var crcCheckChance = 1.0
    package var compaction: Map = [
        "class": "org.apache.cassandra.db.compaction.UnifiedCompactionStrategy"
    ]
    package var compression: Map = TableOptions.defaultCompression
    package var caching: Map = ["keys": "ALL", "rows_per_partition": "NONE"]
    package var speculativeRetry = "99p"
    package var additionalWritePolicy = "99p"
    package var allowAutoSnapshot = true
    package var incrementalBackups = true
    package var readRepair = "BLOCKING"
    package var memtable = "default"
    package var memtableFlushPeriod: Int32 = 0
    package var minIndexInterval: Int32 = 128
    package var maxIndexInterval: Int32 = 2048
    package var cdc = false
    /// Shown only where it is not `off`.
    package var transactionalMode: TransactionalMode = .off
    /// Shown as blobs; the values are their hexadecimal text.
    package var extensions: Map = [:]
    /// When deletions may be purged (`PurgeRule`), by `mode`: `timeout`, `immediate`, `disabled` or `repair`. Cassandra
    /// doesn't know the option, so it is shown only where it was set.
    package var tombstoneGC = TableOptions.defaultTombstoneGC
    /// Shown only where it is set, too.
    package var partitionRateLimit: PartitionRateLimit = PartitionRateLimit()

    /// Stored with the options, but not among `all`.
    package var lineage: TableLineage = TableLineage()
    /// Whether a backup has asked for the writes of this table, which has `transactional_mode`. It is not among `all` either.
    package var isRecordedForBackups: Bool = false
    /// By column id. These and the labels have statements of their own, and are not among `all`.
    package var constraints: [UInt32: [ColumnConstraint]] = [:]
    package var labels: SchemaLabels = SchemaLabels()

    package static let defaultTombstoneGC: Map = [:]
    package static let defaultCompression: Map = [
        "chunk_length_in_kb": "16", "class": "org.apache.cassandra.io.compress.LZ4Compressor",
    ]

    package init() {}

    /// Cassandra 6's option `transactional_mode`.
    package enum TransactionalMode: String, CaseIterable, Sendable {
        case off
        /// Writes and serial reads are ordered with transactions.
        case mixedReads = "mixed_reads"
        /// So are all reads by partition key.
        case full
    }

    package var isTransactional: Bool { transactionalMode != .off }

    /// Whether every write of the table is a compare-and-set in a tracked keyspace.
    package var isTracked: Bool { cdc || isTransactional }

    /// Whether every write of the table adds rows to its keyspace's history. Change streams show them only with `cdc`.
    package var recordsChanges: Bool { cdc || isTransactional && isRecordedForBackups }

    /// Whether clients' reads give replicas what they are found to lack.
    package var isRepairedByReads: Bool { readRepair != "NONE" }
}

extension TableOptions {
    /// Every option by its CQL name, as text or as a map; the order is that of DESCRIBE.
    ///
    /// The one table behind storing, showing and parsing options.
    package enum Value: Hashable, Sendable {
        case text(String)
        case map(Map)
        case int(Int32)
        case double(Double)
        case boolean(Bool)
    }

    /// All options with their values; those that Cassandra doesn't have only where they were changed.
    package var all: [(name: String, value: Value)] {
        var options: [(name: String, value: Value)] = [
            ("additional_write_policy", .text(additionalWritePolicy)),
            ("allow_auto_snapshot", .boolean(allowAutoSnapshot)),
            ("bloom_filter_fp_chance", .double(bloomFilterFPChance)),
            ("caching", .map(caching)),
            ("cdc", .boolean(cdc)),
            ("comment", .text(comment)),
            ("compaction", .map(compaction)),
            ("compression", .map(compression)),
            ("memtable", .text(memtable)),
            ("crc_check_chance", .double(crcCheckChance)),
            ("default_time_to_live", .int(defaultTimeToLive)),
            ("extensions", .map(extensions)),
            ("gc_grace_seconds", .int(gcGraceSeconds)),
            ("incremental_backups", .boolean(incrementalBackups)),
            ("max_index_interval", .int(maxIndexInterval)),
            ("memtable_flush_period_in_ms", .int(memtableFlushPeriod)),
            ("min_index_interval", .int(minIndexInterval)),
            ("read_repair", .text(readRepair)),
            ("speculative_retry", .text(speculativeRetry)),
        ]
        if !partitionRateLimit.isEmpty { options.append((PartitionRateLimit.optionName, .map(partitionRateLimit.map))) }
        if isTransactional { options.append(("transactional_mode", .text(transactionalMode.rawValue))) }
        guard tombstoneGC != TableOptions.defaultTombstoneGC else { return options }
        return options + [("tombstone_gc", .map(tombstoneGC))]
    }

    /// Sets an option by its CQL name.
    ///
    /// - Returns: false when there is no such option or the value is of another kind.
    package mutating func set(_ name: String, _ value: Value) -> Bool {
        switch (name, value) {
        case ("additional_write_policy", .text(let text)): additionalWritePolicy = text
        case ("allow_auto_snapshot", .boolean(let flag)): allowAutoSnapshot = flag
        case ("incremental_backups", .boolean(let flag)): incrementalBackups = flag
        case ("bloom_filter_fp_chance", .double(let number)): bloomFilterFPChance = number
        case ("caching", .map(let map)): caching = map
        case ("cdc", .boolean(let flag)): cdc = flag
        case ("comment", .text(let text)): comment = text
        case ("compaction", .map(let map)): compaction = map
        case ("compression", .map(let map)):
            // Release 0.8.0 stored this entry where a statement had named the default.
            compression = map.filter { $0 != ("enabled", "true") }
        case ("memtable", .text(let text)): memtable = text
        case ("crc_check_chance", .double(let number)): crcCheckChance = number
        case ("default_time_to_live", .int(let number)): defaultTimeToLive = number
        case ("extensions", .map(let map)): extensions = map
        case ("gc_grace_seconds", .int(let number)): gcGraceSeconds = number
        case ("max_index_interval", .int(let number)): maxIndexInterval = number
        case ("memtable_flush_period_in_ms", .int(let number)): memtableFlushPeriod = number
        case ("min_index_interval", .int(let number)): minIndexInterval = number
        case ("read_repair", .text(let text)): readRepair = text
        case ("speculative_retry", .text(let text)): speculativeRetry = text
        case ("tombstone_gc", .map(let map)): tombstoneGC = map
        case ("transactional_mode", .text(let text)):
            guard let mode = TransactionalMode(rawValue: text) else { return false }
            transactionalMode = mode
        case (PartitionRateLimit.optionName, .map(let map)):
            guard let limit = try? PartitionRateLimit(map) else { return false }
            partitionRateLimit = limit
        default: return false
        }
        return true
    }
}
