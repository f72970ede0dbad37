// SPDX-License-Identifier: Apache-2.0

internal import Model

// Warnings about what Cassandra or ScyllaDB obey, and Tholos only accepts.

extension PreparedStatement {
    /// The same completion, which also warns if a clause of the statement has no effect.
    func warningOfIgnoredClause(_ completion: @escaping QueryProcessor.Completion) -> QueryProcessor.Completion {
        let warning: String
        if case .select(let select) = statement, select.bypassesCache {
            warning = "BYPASS CACHE is ignored: the node decides which blocks it caches"
        } else if case .batch(let batch) = plan, let ignored = batch.writes.ignoredTimestampWarning {
            warning = ignored
        } else {
            return completion
        }
        return QueryProcessor.warning(warning, in: completion)
    }
}

extension Collection<WritePlan> {
    /// For the statements of a batch.
    var ignoredTimestampWarning: String? {
        guard contains(where: \.condition.isConditional), contains(where: { $0.timestamp != nil }) else { return nil }
        return "USING TIMESTAMP is ignored: a conditional batch gets its timestamp from Paxos"
    }
}

extension QueryProcessor {
    /// The same completion, whose outcome has one more warning.
    package static func warning(_ warning: String, in completion: @escaping Completion) -> Completion {
        { outcome in
            var warned = outcome
            warned.warnings.append(warning)
            completion(warned)
        }
    }
}

extension SchemaPlan {
    private static let storedOnlyOptions: Set<String> = [
        "additional_write_policy", "caching", "crc_check_chance", "incremental_backups", "max_index_interval",
        "memtable_flush_period_in_ms", "min_index_interval", "auto_training_enabled", "training_min_frequency",
        "max_sstables_per_shard_factor", "parallelize_output_shards",
    ]

    private static let timeoutWarning: String =
        "With tombstone_gc mode 'timeout', tombstones that a replica has missed are kept past gc_grace_seconds, until it is repaired"
        + " or removed. The mode 'immediate' never waits, but deleted rows can return"

    /// A warning for each option without effect that the plan changes, and for each whose effect is not Cassandra's.
    func warningsOfStoredOptions(in schema: Schema) -> [String] {
        edits.flatMap { edit -> [String] in
            guard case .putTable(let table) = edit else { return [] }
            let old = schema.table(id: table.id)?.options ?? TableOptions()
            var changed = table.options.all.filter { [all = old.all] option in !all.contains { $0 == option } }.map(\.name)
            changed += table.options.compression.filter { old.compression[$0.key] != $0.value }.keys.sorted()
            changed += table.options.compaction.filter { old.compaction[$0.key] != $0.value }.keys.sorted()
            var warnings = changed.filter(Self.storedOnlyOptions.contains).map { "The option \($0) is stored, but has no effect" }
            let waits = [PurgeRule(old), table.purging].map { $0.isExplicit && $0.heedsAbsences }
            if waits == [false, true], !table.name.hasPrefix("$") { warnings.append(Self.timeoutWarning) }
            return warnings + (schema.table(id: table.id).map { Self.differences(changing: $0, to: table) } ?? [])
        }
    }

    private static func differences(changing old: TableSchema, to new: TableSchema) -> [String] {
        if old.isCompact, !new.isCompact {
            return ["Unlike in Cassandra, DROP COMPACT STORAGE exposes no hidden columns and makes no column static"]
        }
        return new.indexes.filter { old.index($0.name) == nil && $0.options["ascii"]?.lowercased() == "true" }
            .filter { $0.options[IndexSchema.foldedLettersOption] == nil }
            .map {
                "Below feature level 10, the option ascii of \($0.name) only removes accents; create the index anew after the upgrade"
            }
    }
}
