// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

/// What a transaction reads, tests, returns and writes.
struct TransactionPlan: Sendable {
    struct Condition: Sendable {
        enum Test: Sendable {
            case isNull(Bool)
            case compare(Relation.Operator, Expression, CQLType)
        }

        let subject: Expression
        let test: Test

        /// As in SQL, a comparison with null does not hold.
        func holds(_ bindings: borrowing Bindings) throws(CQLError) -> Bool {
            let left: [UInt8]? = try Self.value(of: subject, bindings)
            switch test {
            case .isNull(let wanted): return (left == nil) == wanted
            case .compare(let sign, let other, let type):
                guard let right = try Self.value(of: other, bindings), let left else { return false }
                let order: Int = try type.order(left, right)
                switch sign {
                case .less: return order < 0
                case .lessOrEqual: return order <= 0
                case .greater: return order > 0
                case .greaterOrEqual: return order >= 0
                default: return (order == 0) == (sign == .equal)
                }
            }
        }

        private static func value(of expression: Expression, _ bindings: borrowing Bindings) throws(CQLError) -> [UInt8]? {
            let value: Evaluated = try expression.evaluate(bindings)
            guard !value.isUnset else { throw .invalid("Invalid 'unset' value in condition") }
            return value.array
        }
    }

    /// Those of `LET`.
    var rows: [SelectPlan] = []
    /// Their values follow those of the bind markers.
    var references: [LetReference] = []
    /// The indices in `references`, by the index of their row.
    var referencesByRow: [Int: [Int]] = [:]
    /// What is returned: a query, references or nothing.
    var select: SelectPlan?
    var returned: [Expression] = []
    /// The first whose conditions hold is taken.
    var branches: [(conditions: [Condition], writes: Range<Int>)] = []
    var writes: [WritePlan] = []

    /// Whether each of `writes` is made.
    func takenWrites(_ bindings: borrowing Bindings) throws(CQLError) -> [Bool] {
        var taken: Range<Int> = 0..<0
        search: for branch in branches {
            for condition in branch.conditions where try !condition.holds(bindings) { continue search }
            taken = branch.writes
            break
        }
        let firstUnconditional: Int = branches.last?.writes.upperBound ?? 0
        return writes.indices.map { taken.contains($0) || $0 >= firstUnconditional }
    }

    var selects: [SelectPlan] { rows + (select.map { [$0] } ?? []) }
    var tables: [TableSchema] { selects.map(\.table) + writes.map(\.table) }

    static func notOneRow(_ place: String) -> CQLError {
        .invalid(
            "SELECT must specify either all primary key elements or all partition key elements and LIMIT 1. In both cases partition"
                + " key elements must be always specified with equality operators; \(place)"
        )
    }

    static func disabled(on table: TableSchema, _ place: String) -> CQLError {
        .invalid(
            "Accord transactions are disabled on table (See transactional_mode in table options); \(place);"
                + " run ALTER TABLE \(SchemaText.qualifiedName(table)) WITH transactional_mode = 'full'"
        )
    }
}

/// Plans `BEGIN TRANSACTION`, with Cassandra 6's rules and messages.
struct TransactionPlanner {
    private let schema: Schema
    private let keyspace: String?
    private let markerCount: Int
    private let references: LetReferences
    private var markers: [Int: ColumnSpecification] = [:]
    /// The first statement, by whose partition drivers route the request.
    private var first: (table: TableSchema, receivers: [Int: String])?

    init(_ schema: Schema, keyspace: String?, markerCount: Int) {
        (self.schema, self.keyspace, self.markerCount) = (schema, keyspace, markerCount)
        references = LetReferences(after: markerCount)
    }

    mutating func plan(_ statement: TransactionStatement) throws(CQLError) -> Planner.Output {
        guard !statement.writes.isEmpty || statement.select != nil || !statement.references.isEmpty else {
            throw .invalid("Transaction contains no reads or writes")
        }
        var plan: TransactionPlan = TransactionPlan()
        for assignment in statement.assignments {
            let place: String = "LET assignment \(assignment.name.name)"
            let select: SelectPlan = try self.plan(assignment.select, place)
            guard select.restrictions.namesOnePartition, select.givesOneRow || select.limit != nil else {
                throw TransactionPlan.notOneRow("\(place) at \(assignment.name.position)")
            }
            try references.define(assignment.name, as: select)
        }
        if let select = statement.select { plan.select = try self.plan(select, "returning select") }
        var columns: [ColumnSpecification] = []
        for term in statement.references {
            if case .column = term.form { throw .invalid("SELECT references must specify a column.") }
            var compiler: ExpressionCompiler = compiler(for: [term])
            let (value, type): (Expression, CQLType) = try references.add(term, &compiler)
            markers.merge(compiler.markers) { $1 }
            plan.returned.append(value)
            columns.append(
                ColumnSpecification(keyspace: compiler.keyspace, table: compiler.table, name: SelectorName.of(term), type: type)
            )
        }
        for branch in statement.branches {
            var conditions: [TransactionPlan.Condition] = []
            for condition in branch.conditions { conditions.append(try self.plan(condition)) }
            plan.branches.append((conditions, branch.writes))
        }
        for write in statement.writes { plan.writes.append(try self.plan(write)) }
        (plan.rows, plan.references) = (references.selects, references.all)
        plan.referencesByRow = Dictionary(grouping: references.all.indices) { references.all[$0].row }
        return Planner.Output(
            plan: .transaction(plan),
            bind: try Planner.bind(markers, first?.receivers ?? [:], markerCount, first?.table),
            result: plan.select?.columns ?? (columns.isEmpty ? .none : ResultColumns(columns))
        )
    }

    private mutating func note(_ compiler: ExpressionCompiler, of table: TableSchema) {
        markers.merge(compiler.markers) { $1 }
        first = first ?? (table, compiler.receivers)
    }

    private static func check(_ table: TableSchema, _ place: String) throws(CQLError) {
        try charge(256)
        if table.isCounter { throw .invalid("Counter columns cannot be accessed within a transaction; \(place)") }
        try table.refuseIfCollection()
        if table.view != nil { throw .invalid("A materialized view cannot be read within a transaction; \(place)") }
        guard table.options.isTransactional else { throw TransactionPlan.disabled(on: table, place) }
    }

    private mutating func plan(_ select: SelectStatement, _ name: String) throws(CQLError) -> SelectPlan {
        let table: TableSchema = try schema.resolve(select.table, keyspace)
        try Self.check(table, "SELECT statement at \(select.table.position)")
        var planner: SelectPlanner = SelectPlanner(table: table, types: UserTypes(of: table.keyspace, in: schema))
        let plan: SelectPlan = try planner.plan(select)
        if plan.words != nil { throw WordOrdering.misplaced(in: "a transaction") }
        guard plan.restrictions.namesPartitions, !plan.isTopK else {
            throw .invalid("Range queries are not allowed for reads within a transaction; \(name) at \(select.table.position)")
        }
        note(planner.compiler, of: table)
        return plan
    }

    private mutating func plan(_ write: BatchStatement.Member) throws(CQLError) -> WritePlan {
        let table: TableSchema = try schema.writable(write.table, keyspace)
        let (kind, condition, using): (WritePlan.Kind, WriteCondition, UsingClause) =
            switch write {
            case .insert(let insert): (.insert, insert.condition, insert.using)
            case .update(let update): (.update, update.condition, update.using)
            case .delete(let delete): (.delete, delete.condition, delete.using)
            }
        let place: String = "\(kind.title) statement at \(write.table.position)"
        try Self.check(table, place)
        guard case .none = condition else {
            throw .invalid("Updates within transactions may not specify their own conditions; \(place)")
        }
        guard using.timestamp == nil else {
            throw .invalid("Updates within transactions may not specify custom timestamps; \(place)")
        }
        var planner: WritePlanner = WritePlanner(
            table: table,
            types: UserTypes(of: table.keyspace, in: schema),
            references: references
        )
        let plan: WritePlan = try planner.plan(write)
        note(planner.compiler, of: table)
        return plan
    }

    /// Bind markers beside a reference are said to be of its table.
    private func compiler(for terms: [Term]) -> ExpressionCompiler {
        let table: TableSchema? = terms.lazy.compactMap(references.table).first ?? references.selects.first?.table
        let keyspace: String = table?.keyspace ?? ""
        var compiler: ExpressionCompiler = ExpressionCompiler(
            keyspace: keyspace,
            table: table?.name ?? "",
            types: UserTypes(of: keyspace, in: schema)
        )
        compiler.references = references
        return compiler
    }

    private mutating func plan(_ condition: TransactionStatement.Condition) throws(CQLError) -> TransactionPlan.Condition {
        let left: Term = condition.subject
        guard case .compare(let sign, let right) = condition.test else {
            var compiler: ExpressionCompiler = compiler(for: [left])
            defer { markers.merge(compiler.markers) { $1 } }
            let isNull: Bool = if case .isNull = condition.test { true } else { false }
            return TransactionPlan.Condition(subject: try references.add(left, &compiler).value, test: .isNull(isNull))
        }
        guard !left.isNull, !right.isNull else {
            throw .invalid("\(left.position) a comparison with null never holds; use IS NULL or IS NOT NULL")
        }
        var compiler: ExpressionCompiler = compiler(for: [left, right])
        defer { markers.merge(compiler.markers) { $1 } }
        let typed: Term = left.isOnlySelected ? left : right
        guard typed.isOnlySelected, let type = try typed.ownType(compiler.types, references) else {
            throw .invalid("\(left.position) one side of a condition must be a LET reference")
        }
        if sign.comparison != nil { try type.requireOrder(for: "Slice conditions") }
        let name: String = SelectorName.of(typed)
        return TransactionPlan.Condition(
            subject: try compiler.compileWhole(left, as: type, for: name),
            test: .compare(sign, try compiler.compileWhole(right, as: type, for: name), type)
        )
    }
}

extension SelectPlan {
    /// Whether it gives at most one row of a partition, whatever its limit.
    var givesOneRow: Bool { restrictions.namesOneRow(of: table) || isAggregate || isDistinct }
}
