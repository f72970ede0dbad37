// SPDX-License-Identifier: Apache-2.0

/// What became of the settings of cassandra.yaml (3.11 to 5.0) that Tholos doesn't have.
enum CassandraSettings {
    /// The advice for a name; nil if Cassandra has no such setting.
    static func fate(of name: String) -> String? {
        // Before 4.1 the unit was part of the name.
        let unit: String? = units.first { name.hasSuffix($0) }
        let base: String = String(name.dropLast(unit?.count ?? 0))
        if unit != nil, let setting = Setting.named(base) { return "use \(base), which takes \(setting.allowed)" }
        let rule: Rule? =
            rules.first { $0.patterns.contains(base[...]) } ?? rules.first { $0.patterns.contains { matches(base, $0) } }
        return rule?.advice
    }

    private struct Rule {
        /// Names, which may begin or end with `*`.
        let patterns: [Substring]
        let advice: String

        init(_ advice: String, _ patterns: String) {
            self.advice = advice
            self.patterns = patterns.split(whereSeparator: \.isWhitespace)
        }
    }

    private static func matches(_ name: String, _ pattern: Substring) -> Bool {
        pattern.last == "*" && name.hasPrefix(pattern.dropLast()) || pattern.first == "*" && name.hasSuffix(pattern.dropFirst())
    }

    private static let units: [String] = [
        "_in_ms", "_in_kb", "_in_mb", "_in_bytes", "_in_minutes", "_in_sec", "_mb_per_sec", "_megabits_per_sec", "_kb", "_mb",
        "_ms",
    ]

    /// A full name wins over a pattern, and an earlier pattern over a later one.
    private static let rules: [Rule] = [
        Rule("use seeds, such as seeds: [10.0.0.1, 10.0.0.2]", "seed_provider"),
        Rule("use data_center and rack, or rackdc_file", "endpoint_snitch initial_location_provider node_proximity"),
        Rule(
            "use listen_address, and broadcast_address behind NAT",
            "listen_interface* listen_on_broadcast_address prefer_local_connections"
        ),
        Rule("use rpc_address", "rpc_interface*"),
        Rule(
            "use internode_encryption, internode_certificate, internode_key and internode_authority",
            "server_encryption_options internode_authenticator"
        ),
        Rule("use storage_port, which also serves TLS", "ssl_storage_port"),
        Rule(
            "use data_directory, the one folder for all data",
            "data_file_directories commitlog_directory hints_directory saved_caches_directory"
                + " local_system_data_file_directory metadata_directory"
        ),
        Rule("use memtable_space, or memory", "memtable_heap_space memtable_offheap_space memtable_cleanup_threshold"),
        Rule(
            "use block_cache_size, or memory; there are no other caches",
            "file_cache_* key_cache_* row_cache_* counter_cache_* index_summary_* cache_load_timeout*"
                + " buffer_pool_* paxos_cache_size"
        ),
        Rule("use native_transport_port_shard_aware", "native_shard_aware_transport_port"),
        Rule(
            "use native_transport_max_request_data_in_flight",
            "native_transport_max_concurrent_requests* native_transport_max_request_data_in_flight_per_ip"
                + " networking_cache_size native_transport_receive_queue_capacity"
        ),
        Rule(
            "use native_transport_max_concurrent_connections; there is no limit per address",
            "native_transport_max_concurrent_connections_per_ip"
        ),
        Rule(
            "use commitlog_sync; group mode chooses its own window",
            "commitlog_sync_group_window commitlog_sync_batch_window periodic_commitlog_sync_lag_block"
        ),
        Rule("use commitlog_segment_size; a write may be half as large", "max_mutation_size max_value_size"),
        Rule("use stream_throughput, in MiB/s", "stream_throughput_outbound inter_dc_stream_throughput_outbound entire_sstable_*"),
        Rule("use prepared_statements_max, a number of statements", "prepared_statements_cache_size"),
        Rule("use write_request_timeout", "counter_write_request_timeout"),
        Rule(
            "use read_request_timeout, range_request_timeout and write_request_timeout",
            "request_timeout truncate_request_timeout native_transport_timeout"
        ),
        Rule("use page_work_max; a page ends early instead of failing", "tombstone_failure_threshold"),
        Rule("use disk_reserve", "min_free_space_per_drive max_space_usable_for_compactions_in_percentage data_disk_usage_*"),
        Rule("use replace_address_first_boot", "replace_address"),
        Rule("use tholos admin snapshot; there are no incremental backups", "incremental_backups snapshot_*"),
        Rule("remove it: the partitioner is always Murmur3Partitioner", "partitioner"),
        Rule(
            "remove it: a new node always bootstraps, and its tokens are allocated for an even load",
            "auto_bootstrap allocate_tokens_*"
        ),
        Rule(
            "remove it: roles are part of the schema and need no manager or cache; authenticator and authorizer turn them on",
            "role_manager roles_* permissions_* credentials_* auth_* traverse_auth_from_root"
        ),
        Rule(
            "remove it: Tholos has no password rules, and does not restrict roles by network or data center",
            "network_authorizer cidr_* password_*"
        ),
        Rule(
            "use client_encryption, client_certificate, client_key and client_authority",
            "client_encryption_options native_transport_port_ssl crypto_provider"
        ),
        Rule("use audit_log, audit_log_directory and audit_log_max_size", "audit_logging_options"),
        Rule("remove it: Tholos does not encrypt files, so use disk encryption", "transparent_data_encryption_options"),
        Rule(
            "remove it: shards run all requests, so use num_shards instead of thread pools",
            "concurrent_reads concurrent_writes concurrent_counter_writes concurrent_materialized_view_*"
                + " concurrent_validations concurrent_index_builders concurrent_merkle_tree_requests"
                + " memtable_flush_writers native_transport_max_threads native_transport_max_auth_threads"
                + " max_hints_delivery_threads"
        ),
        Rule(
            "remove it: Tholos has no Thrift interface",
            "start_rpc rpc_port rpc_server_type rpc_min_threads rpc_max_threads rpc_send_buff_size*"
                + " rpc_recv_buff_size* thrift_* request_scheduler*"
        ),
        Rule("remove it: the CQL port opens at the start, and tholos admin disablebinary closes it", "start_native_transport"),
        Rule("remove it: Tholos has no change data capture", "cdc_*"),
        Rule(
            "remove it: Tholos has no user-defined functions, triggers or SASI indexes",
            "user_defined_function* scripted_user_defined_functions_enabled enable_user_defined_functions*"
                + " enable_scripted_user_defined_functions user_function_timeout_policy allow_insecure_udfs"
                + " allow_extra_insecure_udfs sasi_indexes_enabled enable_sasi_indexes triggers_*"
        ),
        Rule(
            "remove it: materialized views and secondary indexes are always available",
            "materialized_views_enabled enable_materialized_views secondary_indexes_enabled"
                + " default_secondary_index* sai_*"
        ),
        Rule(
            "remove it: Tholos has no transient replication, compact storage or Accord",
            "transient_replication_enabled enable_transient_replication drop_compact_storage_enabled"
                + " enable_drop_compact_storage compact_tables_enabled accord"
        ),
        Rule(
            "remove it: Tholos does not run on a JVM",
            "gc_log_threshold gc_warn_threshold heap_dump_path dump_heap_on_uncaught_exception"
                + " memtable_allocation_type jmx_* windows_timer_interval use_offheap_merkle_trees"
        ),
        Rule("use slow_query_threshold", "slow_query_log_timeout"),
        Rule(
            "remove it: Tholos has no query log or stored traces",
            "full_query_logging_options trace_type_* tracetype_*"
                + " diagnostic_events_enabled ideal_consistency_level client_error_reporting_exclusions"
        ),
        Rule(
            "remove it: a damaged block is quarantined, and a failed commit log stops writes",
            "disk_failure_policy commit_failure_policy corrupted_tombstone_strategy"
        ),
        Rule(
            "remove it: Tholos has no such guardrail",
            "*_warn_threshold *_fail_threshold *_warning_threshold *_warned *_disallowed *_ignored"
                + " read_thresholds_enabled replica_filtering_protection allow_filtering_enabled group_by_enabled"
                + " user_timestamps_enabled uncompressed_tables_enabled drop_truncate_table_enabled"
                + " drop_keyspace_enabled alter_table_enabled simplestrategy_enabled"
                + " read_before_write_list_operations_enabled zero_ttl_on_twcs_* default_keyspace_rf denylist_*"
                + " partition_denylist_enabled use_statements_enabled"
        ),
        Rule(
            "remove it: only max_hint_window, max_hints_size_per_host and hinted_handoff_throttle tune hints",
            "hints_* hint_window_persistent_enabled max_hints_file_size auto_hints_cleanup_enabled"
                + " transfer_hints_on_decommission hinted_handoff_disabled_datacenters"
        ),
        Rule(
            "remove it: repairs need no tuning beyond auto_repair",
            "repair_* repaired_data_* report_unconfirmed_repaired_data_mismatches"
                + " validation_preview_purge_head_start* incremental_repair_*"
        ),
        Rule(
            "remove it: failure detection, replica selection and networking are not configurable",
            "dynamic_snitch* phi_convict_threshold internode_* inter_dc_tcp_nodelay cross_node_timeout otc_*"
                + " streaming_* stream_entire_sstables rpc_keepalive back_pressure_*"
                + " native_transport_allow_older_protocols native_transport_idle_timeout"
                + " native_transport_flush_in_batches_legacy batchlog_* paxos_* block_for_peers_*"
        ),
        Rule(
            "remove it: the storage engine chooses this itself; compaction and compression are table options",
            "column_index_* trickle_fsync* sstable_* sstable memtable flush_compression default_compaction"
                + " commitlog_total_space commitlog_compression commitlog_disk_access_mode"
                + " commitlog_max_compression_buffers_in_pool disk_access_mode disk_optimization_*"
                + " uuid_sstable_identifiers_enabled automatic_sstable_upgrade max_concurrent_automatic_sstable_upgrades"
                + " storage_compatibility_mode startup_checks autocompaction_on_startup_enabled"
        ),
    ]
}
