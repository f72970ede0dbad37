// SPDX-License-Identifier: Apache-2.0

package import CQLProtocol
package import Cluster
package import Model
internal import Node
internal import Storage

/// Turns schema statements into edits of the schema: pure functions over a `Schema` value.
///
/// The rules, and the sentences of errors where there is no reason to differ, are Cassandra 5.0's.
package struct SchemaPlanner {
    /// How many bytes the name of a keyspace or table may have: files are named after them.
    static let nameSizeMax = 48

    let schema: Schema
    let currentKeyspace: String?
    /// The nodes of each data center.
    let nodeCounts: [String: Int]
    /// Microseconds since 1970.
    let now: Int64
    var colocatesByDefault: Bool = false
    var automatic: AutomaticReplication = AutomaticReplication(nodes: [])
    /// Whether all nodes understand `IndexSchema.foldedLettersOption`.
    var foldsLetters: Bool = true

    /// What `statement` does to `schema`.
    ///
    /// - Parameters:
    ///   - currentKeyspace: what `USE` chose, for names without a keyspace.
    ///   - nodeCounts: the nodes of each data center that exists.
    ///   - now: microseconds since 1970: when columns are dropped.
    ///   - newID: gives random UUIDs.
    /// - Throws: `CQLError`, for the client as it is.
    package static func plan(
        _ statement: Statement,
        schema: Schema,
        currentKeyspace: String?,
        nodeCounts: [String: Int] = ["datacenter1": 1],
        colocatesByDefault: Bool = false,
        automatic: AutomaticReplication = AutomaticReplication(nodes: []),
        foldsLetters: Bool = true,
        now: Int64,
        newID: () -> UUID
    ) throws(CQLError) -> SchemaPlan {
        let planner = SchemaPlanner(
            schema: schema,
            currentKeyspace: currentKeyspace,
            nodeCounts: nodeCounts,
            now: now,
            colocatesByDefault: colocatesByDefault,
            automatic: automatic,
            foldsLetters: foldsLetters
        )
        var foreign = ForeignOptions()
        let plan = try Self.plan(try foreign.translate(statement), planner, newID)
        var edits = planner.endingCopies(in: plan.edits, of: statement)
        // A new table or type brings the keyspace of a dropped database back for good.
        if let change = plan.change, change.target != .keyspace, !schema.hasKeyspace(change.keyspace) {
            edits += schema.keyspaces[change.keyspace]?.endingPlaceholder ?? []
        }
        var whole = SchemaPlan(edits: edits, change: plan.change, warnings: foreign.warnings + plan.warnings)
        whole.trackedTable = plan.trackedTable
        return whole
    }

    private static func plan(_ statement: Statement, _ planner: SchemaPlanner, _ newID: () -> UUID) throws(CQLError) -> SchemaPlan {
        switch statement {
        case .createKeyspace(let create): return try planner.create(create)
        case .alterKeyspace(let alter): return try planner.alter(alter)
        case .dropKeyspace(let drop): return try planner.drop(drop)
        case .createTable(let create): return try planner.create(create, newID: newID)
        case .copyTable(let copy): return try planner.create(copy, newID: newID)
        case .label(let label): return try planner.label(label)
        case .alterTable(let alter): return try planner.alter(alter, newID: newID)
        case .dropTable(let drop): return try planner.drop(drop)
        case .createIndex(let create): return try planner.create(create)
        case .dropIndex(let drop): return try planner.dropIndex(drop)
        case .createView(let create): return try planner.create(create, newID: newID)
        case .alterView(let alter): return try planner.alter(alter)
        case .dropView(let drop): return try planner.dropView(drop)
        case .truncate(let name): return try planner.truncate(name, newID: newID)
        case .createType(let create): return try planner.create(create)
        case .alterType(let alter): return try planner.alter(alter)
        case .dropType(let drop): return try planner.dropType(drop)
        default: throw .notYet(statement.title)
        }
    }

    // MARK: Tables

    private func create(
        _ statement: CreateTableStatement,
        newID: () -> UUID
    ) throws(CQLError) -> SchemaPlan {
        // Before the definition is looked at: it needn't be that of the table that is there.
        guard let keyspace = try keyspace(ofNew: statement.table, statement.ifNotExists)?.name else { return .nothing }
        let name = statement.table.name.name
        let definition = try TableDefinition(statement, UserTypes(of: keyspace, in: schema))
        try Self.checkName(name) { "\(keyspace).\(name): Table name" }
        if let id = definition.id { try checkFree(id) }
        var table = definition.table(keyspace: keyspace, id: definition.id ?? newID())
        // The data has an id of its own then, so that a table made again under an old id starts empty.
        if definition.id != nil { table = table.changing(storageID: newID()) }
        table = try MaskPlanner(table, UserTypes(of: keyspace, in: schema)).adding(statement.columns, newID) ?? table
        return creation(of: try table.constraining(statement.columns))
    }

    /// The keyspace in which a table is to be made; nil if the table exists and the statement allows for that.
    func keyspace(ofNew table: QualifiedName, _ ifNotExists: Bool) throws(CQLError) -> KeyspaceSchema? {
        let keyspace = try keyspaceName(of: table)
        try protect(keyspace, "CREATE", "<keyspace \(keyspace)>")
        guard let existing = schema.usableKeyspace(keyspace) else { throw .missing(keyspace: keyspace) }
        if existing.tables[table.name.name] == nil { return existing }
        if ifNotExists { return nil }
        throw .existing(table: table.name.name, of: keyspace)
    }

    func creation(of table: TableSchema) -> SchemaPlan {
        let plan = SchemaPlan.put(table, .created, warnings: table.options.warnings)
        // A dropped table that is kept for the history gives way to one with its id.
        guard let kept = schema.table(id: table.id) else { return plan }
        return SchemaPlan(edits: SchemaPlan.drop(kept).edits + plan.edits, change: plan.change, warnings: plan.warnings)
    }

    private func alter(_ statement: AlterTableStatement, newID: () -> UUID) throws(CQLError) -> SchemaPlan {
        guard let table = try table(statement.table, "ALTER", mayLack: statement.ifExists) else { return .nothing }
        guard table.view == nil else {
            throw .invalid("Cannot use ALTER TABLE on a materialized view; use ALTER MATERIALIZED VIEW instead")
        }
        if let name = statement.replacedName, case .setProperties(let list) = statement.change {
            guard list.count == 1 else { throw .invalid("The option 'replaces' must stand alone; set the others first") }
            return try replace(name, by: table)
        }
        if let name = statement.copiedName, case .setProperties(let list) = statement.change {
            guard list.count == 1 else { throw .invalid("The option 'copies' must stand alone; set the others first") }
            return try beginCopy(of: name, in: table)
        }
        let types = UserTypes(of: table.keyspace, in: schema)
        let altered = try TableAlteration(table, now: now, types: types, hasViews: schema.hasViews(of: table)).apply(statement.change)
        let masked = try MaskPlanner(altered ?? table, types).apply(statement.change, before: table, newID)
        var plan = SchemaPlan.nothing
        if let changed = masked ?? altered {
            // What was so before has been told.
            let warnings = changed.options.warnings.filter { !table.options.warnings.contains($0) }
            let edits = try viewEdits(table, becoming: changed) + changed.maskingSuccessors(in: schema)
            plan = .put(changed, .updated, following: edits, warnings: warnings)
        }
        if case .setProperties(let list) = statement.change, (altered ?? table).options.isTracked,
            list.contains(where: { ["cdc", "transactional_mode"].contains($0.name.name) })
        {
            plan.trackedTable = table
        }
        return plan
    }

    private func drop(_ statement: DropStatement) throws(CQLError) -> SchemaPlan {
        guard let table = try table(statement.name, "DROP", mayLack: statement.ifExists) else { return .nothing }
        guard table.view == nil else {
            throw .invalid(
                "Cannot use DROP TABLE on a materialized view. Please use DROP MATERIALIZED VIEW instead."
            )
        }
        let views = schema.keyspaces[table.keyspace]?.views(of: table).map(\.name) ?? []
        guard views.isEmpty else {
            throw .invalid(
                "Cannot drop a table when materialized views still depend on it (\(views.joined(separator: ", ")))"
            )
        }
        return .drop(table)
    }

    private func truncate(
        _ qualified: QualifiedName,
        newID: () -> UUID
    ) throws(CQLError) -> SchemaPlan {
        let (keyspace, name) = try place(of: qualified, for: "MODIFY")
        guard schema.hasKeyspace(keyspace) else {
            throw .invalid("keyspace \(keyspace) does not exist")
        }
        guard let table = schema.table(keyspace, name) else {
            throw .invalid("table \(name) does not exist")
        }
        guard table.view == nil else {
            throw .invalid("Cannot TRUNCATE materialized view directly; must truncate base table instead")
        }
        let views = schema.keyspaces[keyspace]?.views(of: table) ?? []
        let edits = ([table] + views).map { SchemaEdit.putTable($0.changing(storageID: newID())) }
        return SchemaPlan(edits: edits, change: nil)
    }

    /// The table that a statement changes; nil if there is none and the statement allows for that.
    func table(_ qualified: QualifiedName, _ action: String, mayLack: Bool) throws(CQLError) -> TableSchema? {
        let (keyspace, name) = try place(of: qualified, for: action)
        if let table = schema.table(keyspace, name) { return table }
        if mayLack { return nil }
        throw .missing(table: name, of: keyspace)
    }

    // MARK: Names

    /// The keyspace and the name of a table that a statement changes, which isn't one that the database makes for itself.
    func place(of table: QualifiedName, for action: String) throws(CQLError) -> (keyspace: String, name: String) {
        let (keyspace, name) = (try keyspaceName(of: table), table.name.name)
        try protect(keyspace, action, "<table \(keyspace).\(name)>")
        try schema.table(keyspace, name)?.refuseIfCollection()
        return (keyspace, name)
    }

    /// The keyspace that a name is in.
    func keyspaceName(of name: QualifiedName) throws(CQLError) -> String {
        if let keyspace = name.keyspace?.name ?? currentKeyspace { return keyspace }
        throw .invalid(
            "No keyspace has been specified. USE a keyspace, or explicitly specify"
                + " keyspace.tablename"
        )
    }

    /// Refuses changes of the keyspaces that the database makes for itself.
    func protect(_ keyspace: String, _ action: String, _ object: String) throws(CQLError) {
        guard SchemaText.systemKeyspaces.contains(keyspace) else { return }
        switch keyspace {
        case "system_auth", "system_distributed", "system_traces":
            throw CQLError(.unauthorized, "Cannot \(action) \(object)")
        default:
            throw CQLError(.unauthorized, "\(keyspace) keyspace is not user-modifiable.")
        }
    }

    /// Refuses a table id that was asked for and is another table's.
    func checkFree(_ id: UUID) throws(CQLError) {
        guard let other = schema.table(id: id), !other.name.hasPrefix("$dropped.") else { return }
        throw .configuration("The table id \(id) is that of \(other.keyspace).\(other.name) already")
    }

    /// Checks that files and folders can be named `name`; `what` begins the error's sentence.
    static func checkName(_ name: String, _ what: () -> String) throws(CQLError) {
        guard !isValid(name: name) else { return }
        throw .configuration(
            what() + " must not be empty, more than \(nameSizeMax) characters long, or contain"
                + " non-alphanumeric-underscore characters (got \"\(name)\")"
        )
    }

    package static func isValid(name: String) -> Bool {
        let bytes = name.utf8
        return !bytes.isEmpty && bytes.count <= nameSizeMax
            && bytes.allSatisfy {
                switch $0 {
                case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                    UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "_"):
                    true
                default: false
                }
            }
    }
}

extension SchemaPlanner {
    /// The most names in a primary key, a clustering order or a RENAME: each is looked for among all columns.
    private static let namesMax = 1024

    static func checkNames(_ count: Int, in what: String) throws(CQLError) {
        guard count > namesMax else { return }
        throw .invalid("\(what) names \(count) columns or fields; at most \(namesMax) are allowed")
    }
}
