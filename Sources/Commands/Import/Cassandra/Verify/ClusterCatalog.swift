// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model
internal import ToolSupport

/// The schema, roles and grants of a cluster, in words that are the same for Tholos and for Cassandra 3.11 to 5.0.
///
/// Replication and the options that only tune a table are left out, since a move usually changes them.
struct ClusterCatalog {
    /// The definitions of each subject's parts, such as `["shop.events": ["the column k": "int (partition key 1)"]]`.
    typealias Definitions = [String: [String: String]]

    struct Column {
        enum Kind: String {
            case partitionKey = "partition_key"
            case clustering, `static`, regular
        }

        let name: String
        let type: CQLType
        let kind: Kind
        let isDescending: Bool
        let definition: String

        var isKey: Bool { kind == .partitionKey || kind == .clustering }
        /// Whether each element or field has its own write time. The protocol's types do not tell what is frozen.
        var hasElements: Bool { (type.isCollection || type.isUserDefined) && !definition.hasPrefix("frozen<") }
    }

    static let password: String = "the password"
    static let plainIndex: String = "a plain index"

    let majorVersion: Int
    private(set) var schema: Definitions = [:]
    private(set) var roles: Definitions = [:]
    /// The columns of each table, beginning with the primary key in its order. Views are not among them.
    private(set) var tables: [TableName: [Column]] = [:]
    private(set) var tableIDs: [TableName: String] = [:]
    /// The errors of the tables that cannot be read. They are not among `tables`.
    private(set) var unreadable: [TableName: String] = [:]
    private(set) var views: Set<TableName> = []
    /// By keyspace and name, the table and the class of each index; `plainIndex` stands for no class.
    private(set) var indexes: [TableName: (table: TableName, kind: String)] = [:]
    /// The compact tables in which a row exists only by its values.
    private(set) var tablesWithoutEmptyRows: Set<TableName> = []
    /// Whether `writetime()` and `ttl()` take frozen collections; nil if no table has one.
    ///
    /// Each line of releases before 5.0 learned that in a patch (CASSANDRA-17628), so the major version does not tell.
    private(set) var hasTimesOfFrozenCollections: Bool?
    private var maskedTables: Set<TableName> = []
    private let cluster: ComparedCluster
    /// Is asked with an empty table name for what belongs to a whole keyspace.
    private let includes: (TableName) -> Bool

    init(of cluster: ComparedCluster, includes: @escaping (TableName) -> Bool) async throws(ImportError) {
        self.cluster = cluster
        self.includes = includes
        let local = try await cluster.records(of: "system.local").first
        majorVersion = local.flatMap { Int($0["release_version"].prefix { $0 != "." }) } ?? 0
        if let partitioner = local?["partitioner"], !partitioner.hasSuffix("Murmur3Partitioner") {
            throw .usage("\(cluster.name) has \(partitioner), but --verify needs the token order of Murmur3Partitioner")
        }
        try await readTables()
        for (name, type) in try await records("types", by: "") {
            let fields = zip(type.texts("field_names"), type.texts("field_types")).map {
                "\($0) \(Self.withoutFrozen(Self.standardType($1)))"
            }
            schema["type \(name)\(type["type_name"])"] = ["the definition": "(\(fields.joined(separator: ", ")))"]
        }
        for (name, index) in try await records("indexes") {
            let options = index.texts("options")
            let pairs = stride(from: 1, to: options.count, by: 2).filter { options[$0 - 1] != "class_name" }
            let definition = pairs.map { "\(options[$0 - 1]) = \(options[$0])" }.joined(separator: ", ")
            schema[name.description]?["the index \(index["index_name"])"] = "(\(definition))"
            let className = stride(from: 1, to: options.count, by: 2).first { options[$0 - 1] == "class_name" }.map { options[$0] }
            indexes[TableName(keyspace: name.keyspace, table: index["index_name"])] = (name, Self.indexKind(className))
        }
        for (name, mask) in majorVersion >= 5 ? try await records("column_masks") : [] {
            let arguments = mask.texts("function_argument_values").joined(separator: ", ")
            schema[name.description]?["the mask of \(mask["column_name"])"] = "\(mask["function_name"])(\(arguments))"
            if tables[name] != nil { maskedTables.insert(name) }
        }
    }

    mutating func remove(_ table: TableName) {
        tables[table] = nil
        schema[table.description] = nil
    }

    /// The definitions of a table's columns and of their types.
    func layout(of table: TableName) -> [String] {
        let columns = tables[table] ?? []
        let used = types(in: columns.map { (table.keyspace, $0.definition) })
        return (columns.map { "\($0.name) \($0.definition)" } + used.flatMap { schema[$0, default: [:]].values }).sorted()
    }

    /// Refuses a login that would compare masks instead of values, and returns the tables for which that is unknown.
    func requireUnmask() async throws(ImportError) -> [String] {
        var unknown: [String] = []
        for table in maskedTables {
            let isAllowed = await cluster.connection.mayUnmask(table)
            if isAllowed == false {
                throw .usage(
                    "masks would hide differences in \(table); grant UNMASK to the login of \(cluster.name), or --exclude it"
                )
            }
            if isAllowed == nil { unknown.append(table.description) }
        }
        return unknown
    }

    /// The types of the tables that are not compared.
    func typesOfOtherTables() async throws(ImportError) -> Set<String> {
        let columns = try await cluster.records(of: "system_schema.columns").filter {
            includes(TableName(keyspace: $0["keyspace_name"], table: ""))
                && !includes(TableName(keyspace: $0["keyspace_name"], table: $0["table_name"]))
        }
        return types(in: columns.map { ($0["keyspace_name"], $0["type"]) })
    }

    mutating func removeUnusedTypes(where isUnrelated: (String) -> Bool) {
        let used = types(in: tables.flatMap { name, columns in columns.map { (name.keyspace, $0.definition) } })
        schema = schema.filter { !$0.key.hasPrefix("type ") || used.contains($0.key) || !isUnrelated($0.key) }
    }

    /// The types that pairs of a keyspace and a column's definition use, directly or through another type.
    private func types(in definitions: [(String, String)]) -> Set<String> {
        var used: Set<String> = []
        var pending = definitions
        while let (keyspace, definition) = pending.popLast() {
            for match in definition.matches(of: #/"((?:[^"]|"")*)"|\w+/#) {
                let subject = "type \(keyspace).\(match.1?.replacing("\"\"", with: "\"") ?? match.0)"
                if let parts = schema[subject], used.insert(subject).inserted { pending += parts.values.map { (keyspace, $0) } }
            }
        }
        return used
    }

    /// Adds what Tholos cannot hold.
    mutating func readUnsupported() async throws(ImportError) {
        for kind in ["function", "aggregate", "trigger"] {
            for (name, record) in try await records(kind + "s") {
                schema["\(kind) \(name.keyspace).\(record[kind + "_name"])"] = [:]
            }
        }
    }

    /// Leaves out the permissions that the source's major version lacks, since GRANT ALL gives them in the target.
    mutating func readRoles(at level: Consistency, sourceVersion: Int) async throws(ImportError) {
        let unknown = sourceVersion < 5 ? ["UNMASK", "SELECT_MASKED"] : []
        // Each cluster makes its own first superuser.
        for role in try await cluster.records(of: "system_auth.roles", at: level) where role["role"] != "cassandra" {
            var parts = ["LOGIN": "\(role["can_login"] == "true")", "SUPERUSER": "\(role["is_superuser"] == "true")"]
            if !role["salted_hash"].isEmpty { parts[Self.password] = role["salted_hash"] }
            for group in role.texts("member_of") { parts["the membership in \(group)"] = "" }
            roles["role \(role["role"])"] = parts
        }
        for grant in try await cluster.records(of: "system_auth.role_permissions", at: level) {
            let subject = "role \(grant["role"])"
            let path = grant["resource"].split(separator: "/").map(String.init)
            // A superuser needs no grants, but collects them for whatever it creates.
            guard roles[subject]?["SUPERUSER"] == "false" else { continue }
            if path.count > 1, ["data", "functions"].contains(path[0]), !SnapshotTable.systemKeyspaces.contains(path[1]) {
                guard includes(TableName(keyspace: path[1], table: path.count > 2 && path[2] != "*" ? path[2] : "")) else {
                    continue
                }
            }
            for permission in grant.texts("permissions") where !unknown.contains(permission) {
                roles[subject]?["the grant of \(permission) on \(grant["resource"])"] = ""
            }
        }
    }

    /// The limits and certificate identities of roles, which Tholos cannot hold. Call it after `readRoles`.
    func loginRules(at level: Consistency) async throws(ImportError) -> [(role: String, rule: String)] {
        // The version does not tell which tables exist, since Tholos reports that of Cassandra 5.0.
        let existing = try await cluster.records(of: "system_schema.tables").map { "\($0["keyspace_name"]).\($0["table_name"])" }
        let kinds = [
            ("system_auth.network_permissions", "dcs", "ACCESS TO DATACENTERS"),
            ("system_auth.cidr_permissions", "cidr_groups", "ACCESS FROM CIDRS"),
            ("system_auth.identity_to_role", "identity", "the identity"),
        ]
        var rules: [(role: String, rule: String)] = []
        for (table, column, title) in kinds where existing.contains(table) {
            // An empty set allows all.
            for record in try await cluster.records(of: table, at: level) where !["", "{}"].contains(record[column]) {
                rules.append(("role \(record["role"])", "\(title) \(record[column])"))
            }
        }
        return rules.filter { roles[$0.role] != nil || $0.role == "role cassandra" }.sorted(by: <)
    }

    private func records(
        _ table: String,
        by key: String = "table_name"
    ) async throws(ImportError) -> [(TableName, ComparedCluster.Record)] {
        try await cluster.records(of: "system_schema.\(table)").map {
            (TableName(keyspace: $0["keyspace_name"], table: $0[key]), $0)
        }
        .filter { includes($0.0) }
    }

    private mutating func readTables() async throws(ImportError) {
        let listed = Dictionary(grouping: try await records("columns"), by: \.0).mapValues { $0.map(\.1) }
        for (name, table) in try await records("tables") {
            let columns: [Column]
            do {
                columns = try await self.columns(of: name, listed: listed[name] ?? [])
                if hasTimesOfFrozenCollections == nil,
                    let frozen = columns.first(where: { !$0.isKey && $0.type.isCollection && !$0.hasElements })
                {
                    hasTimesOfFrozenCollections = try await tellsTimes(of: frozen, among: columns, in: name)
                }
            } catch {
                guard case .failure(let message) = error else { throw error }
                unreadable[name] = message
                continue
            }
            tables[name] = columns
            tableIDs[name] = table["id"]
            let isCompact = table.texts("flags").contains("dense") || !table.texts("flags").contains("compound")
            if isCompact, !columns.allSatisfy(\.isKey) { tablesWithoutEmptyRows.insert(name) }
            schema[name.description] = ["default_time_to_live": table["default_time_to_live"]]
            for column in columns { schema[name.description]?["the column \(column.name)"] = column.definition }
        }
        for (name, view) in try await records("views", by: "view_name") {
            views.insert(name)
            let conditions = view["where_clause"].filter { $0 != "\"" }.split(separator: " AND ").sorted().joined(
                separator: " AND "
            )
            schema[name.description] = ["the view": "FROM \(view["base_table_name"]) WHERE \(conditions)"]
            for column in listed[name] ?? [] {
                schema[name.description]?["the column \(column["column_name"])"] = Self.definition(column, kind: column["kind"])
            }
        }
    }

    private func tellsTimes(of column: Column, among columns: [Column], in table: TableName) async throws(ImportError) -> Bool {
        guard majorVersion < 5 else { return true }
        let name = CQLIdentifier.quoted(column.name)
        let key = columns.filter { $0.kind == .partitionKey }.map(\.name)
        let query = Self.probe("writetime(\(name)), ttl(\(name))", of: table, partitionKey: key)
        do { _ = try await cluster.connection.page(query, QueryParameters(consistency: cluster.consistency)) } catch {
            guard error.serverError?.kind != .invalid else { return false }
            throw .failure("cannot read \(table) in \(cluster.name): \(error.message)")
        }
        return true
    }

    /// A query that reads next to nothing.
    private static func probe(_ selectors: String, of table: TableName, partitionKey: [String]) -> String {
        let token = "token(\(partitionKey.map(CQLIdentifier.quoted).joined(separator: ", ")))"
        return "SELECT \(selectors) FROM \(table.cql) WHERE \(token) >= 0 AND \(token) <= 0 LIMIT 1"
    }

    /// `system_schema` also lists the hidden columns of compact tables, so the result of a SELECT decides which exist.
    private func columns(of table: TableName, listed: [ComparedCluster.Record]) async throws(ImportError) -> [Column] {
        let key = listed.filter { $0["kind"] == "partition_key" }.sorted { Int($0["position"]) ?? 0 < Int($1["position"]) ?? 0 }
        let query = Self.probe("*", of: table, partitionKey: key.map { $0["column_name"] })
        let records = Dictionary(listed.map { ($0["column_name"], $0) }) { $1 }
        let visible = try await cluster.page(query, QueryParameters(consistency: cluster.consistency)).metadata.columns.columns
        let isClustered = visible.contains { records[$0.name]?["kind"] == "clustering" }
        return visible.compactMap { column in
            guard let record = records[column.name], record["type"] != "empty" else { return nil }
            let kind = record["kind"] == "static" && !isClustered ? .regular : Column.Kind(rawValue: record["kind"]) ?? .regular
            return Column(
                name: column.name,
                type: column.type,
                kind: kind,
                isDescending: record["clustering_order"] == "desc",
                definition: Self.definition(record, kind: kind.rawValue)
            )
        }
    }

    private static func definition(_ column: ComparedCluster.Record, kind: String) -> String {
        let type = standardType(column["type"])
        let position = (Int(column["position"]) ?? 0) + 1
        switch Column.Kind(rawValue: kind) {
        case .partitionKey: return "\(type) (partition key \(position))"
        case .clustering: return "\(type) (clustering column \(position), \(column["clustering_order"]))"
        case .static: return "\(type) static"
        default: return type
        }
    }

    private static func indexKind(_ className: String?) -> String {
        switch className?.split(separator: ".").last?.lowercased() {
        case nil, "legacy_local_table": plainIndex
        case "sai", "storageattachedindex": "sai"
        case "sasiindex": "SASI"
        default: className ?? ""
        }
    }

    /// A field is one value, whether or not it is declared as frozen, and SSTables do not tell which it was.
    private static func withoutFrozen(_ type: String) -> String {
        var open: [Substring] = []
        return type.replacing(#/"[^"]*"|frozen<|<|>/#) { match -> Substring in
            if match.output == ">" { return open.popLast() == "frozen<" ? "" : ">" }
            if match.output.hasSuffix("<") { open.append(match.output) }
            return match.output == "frozen<" ? "" : match.output
        }
    }

    /// Replaces custom types by those that the import loads them into.
    private static func standardType(_ text: String) -> String {
        guard text.contains("'") else { return text }
        return text.replacing(#/'[^']*'/#) {
            $0.output.hasSuffix(".DateType'") ? "timestamp" : $0.output.hasSuffix(".LexicalUUIDType'") ? "uuid" : "blob"
        }
    }
}

extension DifferenceReport {
    func compare(_ source: ClusterCatalog.Definitions, _ target: ClusterCatalog.Definitions) {
        for subject in Set(source.keys).union(target.keys).sorted() {
            guard let original = source[subject], let copy = target[subject] else {
                note(subject, source[subject] == nil ? "only in the target" : "missing in the target")
                continue
            }
            for part in Set(original.keys).union(copy.keys).sorted() where original[part] != copy[part] {
                switch (original[part], copy[part]) {
                case (nil, _): note(subject, "\(part) is only in the target")
                case (_, nil): note(subject, "\(part) is missing in the target")
                case _ where part == ClusterCatalog.password: note(subject, "the password was set separately, and may differ")
                case (let first?, let second?): note(subject, "\(part) is \(first) in the source, and \(second) in the target")
                }
            }
        }
    }
}
