// SPDX-License-Identifier: Apache-2.0

/// A keyspace with its tables and user-defined types.
package struct KeyspaceSchema: Sendable {
    package var name: String
    /// The replication options, `class` included with its full name.
    package var replication: [String: String]
    package var durableWrites: Bool
    /// The tables by name.
    package var tables: PersistentMap<String, TableSchema>
    /// The user-defined types by name. The types of tables' columns have their definitions, too.
    package var types: [String: UserType]
    /// Those of the keyspace itself and of its types.
    package var labels: SchemaLabels = SchemaLabels()

    package init(
        name: String,
        replication: [String: String],
        durableWrites: Bool = true,
        tables: PersistentMap<String, TableSchema> = [:],
        types: [String: UserType] = [:]
    ) {
        self.name = name
        self.replication = replication
        self.durableWrites = durableWrites
        self.tables = tables
        self.types = types
    }

    /// What makes this keyspace of nothing: itself, then its user-defined types and its tables, by name.
    package var edits: [SchemaEdit] {
        var all = [SchemaEdit.putKeyspace(name: name, replication: replication, durableWrites: durableWrites)]
        for (_, type) in types.sorted(by: { $0.key < $1.key }) { all.append(.putType(type)) }
        if !labels.isEmpty { all.append(.putLabels(keyspace: name, labels)) }
        for (_, table) in tables.sorted(by: { $0.key < $1.key }) { all.append(.putTable(table)) }
        return all
    }
}

/// All keyspaces at one moment. A value: readers keep the one that they started with.
package struct Schema: Sendable {
    /// Counts the changes; the schema version that drivers compare is made from it.
    package private(set) var epoch: UInt64
    /// Names this state of the schema for drivers' agreement checks; changes with every change.
    package private(set) var version: UUID
    /// The keyspaces by name.
    package private(set) var keyspaces: PersistentMap<String, KeyspaceSchema>
    private(set) var list: TableList
    /// The roles with their grants and password verifiers.
    package private(set) var roles: Roles = Roles()
    /// The settings that were set for the whole cluster, by name, with values as in tholos.yaml.
    package private(set) var settings: [String: String] = [:]
    private var tablesByID: PersistentMap<UUID, TableSchema>
    private var tablesByStorageID: PersistentMap<UUID, TableSchema>

    /// No keyspaces.
    package init() {
        epoch = 0
        version = UUID(random: 0, 0)
        keyspaces = [:]
        list = TableList()
        tablesByID = [:]
        tablesByStorageID = [:]
    }

    /// The schema that `edits` make of nothing, at an epoch and a version that are known.
    package init(edits: [SchemaEdit], epoch: UInt64, version: UUID) {
        self.init()
        for edit in edits { apply(edit, version: version) }
        self.epoch = epoch
        self.version = version
    }

    /// What makes this schema of nothing: that of each keyspace, by name, then the roles and the settings.
    package var edits: [SchemaEdit] {
        let ofKeyspaces: [SchemaEdit] = keyspaceNames.flatMap { keyspaces[$0]?.edits ?? [] }
        return ofKeyspaces + roles.all.map { .putRole($0) } + settingEdits(from: [:])
    }

    /// The edits that turn `old` into this schema's settings.
    package func settingEdits(from old: [String: String]) -> [SchemaEdit] {
        let names: [String] = Set(old.keys).union(settings.keys).sorted()
        return names.filter { old[$0] != settings[$0] }.map { .setting(name: $0, value: settings[$0]) }
    }

    /// Every table, by keyspace and name. Code that runs with each change uses `changes(since:)` or a `TableSelection` instead.
    package var tables: [TableSchema] { list.sorted }

    /// The tables of a keyspace, by name.
    package func tables(in keyspace: String) -> [TableSchema] { keyspaces[keyspace]?.tables.values.sorted { $0.name < $1.name } ?? [] }

    /// The keyspaces' names, sorted.
    package var keyspaceNames: [String] { keyspaces.keys.sorted() }

    /// The table of a keyspace; nil if either doesn't exist.
    package func table(_ keyspace: String, _ name: String) -> TableSchema? {
        keyspaces[keyspace]?.tables[name]
    }

    /// The table of an id; nil if it doesn't exist (any more).
    package func table(id: UUID) -> TableSchema? { tablesByID[id] }

    /// The table whose data has an id; nil if it was dropped or truncated since.
    package func table(storageID: UUID) -> TableSchema? { tablesByStorageID[storageID] }

    /// The definitions of tables that only an earlier state of the schema has, and those that only this one has, by keyspace and name.
    package func changes(since old: Schema) -> (old: [TableSchema], new: [TableSchema]) { list.changes(since: old.list) }

    /// Applies a change and moves to `version`.
    package mutating func apply(_ change: SchemaEdit, version: UUID) {
        switch change {
        case .putKeyspace(let name, let replication, let durableWrites):
            var keyspace =
                keyspaces[name]
                ?? KeyspaceSchema(
                    name: name,
                    replication: replication,
                    durableWrites: durableWrites
                )
            keyspace.replication = replication
            keyspace.durableWrites = durableWrites
            keyspaces[name] = keyspace
        case .dropKeyspace(let name):
            for table in (keyspaces.removeValue(forKey: name)?.tables ?? [:]).values {
                forget(table)
            }
        case .putTable(let table):
            if let old = keyspaces[table.keyspace]?.tables[table.name] { forget(old) }
            keyspaces[table.keyspace]?.tables[table.name] = table
            list = list.setting(table, isPresent: true)
            tablesByID[table.id] = table
            tablesByStorageID[table.storageID] = table
        case .dropTable(let keyspace, let name):
            if let table = keyspaces[keyspace]?.tables.removeValue(forKey: name) { forget(table) }
        case .putType(let type): keyspaces[type.keyspace]?.types[type.name] = type
        case .dropType(let keyspace, let name):
            if let type = keyspaces[keyspace]?.types.removeValue(forKey: name) { keyspaces[keyspace]?.labels.remove(type) }
        case .putLabels(let keyspace, let labels): keyspaces[keyspace]?.labels = labels
        case .putRole, .dropRole: break
        case .setting(let name, let value): settings[name] = value
        }
        roles.apply(change)
        epoch += 1
        self.version = version
    }

    /// The edits that make this schema `other`, but for the keyspaces that are `kept`.
    package func edits(toBecome other: Schema, keeping kept: Set<String>) -> [SchemaEdit] {
        var edits: [SchemaEdit] = []
        let changed = other.keyspaces.changedKeys(since: keyspaces).subtracting(kept).sorted()
        for name in changed where other.keyspaces[name] == nil {
            edits.append(.dropKeyspace(name: name))
        }
        for wanted in changed.compactMap({ other.keyspaces[$0] }) {
            let name = wanted.name
            let known = keyspaces[name]
            if known?.replication != wanted.replication || known?.durableWrites != wanted.durableWrites {
                edits.append(
                    .putKeyspace(
                        name: name,
                        replication: wanted.replication,
                        durableWrites: wanted.durableWrites
                    )
                )
            }
            for type in (known?.types ?? [:]).keys.sorted() where wanted.types[type] == nil {
                edits.append(.dropType(keyspace: name, name: type))
            }
            for (type, definition) in wanted.types.sorted(by: { $0.key < $1.key })
            where known?.types[type] != definition {
                edits.append(.putType(definition))
            }
            if known?.labels ?? SchemaLabels() != wanted.labels { edits.append(.putLabels(keyspace: name, wanted.labels)) }
            let tables = wanted.tables.changes(since: known?.tables ?? [:])
            for table in tables.old.map(\.key).sorted() where wanted.tables[table] == nil {
                edits.append(.dropTable(keyspace: name, name: table))
            }
            for (table, schema) in tables.new.sorted(by: { $0.key < $1.key }) {
                let isKnown = known?.tables[table].map { $0 === schema || $0.encoded == schema.encoded }
                if isKnown != true { edits.append(.putTable(schema)) }
            }
        }
        return edits + roles.edits(toBecome: other.roles, after: edits) + other.settingEdits(from: settings)
    }

    private mutating func forget(_ table: TableSchema) {
        list = list.setting(table, isPresent: false)
        // Another may have come under its id meanwhile, if that was chosen.
        if tablesByID[table.id] === table { tablesByID[table.id] = nil }
        if tablesByStorageID[table.storageID] === table { tablesByStorageID[table.storageID] = nil }
    }
}

/// One change of the schema: what the metadata log holds.
package enum SchemaEdit: Sendable {
    /// Makes a keyspace or replaces its options.
    case putKeyspace(name: String, replication: [String: String], durableWrites: Bool)
    /// Removes a keyspace with all its tables.
    case dropKeyspace(name: String)
    /// Makes a table or replaces its definition.
    case putTable(TableSchema)
    /// Removes a table.
    case dropTable(keyspace: String, name: String)
    /// Makes a user-defined type or replaces its definition. Tables that have it are put anew beside this.
    case putType(UserType)
    /// Removes a user-defined type.
    case dropType(keyspace: String, name: String)
    /// Replaces the labels of a keyspace and its types.
    case putLabels(keyspace: String, SchemaLabels)
    /// Creates a role or replaces its definition.
    case putRole(RoleSchema)
    /// Removes a role, its memberships and the grants on it.
    case dropRole(name: String)
    /// Sets a setting for the whole cluster; nil leaves it to each node again.
    case setting(name: String, value: String?)

    /// Whether it takes something away and makes nothing.
    package var isRemoval: Bool {
        switch self {
        case .dropKeyspace, .dropTable, .dropType, .dropRole: true
        case .putKeyspace, .putTable, .putType, .putLabels, .putRole, .setting: false
        }
    }
}
