// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model
internal import Storage

/// What a statement does, with names looked up in one state of the schema.
///
/// One reference whatever it is, since each request takes a copy.
enum StatementPlan: Sendable {
    case select(SelectPlan)
    case write(WritePlan)
    indirect case batch(BatchPlan)
    indirect case transaction(TransactionPlan)
    /// Everything that isn't planned ahead: DDL, USE, DESCRIBE.
    indirect case other(Statement)
}

/// The writes of a BATCH text.
struct BatchPlan: Sendable {
    let kind: BatchRequest.Kind
    let timestamp: Expression?
    let timeout: Expression?
    let writes: [WritePlan]
}

/// Plans any statement.
enum Planner {
    struct Output {
        var plan: StatementPlan
        var bind = BindMetadata(columns: .none)
        var result = ResultColumns.none
        /// Those that a SELECT could name, whatever its table has.
        var types = UserTypes.none
    }

    static func plan(
        _ parsed: ParsedStatement,
        _ schema: Schema,
        keyspace: String?
    ) throws(CQLError) -> Output {
        let count = parsed.markers.count
        switch parsed.statement {
        case .select(let select):
            let table = try schema.resolve(select.table, keyspace)
            let types = UserTypes(of: table.keyspace, in: schema)
            var planner = SelectPlanner(table: table, types: types)
            planner.compiler.canonicalKeyColumns = schema.keyspaces[table.keyspace]?.base(of: table)?.decimalKeyColumns ?? []
            let plan = try planner.plan(select)
            return Output(
                plan: .select(plan),
                bind: try bind(planner.compiler.markers, planner.compiler.receivers, count, table),
                result: plan.columns,
                types: types
            )
        case .insert(let insert): return try output(.insert(insert), schema, keyspace, count)
        case .update(let update): return try output(.update(update), schema, keyspace, count)
        case .delete(let delete): return try output(.delete(delete), schema, keyspace, count)
        case .batch(let batch): return try plan(batch, schema, keyspace, count)
        case .transaction(let transaction):
            var planner: TransactionPlanner = TransactionPlanner(schema, keyspace: keyspace, markerCount: count)
            return try planner.plan(transaction)
        case .bulk(let bulk):
            return Output(plan: .other(parsed.statement), bind: bulk.bindMetadata(try schema.writable(bulk.table, keyspace)))
        default:
            guard count == 0 else {
                throw .invalid("\(parsed.statement.title) takes no bind markers")
            }
            return Output(plan: .other(parsed.statement))
        }
    }

    private static func output(
        _ write: BatchStatement.Member,
        _ schema: Schema,
        _ keyspace: String?,
        _ count: Int
    ) throws(CQLError) -> Output {
        let (plan, compiler) = try plan(write, schema, keyspace)
        return Output(
            plan: .write(plan),
            bind: try bind(compiler.markers, compiler.receivers, count, plan.table)
        )
    }

    /// Plans a write, alone or in a batch.
    private static func plan(
        _ write: BatchStatement.Member,
        _ schema: Schema,
        _ keyspace: String?
    ) throws(CQLError) -> (WritePlan, ExpressionCompiler) {
        let table = try schema.writable(write.table, keyspace)
        try charge(256)
        var planner = WritePlanner(table: table, types: UserTypes(of: table.keyspace, in: schema))
        let plan: WritePlan = try planner.plan(write)
        return (plan, planner.compiler)
    }

    private static func plan(
        _ batch: BatchStatement,
        _ schema: Schema,
        _ keyspace: String?,
        _ count: Int
    ) throws(CQLError) -> Output {
        var markers: [Int: ColumnSpecification] = [:]
        var receivers: [Int: String] = [:]
        var writes: [WritePlan] = []
        for member in batch.members {
            let (write, compiler) = try plan(member, schema, keyspace)
            if batch.using.timestamp != nil, write.timestamp != nil {
                throw .invalid(
                    "Timestamp must be set either on BATCH or individual statements"
                )
            }
            if batch.using.timestamp != nil { try write.table.refuseTimestamp() }
            markers.merge(compiler.markers) { $1 }
            receivers.merge(compiler.receivers) { $1 }
            writes.append(write)
        }
        let kind: BatchRequest.Kind =
            switch batch.kind {
            case .logged: .logged
            case .unlogged: .unlogged
            case .counter: .counter
            }
        try BatchPlan.checkCounters(kind, writes.map(\.table), hasTimestamp: batch.using.timestamp != nil)
        if batch.using.timestamp != nil, writes.contains(where: \.condition.isConditional) {
            throw .invalid("Cannot provide custom timestamp for conditional BATCH")
        }
        if Set(writes.map(\.table.id)).count > 1, writes.contains(where: \.condition.isConditional) {
            throw .invalid("Batch with conditions cannot span multiple tables")
        }
        var compiler = ExpressionCompiler(keyspace: "", table: "")
        var timestamp: Expression?
        if let term = batch.using.timestamp {
            timestamp = try compiler.compile(term, as: .bigint, for: "[timestamp]")
        }
        if let term = batch.using.timeToLive {
            throw .invalid("\(term.position) Global TTL on the BATCH statement is not supported.")
        }
        let timeout: Expression? = try compiler.timeout(of: batch.using)
        markers.merge(compiler.markers) { $1 }
        let plan = BatchPlan(
            kind: kind,
            timestamp: timestamp,
            timeout: timeout,
            writes: writes
        )
        // Of one table, drivers can tell where the batch belongs.
        let table = Set(writes.map(\.table.id)).count == 1 ? writes[0].table : nil
        return Output(plan: .batch(plan), bind: try bind(markers, receivers, count, table))
    }

    /// What the markers of a statement stand for, in their order.
    private static func complete(
        _ markers: [Int: ColumnSpecification],
        _ count: Int
    ) throws(CQLError) -> [ColumnSpecification] {
        let known = (0..<count).compactMap { markers[$0] }
        guard known.count == count else {
            throw .invalid("the type of a bind marker can't be told where it stands")
        }
        return known
    }

    /// What the markers stand for, and which of them give the partition key of a table.
    static func bind(
        _ markers: [Int: ColumnSpecification],
        _ receivers: [Int: String],
        _ count: Int,
        _ table: TableSchema?
    ) throws(CQLError) -> BindMetadata {
        if count == 0 { return BindMetadata(columns: .none) }
        let columns = try complete(markers, count)
        guard let table else { return BindMetadata(columns: ResultColumns(columns)) }
        var indices: [UInt16] = []
        for column in table.partitionKey {
            let index = columns.indices.first {
                receivers[$0] == column.name && columns[$0].type == column.type
            }
            guard let index else { return BindMetadata(columns: ResultColumns(columns)) }
            indices.append(UInt16(truncatingIfNeeded: index))
        }
        return BindMetadata(columns: ResultColumns(columns), partitionKeyIndices: indices)
    }
}

extension ExpressionCompiler {
    /// The duration of `USING TIMEOUT`, if there is one.
    mutating func timeout(of using: UsingClause) throws(CQLError) -> Expression? {
        guard let term = using.timeout else { return nil }
        return try compile(term, as: .duration, for: "[timeout]")
    }
}

extension BatchStatement.Member {
    /// The table that it writes to.
    var table: QualifiedName {
        switch self {
        case .insert(let insert): insert.table
        case .update(let update): update.table
        case .delete(let delete): delete.table
        }
    }
}

extension Schema {
    /// The table that a statement names.
    func resolve(_ name: QualifiedName, _ current: String?) throws(CQLError) -> TableSchema {
        guard let keyspace = name.keyspace?.name ?? current else {
            throw .invalid(
                "No keyspace has been specified. USE a keyspace, or explicitly specify keyspace.tablename"
            )
        }
        guard let definition = keyspaces[keyspace], definition.dropTime == nil else {
            throw .invalid("\(name.position) Keyspace '\(keyspace)' does not exist (keyspace \(keyspace) does not exist)"
                + MissingFeatures.note(onTableOf: keyspace))
        }
        guard let table = definition.tables[name.name.name], !table.isHiddenFromCQL else {
            // The words of older and of newer versions of Cassandra: programs look for either.
            throw .invalid("\(name.position) unconfigured table \(name.name.name)"
                + " (table \(name.name.name) does not exist in keyspace \(keyspace))" + MissingFeatures.note(onTableOf: keyspace))
        }
        return table
    }

    /// The same for a write, which system tables don't take.
    func writable(_ name: QualifiedName, _ current: String?) throws(CQLError) -> TableSchema {
        let table = try resolve(name, current)
        guard !SchemaText.systemKeyspaces.contains(table.keyspace) else {
            let advice = table.keyspace == "system_auth" ? "; use GRANT, REVOKE, CREATE ROLE, ALTER ROLE or DROP ROLE" : ""
            throw CQLError(
                .unauthorized,
                "system table \(table.keyspace).\(table.name) can't be written to\(advice)"
            )
        }
        guard table.view == nil else { throw .invalid("Cannot directly modify a materialized view") }
        try table.refuseIfCollection()
        return table
    }
}

extension TableSchema {
    /// Refuses `USING TIMESTAMP` where the order of writes is that of transactions. The importer looks for this text.
    func refuseTimestamp() throws(CQLError) {
        guard options.isTransactional else { return }
        throw .invalid(
            "Cannot provide custom timestamp for \(keyspace).\(name), which has transactional_mode; remove USING TIMESTAMP"
        )
    }

    /// The column that a statement names.
    func resolve(_ name: Identifier) throws(CQLError) -> ColumnSchema {
        try charge(32)
        guard let column = self.column(name.name) else {
            throw .invalid("\(name.position) Undefined column name \(name.name) in table"
                + " \(keyspace).\(self.name)")
        }
        return column
    }
}
