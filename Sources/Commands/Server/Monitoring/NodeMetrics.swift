// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Admission
import CQL
internal import Cluster
internal import Documents
internal import Environment
import Foundation
import Model
internal import Node
internal import Reactor
import Storage
internal import TLS
import Transport

/// The answer to `GET /metrics`.
///
/// Every name here is public, and is listed in docs/monitoring.md.
struct NodeMetrics {
    private typealias Labels = MetricsText.Labels

    private let context: AdminContext
    private let state: NodeCondition
    private var text: MetricsText = MetricsText()

    static func text(_ context: AdminContext) async -> [UInt8] {
        var metrics: NodeMetrics = NodeMetrics(context: context, state: await NodeCondition(context))
        metrics.addNode()
        if !metrics.state.isStalled { metrics.addFeatureLevel(await FeatureLevelFacts(context.node)) }
        metrics.addRequests(await context.latencies.totals())
        metrics.addTurns(await context.turns.times())
        metrics.addLimits()
        metrics.addCertificates()
        metrics.addTables()
        metrics.addMemory()
        metrics.addRequestMemory(await context.requestMemory())
        metrics.addCompaction()
        metrics.addDisk()
        metrics.addPeers()
        metrics.addHints()
        metrics.addTransfers()
        metrics.addHistory(await MonitoringCommands.history(context))
        metrics.addProcess()
        return metrics.text.bytes
    }

    private mutating func addNode() {
        text.begin("tholos_node_info", .gauge, "Always 1; the labels identify the node.")
        let location = context.node.coordinator.flatMap { $0.view.node($0.view.local)?.location }
        let labels: Labels = Labels([
            "cluster_name": context.system.clusterName, "data_center": location?.dataCenter ?? context.system.dataCenter,
            "rack": location?.rack ?? context.system.rack, "host_id": context.system.hostID.description,
            "version": ProductVersion.text,
        ])
        text.sample(1, labels)
        text.gauge("tholos_ready", context.unreadiness == nil ? 1 : 0, "1 if the node serves clients, as /ready says.")
        text.gauge("tholos_shards", context.node.shards.count, "Shards, each with one thread.")
    }

    private mutating func addFeatureLevel(_ facts: FeatureLevelFacts) {
        text.gauge("tholos_feature_level", facts.level, "The feature level in force.")
        text.gauge("tholos_feature_level_supported", facts.supported, "The feature level of this node's release.")
        text.gauge("tholos_feature_level_held", facts.isHeld ? 1 : 0, "1 while the setting feature_level of a node keeps it down.")
    }

    private mutating func addRequests(_ counters: RequestCounters) {
        let series: [(operation: RequestOperation, labels: Labels)] = RequestOperation.allCases.map {
            ($0, Labels(["protocol": $0.protocolName, "operation": $0.name]))
        }
        text.begin("tholos_requests_total", .counter, "Client requests answered, including those that failed.")
        for (operation, labels) in series { text.sample(counters.requests(operation), labels) }
        text.begin("tholos_request_errors_total", .counter, "Client requests answered with an error.")
        for (operation, labels) in series {
            for kind in RequestErrorKind.allCases {
                text.sample(counters.errors(operation, kind), labels.adding("error", kind.name))
            }
        }
        text.begin("tholos_request_duration_seconds", .histogram, "Time from a request's arrival to its answer.")
        for (operation, labels) in series {
            addHistogram(counters.buckets(operation), bounds: RequestCounters.bounds, seconds: counters.seconds(operation), labels)
        }
        text.begin("tholos_client_connections", .gauge, "Open client connections.")
        text.sample(context.clients.count ?? 0, Labels(["protocol": "cql"]))
        text.sample(context.clients.documentCount, Labels(["protocol": "mongodb"]))
    }

    private mutating func addTurns(_ turns: TurnTimes) {
        text.begin("tholos_shard_turn_duration_seconds", .histogram, "Time from one poll of a shard to its next, without sleep.")
        addHistogram(turns.counts, bounds: TurnTimes.bounds, seconds: Double(turns.nanoseconds) / 1e9, Labels())
    }

    /// The bounds are in nanoseconds, and the counts are not cumulative.
    private mutating func addHistogram(_ counts: [Int], bounds: [UInt64], seconds: Double, _ labels: Labels) {
        let names: [String] = bounds.map { $0 % 1_000_000_000 == 0 ? "\($0 / 1_000_000_000)" : "\(Double($0) / 1e9)" }
        var total: Int = 0
        for (bound, count) in zip(names + ["+Inf"], counts) {
            total += count
            text.sample(total, labels.adding("le", bound), suffix: "_bucket")
        }
        text.sample(seconds, labels, suffix: "_sum")
        text.sample(total, labels, suffix: "_count")
    }

    private mutating func addLimits() {
        let admission: AdmissionControl = context.documents.admissionControl
        let totals: [Refusal.Limit: Int] = admission.refusals.totals
        text.begin("tholos_requests_refused_total", .counter, "Requests refused by a rate limit or a circuit breaker.")
        for limit in Refusal.Limit.allCases { text.sample(totals[limit] ?? 0, Labels(["limit": limit.rawValue])) }
        text.gauge("tholos_circuit_breakers_open", context.openBreakerCount, "Circuit breakers that refuse their statements.")
        text.counter(
            "tholos_connections_refused_total",
            context.monitoring.connections.refusedCount,
            "Client connections refused at a limit."
        )
        text.counter(
            "tholos_writes_delayed_total",
            state.admissions.sum(\.delayedWrites),
            "Writes delayed for flushes or compactions."
        )
        text.counter(
            "tholos_writes_refused_total",
            state.admissions.sum(\.refusedWrites),
            "Writes refused for lack of memory or disk space."
        )
        text.gauge("tholos_writes_waiting", state.shards.sum(\.heldWrites), "Writes that are being delayed.")
    }

    private mutating func addCertificates() {
        let expiries = context.monitoring.certificates.expiries
        func add(_ name: String, _ help: String, _ time: (CertificateExpiry) -> Int64) {
            text.begin(name, .gauge, help)
            let earliest = Dictionary(expiries.map { ($0.setting, time($0)) }, uniquingKeysWith: min)
            for (setting, time) in earliest.sorted(by: <) { text.sample(time, Labels(["setting": setting])) }
        }
        add("tholos_certificate_expiry_timestamp_seconds", "The earliest expiry in a PEM file, in Unix time.", \.time)
        add("tholos_certificate_warning_timestamp_seconds", "When doctor begins to warn of it, in Unix time.", \.warningTime)
    }

    private mutating func addTables() {
        let shown: [(metrics: TableMetrics, labels: Labels)] = state.tables.prefix(context.monitoring.tablesMax).map {
            ($0.metrics, Labels(["keyspace": $0.schema.keyspace, "table": $0.schema.name]))
        }
        func add(_ name: String, _ kind: MetricsText.Kind, _ help: String, _ value: (TableMetrics) -> Int) {
            text.begin(name, kind, help)
            for (metrics, labels) in shown { text.sample(value(metrics), labels) }
        }
        add("tholos_table_reads_total", .counter, "Local reads: lookups and steps of scans.", \.reads)
        add("tholos_table_writes_total", .counter, "Local writes, one for each partition of a mutation.", \.writes)
        add("tholos_table_sstables", .gauge, "Live SSTables.") { $0.data.files.count + $0.data.unreadableFiles.count }
        add("tholos_table_disk_bytes", .gauge, "Size of the live SSTables.", \.data.size)
        add("tholos_table_tombstones", .gauge, "Tombstones in the live SSTables.") { $0.data.sum(\.tombstoneCount) }
        add("tholos_table_memtable_bytes", .gauge, "Size of the table's memtables.", \.data.memtableBytes)
        text.gauge("tholos_tables", state.tables.count, "Stored tables, views and collections.")
        text.gauge(
            "tholos_tables_omitted",
            state.tables.count - shown.count,
            "Tables without series, because of metrics_max_tables."
        )
    }

    private mutating func addMemory() {
        let options: NodeOptions = context.node.options
        text.gauge("tholos_memory_limit_bytes", options.memory, "The memory budget.")
        text.gauge("tholos_memtable_bytes", state.shards.sum(\.memtableBytes), "Size of all memtables.")
        text.gauge(
            "tholos_memtable_limit_bytes",
            options.store.memtableSpace * state.shards.count,
            "Size at which memtables are flushed."
        )
        text.gauge(
            "tholos_flushes_pending",
            state.tables.sum(\.metrics.data.waitingMemtables),
            "Memtables that are being flushed or wait."
        )
        text.counter("tholos_flushes_total", context.node.tasks.endedCounts[.flush] ?? 0, "Flushes that have ended.")
        text.gauge("tholos_block_cache_bytes", state.shards.sum(\.cache.usedCount), "Size of the block cache.")
        text.gauge("tholos_block_cache_limit_bytes", state.shards.sum(\.cache.capacity), "Capacity of the block cache.")
        text.counter("tholos_block_cache_hits_total", state.shards.sum(\.cache.hitCount), "Blocks found in the cache.")
        text.counter("tholos_block_cache_misses_total", state.shards.sum(\.cache.missCount), "Blocks read from files.")
    }

    private mutating func addRequestMemory(_ memory: RequestMemoryFacts) {
        let parts: [RequestMemoryFacts.Part] = memory.kinds + [memory.requestsInFlight]
        text.begin("tholos_request_memory_bytes", .gauge, "Memory that requests hold.")
        for part in parts { text.sample(part.used, Labels(["kind": part.kind])) }
        text.begin("tholos_request_memory_limit_bytes", .gauge, "The most memory that requests may hold for one purpose.")
        for part in parts { text.sample(part.limit, Labels(["kind": part.kind])) }
    }

    private mutating func addCompaction() {
        let running: [BackgroundTask] = context.node.tasks.all.filter { $0.kind != .flush }
        let pending: Int = max(0, state.tables.sum(\.metrics.data.compactions) - running.count)
        let ended: Int = context.node.tasks.endedCounts.filter { $0.key != .flush }.values.reduce(0, +)
        let backlog: Double = state.shards.map { max($0.backlog.files, $0.backlog.replaced) }.max() ?? 0
        text.gauge("tholos_compactions_active", running.count, "Running compactions, scrubs and index builds.")
        text.gauge("tholos_compactions_pending", pending, "Compactions that wait for their turn.")
        text.counter("tholos_compactions_total", ended, "Compactions, scrubs and index builds that have ended.")
        text.gauge(
            "tholos_compaction_remaining_bytes",
            running.sum { max(0, $0.total - $0.done) },
            "Input left to running compactions."
        )
        text.gauge(
            "tholos_compaction_backlog_ratio",
            backlog,
            "How far compaction is behind, from 0 to 1; writes slow down above 0.5."
        )
        let failing: Int = state.shards.count { $0.backgroundFailure != nil }
        text.gauge("tholos_background_failing_shards", failing, "Shards whose last flush or compaction failed.")
    }

    private mutating func addDisk() {
        text.gauge("tholos_commit_log_segments", state.shards.sum(\.commitLogSegments), "Commit log segments in use.")
        text.counter(
            "tholos_commit_log_written_bytes_total",
            state.shards.sum(\.commitLogWrittenBytes),
            "Mutations written to the commit log."
        )
        text.gauge(
            "tholos_commit_log_failed_shards",
            state.shards.count { $0.commitLogFailure != nil || state.isStalled },
            "Shards whose commit log has failed or hangs."
        )
        text.gauge("tholos_disk_size_bytes", state.disk?.size, "Size of the data folder's file system.")
        text.gauge("tholos_disk_free_bytes", state.disk?.free, "Free space on the data folder's file system.")
        text.gauge(
            "tholos_disk_full",
            state.admissions.contains(where: \.isDiskFull) ? 1 : 0,
            "1 while writes are refused for a full disk."
        )
        text.gauge("tholos_sstable_bytes", state.tables.sum(\.metrics.data.size), "Size of all live SSTables.")
        text.gauge("tholos_sstables_damaged", state.damagedTables.sum(\.files), "SSTables in which damage was found.")
        text.gauge(
            "tholos_last_backup_timestamp_seconds",
            context.lastBackup.time,
            "When the last complete backup through this node began, in Unix time; 0 if there was none."
        )
        text.gauge(
            "tholos_followed_backup_timestamp_seconds",
            context.followedBackup.time,
            "Up to when backup --follow has saved the history through this node, in Unix time; 0 if it never has."
        )
    }

    private mutating func addPeers() {
        let peers: [(peer: NodeCondition.Peer, labels: Labels)] = state.peers.map {
            ($0, Labels(["peer": $0.record.address.description, "peer_host_id": $0.record.id.description]))
        }
        text.begin("tholos_peer_up", .gauge, "1 if this node sees the peer as up.")
        for (peer, labels) in peers { text.sample(peer.isUp ? 1 : 0, labels) }
        text.begin("tholos_peer_info", .gauge, "Always 1; the label names the release that the peer last announced.")
        for (peer, labels) in peers { text.sample(1, labels.adding("version", state.versions[peer.record.id] ?? "unknown")) }
        text.begin("tholos_peer_hint_bytes", .gauge, "Size of the hints stored for the peer.")
        for (peer, labels) in peers { text.sample(peer.hintBytes, labels) }
        text.begin("tholos_peer_clock_offset_seconds", .gauge, "How far the peer's wall clock is ahead of the nodes' median.")
        for (peer, labels) in peers {
            if let offset = state.peerClockOffsets[peer.record.id] { text.sample(Double(offset) / 1e6, labels) }
        }
        text.gauge(
            "tholos_clock_offset_seconds",
            Double(state.clockOffset) / 1e6,
            "How far this node's wall clock is ahead of the nodes' median."
        )
        text.gauge(
            "tholos_peers_schema_disagreeing",
            state.peers.count { $0.otherSchema != nil },
            "Live peers with another schema version."
        )
        let coordinator: Coordinator? = context.node.coordinator
        let dropped: Int = coordinator?.expiredCounts.values.reduce(0, +) ?? 0
        text.counter("tholos_internode_requests_dropped_total", dropped, "Requests of peers dropped after their timeout.")
        text.counter("tholos_speculative_reads_total", coordinator?.speculationCount ?? 0, "Reads sent to an extra replica.")
    }

    private mutating func addHints() {
        text.counter("tholos_hints_stored_total", state.hints?.kept ?? 0, "Hints stored for peers.")
        text.counter("tholos_hints_delivered_total", state.hints?.delivered ?? 0, "Hints delivered to peers.")
        text.counter("tholos_hints_dropped_total", state.hints?.refused ?? 0, "Hints not stored; their writes need a repair.")
    }

    private mutating func addTransfers() {
        let repairs: Int = state.transfers.count { $0.purpose.hasSuffix("repair") }
        let streams: [TransferProgress] = state.transfers.filter { !$0.purpose.hasSuffix("repair") }.map(\.progress)
        text.gauge("tholos_repairs_active", repairs, "Running repairs.")
        text.counter("tholos_scheduled_repairs_completed_total", state.repairs.done, "Scheduled repairs of a range that succeeded.")
        text.counter("tholos_scheduled_repairs_failed_total", state.repairs.failed, "Scheduled repairs of a range that failed.")
        text.gauge("tholos_repair_overdue_ranges", state.repairs.overdue, "Ranges of tables not repaired within gc_grace_seconds.")
        text.gauge("tholos_tombstones_held_bytes", state.heldTombstoneBytes, "Tombstones kept for replicas that were down.")
        text.gauge("tholos_streams_active", streams.count, "Running joins, moves, removals, replication changes and rebuilds.")
        text.gauge(
            "tholos_stream_transferred_bytes",
            streams.sum { $0.bytes + $0.repairedBytes + $0.fileBytes },
            "Progress of running streams."
        )
        text.gauge(
            "tholos_stream_remaining_ranges",
            streams.sum { max(0, $0.rangesTotal - $0.rangesDone) },
            "Ranges left to running streams."
        )
        addTransferReports()
    }

    private mutating func addTransferReports() {
        // Two repairs have the same purpose, and a series must not appear twice.
        let sums = Dictionary(state.transfers.map { ($0.purpose, $0.progress) }) { $0.joined(with: $1) }
        let reports = sums.map { TransferReport($0, $1) }.sorted { $0.purpose < $1.purpose }
        let gauges: [(name: String, help: String, value: (TransferReport) -> Int?)] = [
            ("tholos_transfer_bytes", "Files and rows that the stream or repair has moved.", { $0.bytes }),
            ("tholos_transfer_remaining_bytes", "Files that are still to come.", { $0.remainingBytes }),
            ("tholos_transfer_bytes_per_second", "The mean rate of the stream or repair.", { $0.bytesPerSecond }),
            ("tholos_transfer_remaining_seconds", "Its estimated time left, once that is known.", { $0.secondsLeft }),
            ("tholos_transfer_paused", "1 while it waits for room on this node's disk.", { $0.isPaused ? 1 : 0 }),
        ]
        for gauge in gauges {
            text.begin(gauge.name, .gauge, gauge.help)
            for report in reports {
                if let value = gauge.value(report) { text.sample(value, Labels(["transfer": report.purpose])) }
            }
        }
    }

    private mutating func addHistory(_ history: HistoryStatistics) {
        text.gauge("tholos_transactions_open", history.openTransactions, "Open transactions that this node coordinates.")
        text.gauge("tholos_change_streams_open", history.openChangeStreams, "Open change streams.")
        text.gauge("tholos_open_writes", history.openWrites, "Promised writes that are not yet known to be at a majority.")
        let shown: [(database: HistoryStatistics.Database, labels: Labels)] = history.databases.prefix(context.monitoring.tablesMax)
            .map { ($0, Labels(["keyspace": $0.name])) }
        text.begin("tholos_history_bytes", .gauge, "Size of the database's history in SSTables and memtables.")
        for (database, labels) in shown { text.sample(database.bytes, labels) }
        text.begin("tholos_history_horizon_seconds", .gauge, "The Unix time from which the database's history is complete.")
        for (database, labels) in shown { if let horizon = database.horizon { text.sample(horizon / 1_000_000, labels) } }
        text.gauge("tholos_history_limit_bytes", history.bytesMax, "Size of all histories beyond which they are trimmed early.")
    }

    /// Under the names that Prometheus's client libraries use.
    private mutating func addProcess() {
        let memory: ProcessMemory? = ProcessMemory()
        var limit: rlimit = rlimit()
        let hasLimit: Bool = getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0
        let descriptors: Int? = try? FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd").count
        text.counter("process_cpu_seconds_total", Double(clock()) / 1e6, "User and system CPU time.")
        text.gauge("process_resident_memory_bytes", memory?.resident, "Resident memory.")
        text.gauge("process_virtual_memory_bytes", memory?.virtual, "Virtual memory.")
        text.gauge("process_open_fds", descriptors, "Open file descriptors.")
        text.gauge("process_max_fds", hasLimit ? limit.rlim_cur : nil, "The limit on open file descriptors.")
        text.gauge("process_start_time_seconds", context.monitoring.startTime, "When the node started, in Unix time.")
    }
}

extension Array {
    fileprivate func sum(_ number: (Element) -> Int) -> Int { reduce(0) { $0 + number($1) } }
}
