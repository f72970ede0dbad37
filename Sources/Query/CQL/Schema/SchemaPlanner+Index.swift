// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model
internal import Storage

/// Indexes.
extension SchemaPlanner {
    func create(_ statement: CreateIndexStatement) throws(CQLError) -> SchemaPlan {
        let (keyspace, name) = try place(of: statement.table, for: "ALTER")
        guard let existing = schema.keyspaces[keyspace], existing.dropTime == nil else { throw .missing(keyspace: keyspace) }
        guard let table = existing.tables[name] else { throw .missing(table: name, of: keyspace) }
        if let given = statement.name?.name {
            try Self.checkIndexName(given)
            if existing.tableOfIndex(given) != nil {
                if statement.ifNotExists { return .nothing }
                throw .invalid("Index '\(given)' already exists")
            }
        }
        if table.view != nil { throw .invalid("Secondary indexes on materialized views aren't supported") }
        if table.isCounter { throw .invalid("Secondary indexes on counter tables aren't supported") }
        let definition = try IndexDefinition(statement, table)
        var options: [String: String] = definition.options
        if foldsLetters, options["ascii"]?.lowercased() == "true" { options[IndexSchema.foldedLettersOption] = "1" }
        if foldsLetters, definition.implementation?.lowercased() == IndexSchema.fulltextClass {
            options[IndexSchema.analysisOption] = "2"
        }
        let index = IndexSchema(
            id: table.nextIndexID,
            name: statement.name?.name ?? existing.freeIndexName(table, definition.column),
            column: definition.column.id,
            part: definition.part,
            implementation: definition.implementation,
            options: options
        )
        // A program that is told "done" may drop the old index, and then has none.
        if index.isWordIndex, statement.name != nil { try FulltextIndexRules.checkIsFirst(on: definition.column, of: table) }
        if let equal = table.declaredIndexes.first(where: { definition.isSame(as: $0) }) {
            if statement.ifNotExists { return .nothing }
            throw .invalid("Index \(index.name) is a duplicate of existing index \(equal.name)")
        }
        let isSAI = { (index: IndexSchema) in index.isAttached && !SASIOptions.isClass(index.implementation) }
        let isTwice = table.indexes.contains {
            isSAI($0) && isSAI(index) && $0.column == index.column && $0.part == index.part && $0.isAnalyzed == index.isAnalyzed
        }
        if index.isWordIndex { try FulltextIndexRules.checkIsFirst(on: definition.column, of: table) }
        if isTwice {
            throw .invalid(
                "Cannot create more than one storage-attached index on the same column:"
                    + " \(definition.column.name)"
            )
        }
        let changed = table.changing(
            indexes: table.indexes + [index],
            nextIndexID: table.nextIndexID + 1
        )
        return .put(changed, .updated)
    }

    func dropIndex(_ statement: DropStatement) throws(CQLError) -> SchemaPlan {
        let keyspace = try keyspaceName(of: statement.name)
        let name = statement.name.name.name
        guard let table = schema.keyspaces[keyspace]?.tableOfIndex(name) else {
            if statement.ifExists { return .nothing }
            throw .invalid("Index '\(keyspace).\(name)' doesn't exist")
        }
        try protect(keyspace, "ALTER", "<table \(keyspace).\(table.name)>")
        let searched: UInt32? = table.index(name).flatMap { $0.isWordIndex ? $0.column : nil }
        let kept: [IndexSchema] = table.indexes.filter { $0.name != name && !($0.isStandby && $0.column == searched) }
        return .put(table.changing(indexes: kept), .updated)
    }

    /// Names may be of any length: those that are made from a table's and a column's are long, and no file has them.
    private static func checkIndexName(_ name: String) throws(CQLError) {
        guard !name.utf8.allSatisfy(Lexer.isWordByte) else { return }
        throw .configuration("Illegal index name \(name): it may have letters, digits and underscores")
    }
}

extension KeyspaceSchema {
    /// The table that has the index of a name; nil if there is none.
    func tableOfIndex(_ name: String) -> TableSchema? {
        tables.values.first { $0.collection == nil && !$0.isHiddenFromCQL && $0.index(name) != nil }
    }

    /// The name of an index that isn't given one: `table_column_idx`, with a number if it is taken.
    func freeIndexName(_ table: TableSchema, _ column: ColumnSchema) -> String {
        // What names can't have is left out, so that what DESCRIBE shows can be executed.
        let plain = "\(table.name)_\(column.name)_idx".utf8.filter(Lexer.isWordByte)
        let base = String(decoding: plain, as: UTF8.self)
        var name = base
        var number = 0
        while tableOfIndex(name) != nil {
            number += 1
            name = "\(base)_\(number)"
        }
        return name
    }
}

/// An index as `CREATE INDEX` defines it, checked against its table: everything but its name.
struct IndexDefinition {
    let column: ColumnSchema
    let part: IndexPart
    /// The class after `USING`; nil for none.
    let implementation: String?
    let options: [String: String]

    init(_ statement: CreateIndexStatement, _ table: TableSchema) throws(CQLError) {
        let kind = try Self.kind(statement)
        implementation = kind == .plain ? nil : statement.implementation
        options = try Self.options(statement, kind)
        if kind == .fulltext { try FulltextIndexRules.check(targets: statement.targets.map(\.column)) }
        guard let target = statement.targets.first else {
            throw .invalid("Only CUSTOM indexes can be created without specifying a target column")
        }
        guard statement.targets.count == 1 else {
            let names = statement.targets.map(\.column.name).joined(separator: ", ")
            throw .invalid(
                kind == .plain ? "Only CUSTOM indexes support multiple columns"
                    : "A storage-attached index cannot be created over multiple columns: \(names)"
            )
        }
        let column = try table.resolve(target.column)
        if kind == .fulltext { try FulltextIndexRules.check(column: column) }
        try VectorIndexOptions.check(options, on: column, implementation: kind == .attached ? implementation : nil)
        self.column = column
        try column.type.requireOrder(for: "Secondary indexes")
        if table.isCompact { try Self.checkCompact(table, column) }
        if column.type.isUserDefined, column.type.isMultiCell {
            throw .invalid("Cannot create index on non-frozen UDT column \(column.name)")
        }
        if column.kind == .partitionKey, table.partitionKey.count == 1 {
            throw .invalid(
                "Cannot create secondary index on the only partition key column \(column.name)"
            )
        }
        part = try Self.part(target.part, column)
        try AnalyzerOptions.check(options, on: column)
        try checkAnalysis()
        if kind == .sasi { try SASIOptions.check(options, on: column, part) }
    }

    /// Refuses what Cassandra has no index on in a table with COMPACT STORAGE.
    private static func checkCompact(_ table: TableSchema, _ column: ColumnSchema) throws(CQLError) {
        guard column.kind == .regular else {
            throw .invalid("Secondary indexes are not supported on PRIMARY KEY columns in COMPACT STORAGE tables")
        }
        guard table.clustering.isEmpty else {
            throw .invalid("Secondary indexes are not supported on compact value column of COMPACT STORAGE tables")
        }
    }

    /// Whether an index of the table is the same but for its name.
    func isSame(as other: IndexSchema) -> Bool {
        other.column == column.id && other.part == part && other.implementation == implementation
            && other.declaredOptions == options
    }

    // MARK: Kinds

    private enum Kind { case plain, attached, sasi, fulltext }

    private static func kind(_ statement: CreateIndexStatement) throws(CQLError) -> Kind {
        guard let name = statement.implementation else {
            guard !statement.isCustom else {
                throw .invalid("CUSTOM index requires specifying the index class")
            }
            return .plain
        }
        switch name.lowercased() {
        case "legacy_local_table" where !statement.isCustom: return .plain
        case "sai", "storageattachedindex", VectorIndexOptions.scyllaClass,
            "org.apache.cassandra.index.sai.storageattachedindex":
            return .attached
        case _ where SASIOptions.isClass(name): return .sasi
        case IndexSchema.fulltextClass: return .fulltext
        default:
            throw .configuration(
                "Unable to find custom indexer class '\(name)'; there is 'StorageAttachedIndex', and 'fulltext_index' for ranked search"
            )
        }
    }

    private static func options(
        _ statement: CreateIndexStatement,
        _ kind: Kind
    ) throws(CQLError) -> [String: String] {
        let properties = try PropertyList(statement.properties)
        try properties.check(known: ["options"])
        let options = try properties.map("options") ?? [:]
        guard !options.isEmpty else { return [:] }
        for reserved in ["class_name", "target"] where options[reserved] != nil {
            throw .invalid("Cannot specify \(reserved) as a CUSTOM option")
        }
        switch kind {
        case .plain: throw .invalid("Cannot specify options for a non-CUSTOM index")
        case .attached:
            let known = VectorIndexOptions.names.union(AnalyzerOptions.names).union(["case_sensitive", "normalize", "ascii"])
            try check(options, known: known, "StorageAttachedIndex")
        case .fulltext: try FulltextIndexRules.check(options: options)
        case .sasi: try check(options, known: try SASIOptions.known(options), "SASIIndex")
        }
        for name in ["case_sensitive", "normalize", "ascii", FulltextIndexRules.positionsOption] + SASIOptions.folding {
            guard let value = options[name] else { continue }
            if value.isEmpty { throw .invalid("Empty value for boolean option '\(name)'") }
            guard ["true", "false"].contains(value.lowercased()) else {
                throw .invalid("Illegal value for boolean option '\(name)': \(value)")
            }
        }
        return options
    }

    private static func check(
        _ options: [String: String],
        known: Set<String>,
        _ className: String
    ) throws(CQLError) {
        let unknown = options.keys.filter { !known.contains($0) }.sorted()
        guard unknown.isEmpty else {
            throw .configuration(
                "Properties specified [\(unknown.joined(separator: ", "))] are not understood by"
                    + " \(className)"
            )
        }
    }

    private func checkAnalysis() throws(CQLError) {
        let given = (["ascii", "case_sensitive", "normalize"] + SASIOptions.folding).compactMap { name in
            options[name].map { "'\(name)': '\($0)'" }
        }
        guard !given.isEmpty else { return }
        if column.isInKey {
            throw .invalid(
                "Analysis options are not supported on primary key columns, but found "
                    + "{\(given.joined(separator: ", "))}"
            )
        }
        // An entry is asked for by key and value together, as they are.
        let type = part == .entries ? column.type : column.type.indexedType(part)
        guard type == .text || type == .ascii else { throw .invalid("CQL type \(type) cannot be analyzed.") }
    }

    // MARK: Parts

    private static func part(
        _ part: CreateIndexStatement.Part,
        _ column: ColumnSchema
    ) throws(CQLError) -> IndexPart {
        let (name, type) = (column.name, column.type)
        let word: String
        switch part {
        case .whole:
            guard type.isCollection else { return .whole }
            word = "values"
        case .values: word = "values"
        case .keys: word = "keys"
        case .entries: word = "entries"
        case .full:
            guard type.isCollection, !type.isMultiCell else {
                throw .invalid("full() indexes can only be created on frozen collections")
            }
            return .full
        }
        guard type.isCollection else {
            throw .invalid(
                "Cannot create \(word)() index on \(name). Non-collection columns only support"
                    + " simple indexes"
            )
        }
        guard type.isMultiCell else {
            throw .invalid(
                "Cannot create \(word)() index on frozen column \(name). Frozen collections are"
                    + " immutable and must be fully indexed by using the"
                    + " 'full(\(CQLIdentifier.quotedIfNeeded(name)))' modifier"
            )
        }
        if word == "values" { return .values }
        guard case .map = type else {
            throw .invalid("Cannot create index on \(word) of column \(name) with non-map type")
        }
        return word == "keys" ? .keys : .entries
    }
}
