// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

/// Translates the options of Cassandra 3, newer Cassandra versions and ScyllaDB in a schema statement, so that their DESCRIBE output loads.
///
/// An option that only tunes the other database is dropped or replaced with a warning. One that would change results or weaken a
/// guarantee if it were dropped is refused by name. Everything else is left to the planner.
struct ForeignOptions {
    private enum Rule {
        /// Dropped with any value; the text says why.
        case ignored(String)
        /// Dropped if its value, or that of the named sub-option, is absent or among the harmless ones.
        case missing(feature: String, key: String? = nil, harmless: [String])
    }

    private static let readRepair: Rule = .ignored("reads repair the replicas that they ask; see the option read_repair")
    private static let obsolete: Rule = .ignored("it is obsolete")
    private static let tablets: Rule = .ignored("data is distributed by token ranges")

    private static let tableRules: [String: Rule] = [
        "read_repair_chance": readRepair, "dclocal_read_repair_chance": readRepair,
        "index_interval": obsolete, "replicate_on_write": obsolete, "populate_io_cache_on_flush": obsolete,
        "tablets": tablets,
        "paxos_grace_seconds": .ignored("the node manages the state of conditional writes"),
        "storage_engine": .ignored("there is one storage engine"), "in_memory": .ignored("there is one storage engine"),
        "large_data_guardrails_enabled": .ignored("the size limits are settings of the node"),
        "nodesync": .ignored("run tholos admin repair"), "auto_repair": .ignored("run tholos admin repair"),
        "fast_path": .ignored("it only applies to Accord transactions"),
        "transactional_migration_from": .missing(feature: "migrations to and from Accord", harmless: ["none", "off"]),
        "synchronous_updates": .missing(feature: "synchronous view updates", harmless: ["false"]),
        "scylla_encryption_options": .missing(feature: "encryption at rest", key: "key_provider", harmless: ["none"]),
        "scylla_tags": .missing(feature: "table tags", harmless: []),
    ]

    private static let keyspaceRules: [String: Rule] = [
        "tablets": tablets,
        "fast_path": .ignored("it only applies to Accord transactions"),
        "storage": .missing(feature: "object storage", key: "type", harmless: ["local"]),
        "consistency": .missing(feature: "strongly consistent keyspaces", harmless: ["eventual"]),
        "graph_engine": .missing(feature: "graph keyspaces", harmless: []),
    ]

    private(set) var warnings: [String] = []

    mutating func translate(_ statement: Statement) throws(CQLError) -> Statement {
        switch statement {
        case .createKeyspace(let old):
            let properties: [Property] = try translate(old.properties, Self.keyspaceRules)
            return .createKeyspace(
                CreateKeyspaceStatement(keyspace: old.keyspace, ifNotExists: old.ifNotExists, properties: properties)
            )
        case .alterKeyspace(let old):
            let properties: [Property] = try translate(old.properties, Self.keyspaceRules)
            return .alterKeyspace(AlterKeyspaceStatement(keyspace: old.keyspace, ifExists: old.ifExists, properties: properties))
        case .createTable(let old):
            return .createTable(
                CreateTableStatement(
                    table: old.table,
                    ifNotExists: old.ifNotExists,
                    columns: old.columns,
                    primaryKeys: old.primaryKeys,
                    options: try translate(old.options)
                )
            )
        case .copyTable(var copy):
            copy.properties = try translate(copy.properties, Self.tableRules)
            return .copyTable(copy)
        case .alterTable(let old):
            guard case .setProperties(let properties) = old.change else { return statement }
            let change: AlterTableStatement.Change = .setProperties(try translate(properties, Self.tableRules))
            return .alterTable(AlterTableStatement(table: old.table, ifExists: old.ifExists, change: change))
        case .createView(let old):
            return .createView(
                CreateViewStatement(
                    name: old.name,
                    ifNotExists: old.ifNotExists,
                    select: old.select,
                    primaryKey: old.primaryKey,
                    options: try translate(old.options)
                )
            )
        case .alterView(let old):
            let properties: [Property] = try translate(old.properties, Self.tableRules)
            return .alterView(AlterViewStatement(name: old.name, ifExists: old.ifExists, properties: properties))
        case .createIndex(let old):
            try MissingFeatures.check(old)
            return .createIndex(
                CreateIndexStatement(
                    name: old.name,
                    ifNotExists: old.ifNotExists,
                    isCustom: old.isCustom,
                    table: old.table,
                    targets: old.targets,
                    implementation: old.implementation,
                    properties: try withoutViewOptions(old.properties)
                )
            )
        default: return statement
        }
    }

    private mutating func translate(_ clause: TableOptionsClause) throws(CQLError) -> TableOptionsClause {
        var translated: TableOptionsClause = clause
        translated.properties = try translate(clause.properties, Self.tableRules)
        return translated
    }

    /// ScyllaDB keeps an index in a view, and gives it table options.
    private mutating func withoutViewOptions(_ properties: [Property]) throws(CQLError) -> [Property] {
        let names: [String] = TableOptions().all.map(\.name) + ["tombstone_gc", "transactional_mode"]
        let translated: [Property] = try translate(properties, Self.tableRules)
        for property in translated where names.contains(property.name.name) {
            ignore(property.name.name, "an index is stored with its table")
        }
        return translated.filter { !names.contains($0.name.name) }
    }

    private mutating func translate(_ properties: [Property], _ rules: [String: Rule]) throws(CQLError) -> [Property] {
        let list: PropertyList = try PropertyList(properties)
        var kept: [Property] = []
        for property in properties {
            let name: String = property.name.name
            var rule: Rule? = rules[name]
            // In Cassandra it is a boolean, which the planner reads.
            if name == "cdc", case .map = property.value {
                if ["false", "0"].contains(try list.map(name)?["enabled"]?.lowercased()) {
                    replace("map of the option cdc", by: "cdc = false")
                    kept.append(
                        Property(name: property.name, value: .literal(Literal(.string, "false", at: property.name.position)))
                    )
                    continue
                }
                rule = .missing(
                    feature: "change data capture into ScyllaDB's log tables (cdc = true gives change streams)",
                    harmless: []
                )
            }
            if name == "memtable", ["trie", "skiplist"].contains(try list.string(name)) {
                rule = .ignored("there is one kind of memtable")
            }
            if name == "caching", case .literal(let old) = property.value, Self.isOldCaching(old.text) { rule = Self.obsolete }
            switch rule {
            case .ignored(let reason)?:
                if name.hasSuffix("_chance"), let chance = try list.double(name), !(0...1).contains(chance) {
                    throw .configuration("\(name) must be between 0.0 and 1.0 (got \(chance))")
                }
                ignore(name, reason)
            case .missing(let feature, let key, let harmless)?:
                var value: String? = nil
                if case .map = property.value { value = try list.map(name)?[key ?? ""] } else { value = try list.string(name) }
                let isEmptyMap: Bool = if case .map(let entries) = property.value { entries.isEmpty } else { false }
                guard isEmptyMap || harmless.contains(value?.lowercased() ?? "") else {
                    throw .notYet("the option \(name), for \(feature),")
                }
                ignore(name, "its value has no effect")
            case nil: kept.append(try translate(property, list))
            }
        }
        return kept
    }

    private static func isOldCaching(_ text: String) -> Bool {
        ["all", "keys_only", "rows_only", "none"].contains(text.lowercased()) || text.hasPrefix("{")
    }

    // MARK: Sub-options

    private mutating func translate(_ property: Property, _ list: PropertyList) throws(CQLError) -> Property {
        guard case .map(let entries) = property.value, let given = try list.map(property.name.name) else { return property }
        var map: [String: String] = given
        switch property.name.name {
        case "compression": try translateCompression(&map)
        case "compaction": translateCompaction(&map)
        case "caching": drop(["enabled"], of: "caching", from: &map, "all tables share the block cache")
        case "replication":
            drop(["initial_tablets"], of: "replication", from: &map, "data is distributed by token ranges")
            for entry in entries where !entry.racks.isEmpty {
                warnings.append(
                    "The racks of data center \(entry.key.text) are replaced by the replication factor \(entry.value.text)"
                )
            }
            if let name = Self.className(map["class"]), ["EverywhereStrategy", "OldNetworkTopologyStrategy"].contains(name) {
                throw .notYet("the replication strategy \(name)")
            }
        default: break
        }
        guard map != given else { return property }
        let text: (String) -> Literal = { Literal(.string, $0, at: property.name.position) }
        return Property(name: property.name, value: .map(map.map { Property.Entry(key: text($0.key), value: text($0.value)) }))
    }

    private mutating func translateCompression(_ map: inout [String: String]) throws(CQLError) {
        drop(["crc_check_chance"], of: "compression", from: &map, "every read verifies checksums")
        if let length = map.removeValue(forKey: "chunk_length_kb") {
            guard map.updateValue(length, forKey: "chunk_length_in_kb") == nil else {
                throw .configuration(
                    "The 'chunk_length_kb' option must not be used if the chunk length is already specified by the 'chunk_length_in_kb' option"
                )
            }
            replace("compression option chunk_length_kb", by: "chunk_length_in_kb")
        }
        let key: String = map["class"] == nil ? "sstable_compression" : "class"
        switch Self.className(map[key]) {
        case ""? where key != "class":
            map = ["enabled": "false"]
            replace("empty sstable_compression", by: "'enabled': 'false'")
        case "LZ4WithDictsCompressor"?:
            map[key] = "LZ4Compressor"
            replace("compressor LZ4WithDictsCompressor", by: "LZ4Compressor")
        case let name? where name.hasPrefix("Encrypt"): throw .notYet("the compressor \(name), for encryption at rest,")
        default: break
        }
    }

    private mutating func translateCompaction(_ map: inout [String: String]) {
        drop(
            ["cold_reads_to_omit", "enable_optimized_twcs_queries"],
            of: "compaction",
            from: &map,
            "it tunes another storage engine"
        )
        switch Self.className(map["class"]) {
        case "DateTieredCompactionStrategy"?:
            map["class"] = CompactionOptions.timeWindow
            replace("strategy DateTieredCompactionStrategy", by: CompactionOptions.timeWindow)
            let windows: [String] = ["base_time_seconds", "max_sstable_age_days", "max_window_size_seconds"]
            drop(windows, of: "compaction", from: &map, "set compaction_window_unit and compaction_window_size")
        case "NullCompactionStrategy"?:
            map = ["class": "UnifiedCompactionStrategy", "enabled": "false"]
            replace("strategy NullCompactionStrategy", by: "UnifiedCompactionStrategy with 'enabled': 'false'")
        case "InMemoryCompactionStrategy"?:
            map = ["class": "UnifiedCompactionStrategy"]
            replace("strategy InMemoryCompactionStrategy", by: "UnifiedCompactionStrategy")
        default: break
        }
    }

    private static func className(_ name: String?) -> String? { name.map { String($0.split(separator: ".").last ?? "") } }

    private mutating func drop(_ keys: [String], of option: String, from map: inout [String: String], _ reason: String) {
        for key in keys where map.removeValue(forKey: key) != nil { ignore("\(key) of \(option)", reason) }
    }

    private mutating func ignore(_ option: String, _ reason: String) {
        warnings.append("The option \(option) is ignored: \(reason)")
    }

    private mutating func replace(_ old: String, by new: String) { warnings.append("The \(old) is replaced by \(new)") }
}
