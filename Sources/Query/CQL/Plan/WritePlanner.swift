// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// Plans INSERT, UPDATE and DELETE.
struct WritePlanner {
    let table: TableSchema
    private(set) var compiler: ExpressionCompiler
    private var regular: [CellChange] = []
    private var statics: [CellChange] = []
    /// The columns that are changed, by id: whether as a whole, beside which nothing else can be done with them.
    private var changed: [UInt32: Bool] = [:]
    /// Whether there is a condition, or a transaction around it.
    private var isConditional = false

    /// - Parameter references: set in a transaction.
    init(table: TableSchema, types: UserTypes, references: LetReferences? = nil) {
        self.table = table
        compiler = ExpressionCompiler(keyspace: table.keyspace, table: table.name, types: types)
        compiler.partitionKey = table.partitionKey
        compiler.references = references
    }

    mutating func plan(_ write: BatchStatement.Member) throws(CQLError) -> WritePlan {
        switch write {
        case .insert(let insert): try plan(insert)
        case .update(let update): try plan(update)
        case .delete(let delete): try plan(delete)
        }
    }

    // MARK: INSERT

    mutating func plan(_ insert: InsertStatement) throws(CQLError) -> WritePlan {
        if table.isCounter {
            throw .invalid("INSERT statements are not allowed on counter tables, use UPDATE instead")
        }
        var restrictions = Restrictions()
        var keys: [String: Expression] = [:]
        for (column, value) in try values(of: insert.source) {
            switch column.kind {
            case .partitionKey, .clustering: keys[column.name] = value
            case .static: statics.append(CellChange(column: column, action: .set(value)))
            case .regular: regular.append(CellChange(column: column, action: .set(value)))
            }
        }
        try requireKey(table.partitionKey.filter { keys[$0.name] == nil })
        for column in table.partitionKey {
            if let value = keys[column.name] { restrictions.partition.append(.one([value])) }
        }
        let given = table.clustering.filter { keys[$0.name] != nil }
        if !given.isEmpty || statics.isEmpty || !regular.isEmpty {
            try requireKey(table.clustering.filter { keys[$0.name] == nil })
        }
        for column in given {
            guard let value = keys[column.name] else { continue }
            restrictions.clustering.append(ClusteringChoice(columns: [column], choice: .one([value])))
        }
        if regular.isEmpty, case .values = insert.source { try table.refuseKeyAlone() }
        let condition: WritePlan.Condition =
            if case .notExists = insert.condition { .notExists } else { .none }
        return try finish(.insert, restrictions, insert.using, condition)
    }

    /// The columns that an INSERT names, or all of them if its values are JSON.
    private mutating func values(
        of source: InsertStatement.Source
    ) throws(CQLError) -> [(column: ColumnSchema, value: Expression)] {
        switch source {
        case .json(let term, let defaultUnset): return try values(ofJSON: term, defaultUnset: defaultUnset)
        case .values(let names, let terms):
            var values: [(column: ColumnSchema, value: Expression)] = []
            guard names.count == terms.count else {
                throw .invalid("Unmatched column names/values: \(names.count) columns, \(terms.count) values")
            }
            var seen: Set<String> = []
            for (name, term) in zip(names, terms) {
                let column = try table.resolve(name)
                guard seen.insert(column.name).inserted else {
                    throw .invalid("The column names contains duplicates: \(column.name)")
                }
                let referenceCount: Int? = compiler.references?.all.count
                values.append((column, try compiler.compile(term, as: column.type, for: column.name)))
                if column.isInKey, compiler.references?.all.count != referenceCount {
                    throw .invalid("\(term.position) Value reference cannot be used to insert PRIMARY KEY column \(column.name)")
                }
            }
            return values
        }
    }

    /// All columns with their values in a JSON object. One that stands in the statement is read now, and not by each request.
    private mutating func values(
        ofJSON term: Term,
        defaultUnset: Bool
    ) throws(CQLError) -> [(column: ColumnSchema, value: Expression)] {
        let text = try compiler.compile(term, as: .text, for: "[json]")
        try charge(32 * table.columns.count)
        let names = Set(table.columns.map(\.name))
        var row: JSONRow?
        if case .constant(let bytes) = text { row = try JSONRow(bytes, columns: names) }
        var values: [(column: ColumnSchema, value: Expression)] = []
        for column in table.columns {
            let member = JSONColumn(name: column.name, type: column.type, staysUnnamed: defaultUnset, all: names)
            if let row {
                switch try row.value(of: member) {
                case .bytes(let bytes): values.append((column, .constant(bytes)))
                case .view(let view): values.append((column, .constant(view.array)))
                case .null: values.append((column, .null))
                case .unset: if column.isInKey { throw .invalid("Invalid unset value for column \(column.name)") }
                }
            } else if case .marker(let marker, _) = text {
                values.append((column, .jsonColumn(marker: marker, member)))
            }
        }
        return values
    }

    private func requireKey(_ missing: [ColumnSchema]) throws(CQLError) {
        guard let first = missing.first else { return }
        try table.refusePartialKey(lacking: first)
        throw .invalid(
            "Some \(first.kind.keyName) are missing: " + missing.map(\.name).joined(separator: ", ")
        )
    }

    // MARK: UPDATE

    mutating func plan(_ update: UpdateStatement) throws(CQLError) -> WritePlan {
        isConditional = if case .none = update.condition { compiler.references != nil } else { true }
        var fields: Set<[String]> = []
        for assignment in update.assignments {
            let column = try table.resolve(assignment.column)
            if column.isInKey { throw .invalid("PRIMARY KEY part \(column.name) found in SET part") }
            let action = try column.type == .counter
                ? increment(assignment.change, column) : action(assignment.change, column)
            var isWhole = !column.type.isMultiCell
            if case .set = action { isWhole = true }
            // Of a field, one assignment could only hide the other.
            if case .setField(let field, _) = assignment.change, !fields.insert([column.name, field.name]).inserted {
                isWhole = true
            }
            if let other = changed.updateValue(isWhole, forKey: column.id), other || isWhole {
                // Cassandra finds this when it parses, and drivers have another exception for it.
                throw CQLError(.syntax, "Multiple incompatible setting of column \(column.name)")
            }
            add(CellChange(column: column, action: action))
        }
        let condition = try condition(update.condition)
        let isOfStatics = regular.isEmpty && !condition.isOnRow
        let restrictions = try restrict(update.relations, .update, isOfStatics: isOfStatics)
        return try finish(.update, restrictions, update.using, condition)
    }

    private mutating func increment(
        _ change: UpdateStatement.Assignment.Change,
        _ column: ColumnSchema
    ) throws(CQLError) -> CellChange.Action {
        switch change {
        case .add(let term):
            return .increment(try compiler.compile(term, as: .counter, for: column.name), isNegative: false)
        case .subtract(let term):
            return .increment(try compiler.compile(term, as: .counter, for: column.name), isNegative: true)
        case .set:
            throw .invalid(
                "Cannot set the value of counter column \(column.name) (counters can only be"
                    + " incremented/decremented, not set)"
            )
        case .prepend(let term), .place(let term, _):
            let operation = "\(column.name) = \(SelectorName.of(term)) + \(column.name)"
            throw .invalid("Invalid operation (\(operation)) for non list column \(column.name)")
        case .setElement(let key, let value):
            let operation = "\(column.name)[\(SelectorName.of(key))] = \(SelectorName.of(value))"
            throw .invalid("Invalid operation (\(operation)) for non collection column \(column.name)")
        case .setField(let field, let value):
            let operation = "\(column.name).\(field.name) = \(SelectorName.of(value))"
            throw .invalid("Invalid operation (\(operation)) for non-UDT column \(column.name)")
        }
    }

    private mutating func action(
        _ change: UpdateStatement.Assignment.Change,
        _ column: ColumnSchema
    ) throws(CQLError) -> CellChange.Action {
        let name = column.name
        switch change {
        case .set(let term):
            return .set(try compiler.compile(term, as: column.type, for: name))
        case .add(let term):
            if isConditional, column.type.isNumeric || column.type == .text || column.type == .ascii {
                return .increase(try compiler.compile(term, as: column.type, for: name), isNegative: false)
            }
            let text = "\(name) = \(name) + \(SelectorName.of(term))"
            if column.type.fieldTypes != nil { throw .invalid("Invalid operation (\(text)) for tuple column \(name)") }
            if isConditional, !column.type.isCollection {
                throw .invalid("Invalid operation (\(text)) for non-numeric and non-text type \(name)")
            }
            try requireCells(column, text)
            if case .map = column.type, term.isNeverMap {
                throw .invalid("Value for a map addition has to be a map, but was: '\(SelectorName.of(term))'")
            }
            return .add(try compiler.compile(term, as: column.type, for: name))
        case .prepend(let term):
            try requireList(column, "\(name) = \(SelectorName.of(term)) + \(name)")
            return .prepend(try compiler.compile(term, as: column.type, for: name))
        case .place(let term, let times):
            guard column.type.isMultiCell else { throw .invalid("Invalid column \(name) for AT, which is reserved for tholos import") }
            return .place(
                try compiler.compile(term, as: column.type, for: name),
                times: try compiler.compile(times, as: .blob, for: "times(\(name))")
            )
        case .subtract(let term):
            if compiler.references != nil, column.type.isNumeric {
                return .increase(try compiler.compile(term, as: column.type, for: name), isNegative: true)
            }
            try requireCells(column, "\(name) = \(name) - \(SelectorName.of(term))")
            var type = column.type
            if case .map(let key, _, _) = type {
                type = .set(key, frozen: false)
                if term.isNeverSet {
                    throw .invalid("Value for a map substraction has to be a set, but was: '\(SelectorName.of(term))'")
                }
            }
            return .remove(try compiler.compile(term, as: type, for: name))
        case .setElement(let key, let value):
            let text = "\(name)[\(SelectorName.of(key))] = \(SelectorName.of(value))"
            try requireCells(column, text, isOfElement: true)
            switch column.type {
            case .map(let keyType, let valueType, _):
                return .setElement(
                    key: try compiler.compile(key, as: keyType, for: "key(\(name))"),
                    value: try compiler.compile(value, as: valueType, for: "value(\(name))")
                )
            case .list(let element, _):
                return .setElement(
                    key: try compiler.compile(key, as: .int, for: "idx(\(name))"),
                    value: try compiler.compile(value, as: element, for: "value(\(name))")
                )
            default: throw .invalid("Invalid operation (\(text)) for set column \(name)")
            }
        case .setField(let field, let value):
            let text = "\(name).\(field.name) = \(SelectorName.of(value))"
            guard column.type.isUserDefined else {
                throw .invalid("Invalid operation (\(text)) for non-UDT column \(name)")
            }
            guard column.type.isMultiCell else {
                throw .invalid("Invalid operation (\(text)) for frozen UDT column \(name)")
            }
            let (key, type) = try column.field(field)
            return .setElement(key: key, value: try compiler.compile(value, as: type, for: "\(name).\(field.name)"))
        }
    }

    /// Refuses an operation that only collections have whose elements are cells.
    private func requireCells(
        _ column: ColumnSchema,
        _ operation: String,
        isOfElement: Bool = false
    ) throws(CQLError) {
        guard !column.type.isMultiCell || column.type.isUserDefined else { return }
        let other = isOfElement ? "non collection" : "non counter"
        let what = column.type.isCollection ? "frozen collection" : other
        throw .invalid("Invalid operation (\(operation)) for \(what) column \(column.name)")
    }

    /// Refuses to put a value before another, but for lists whose elements are cells.
    private func requireList(_ column: ColumnSchema, _ operation: String) throws(CQLError) {
        guard case .list = column.type else {
            throw .invalid("Invalid operation (\(operation)) for non list column \(column.name)")
        }
        guard column.type.isMultiCell else {
            throw .invalid("Invalid operation (\(operation)) for frozen list column \(column.name)")
        }
    }

    // MARK: DELETE

    mutating func plan(_ delete: DeleteStatement) throws(CQLError) -> WritePlan {
        if let ttl = delete.using.timeToLive {
            throw .invalid("\(ttl.position) TTL cannot be used in a DELETE")
        }
        for target in delete.targets {
            switch target {
            case .column(let name):
                add(CellChange(column: try deletable(name), action: .delete))
            case .element(let name, let key):
                let column = try deletable(name)
                guard column.type.isMultiCell, column.type.isCollection else {
                    let what = column.type.isCollection ? "frozen" : "non"
                    throw .invalid("Invalid deletion operation for \(what) collection column \(column.name)")
                }
                let type: CQLType =
                    switch column.type {
                    case .map(let key, _, _): key
                    case .set(let element, _): element
                    default: .int
                    }
                let key = try compiler.compile(key, as: type, for: column.type.elementPlace(in: column.name))
                add(CellChange(column: column, action: .deleteElement(key: key)))
            case .field(let name, let field):
                let column = try deletable(name)
                guard column.type.isUserDefined else {
                    throw .invalid("Invalid field deletion operation for non-UDT column \(column.name)")
                }
                guard column.type.isMultiCell else {
                    throw .invalid("Frozen UDT column \(column.name) does not support field deletions")
                }
                add(CellChange(column: column, action: .deleteElement(key: try column.field(field).key)))
            }
        }
        let condition = try condition(delete.condition)
        let isOfStatics = regular.isEmpty && !statics.isEmpty && !condition.isOnRow
        let restrictions = try restrict(delete.relations, .delete, isOfStatics: isOfStatics)
        let isOfRows = restrictions.slices.isEmpty
            && restrictions.clusteringPrefixCount == table.clustering.count
        if condition.isConditional, !isOfRows {
            let reason = "DELETE statements must restrict all PRIMARY KEY columns with equality relations in order to"
            if !regular.isEmpty || statics.isEmpty { throw .invalid("\(reason) delete non static columns") }
            if condition.isOnRow { throw .invalid("\(reason) use IF condition on non static columns") }
        }
        if !delete.targets.isEmpty, !isOfRows, !isOfStatics {
            throw .invalid("Range deletions are not supported for specific columns")
        }
        return try finish(.delete, restrictions, delete.using, condition)
    }

    /// The column that a DELETE names, or that it names a part of.
    private func deletable(_ name: Identifier) throws(CQLError) -> ColumnSchema {
        let column = try table.resolve(name)
        if column.isInKey {
            throw .invalid("Invalid identifier \(column.name) for deletion (should not be a PRIMARY KEY part)")
        }
        return column
    }

    // MARK: Common parts

    private mutating func add(_ change: CellChange) {
        if change.column.kind == .static { statics.append(change) } else { regular.append(change) }
    }

    /// What a write's WHERE names.
    ///
    /// - Parameter isOfStatics: whether the write is only about static columns, and so about no row.
    private mutating func restrict(
        _ relations: [Relation],
        _ kind: WritePlan.Kind,
        isOfStatics: Bool
    ) throws(CQLError) -> Restrictions {
        for relation in relations {
            switch relation.operator {
            case .contains, .containsKey, .notContains, .notContainsKey, .like, .hasWords:
                throw .invalid("Cannot use \(kind.title) with \(relation.operator.rawValue)")
            default: break
            }
        }
        var planner = RestrictionPlanner(table: table, compiler: compiler)
        let restrictions = try planner.plan(relations)
        compiler = planner.compiler
        try checkPartition(restrictions, kind)
        for column in restrictions.filters.map(\.column)
        where column.kind == .partitionKey || column.kind == .clustering && column.position < restrictions.clusteringPrefixCount {
            throw .invalid("\(column.name) cannot be restricted by more than one relation if it includes an Equal or an IN")
        }
        if isOfStatics, restrictions.mentionsClustering {
            throw .invalid(
                "Invalid restrictions on clustering columns since the \(kind.title) statement modifies only static"
                    + " columns"
            )
        }
        if !isOfStatics { try checkRows(restrictions, kind) }
        // What isn't in the key can't say which rows are written.
        let others = restrictions.filters.map(\.column)
        guard others.isEmpty else {
            throw .invalid(
                "Non PRIMARY KEY columns found in where clause: " + others.map(\.name).joined(separator: ", ")
            )
        }
        return restrictions
    }

    private func checkPartition(_ restrictions: Restrictions, _ kind: WritePlan.Kind) throws(CQLError) {
        guard restrictions.token.isEmpty else {
            throw .invalid("The token function cannot be used in WHERE clauses for \(kind.title) statements")
        }
        guard !restrictions.namesPartitions else { return }
        let restricted = restrictions.filters.map(\.column)
        try requireKey(table.partitionKey.filter { !restricted.contains($0) })
        throw .invalid(
            "Only EQ and IN relation are supported on the partition key (unless you use the token() function) for"
                + " \(kind.title) statements"
        )
    }

    /// Whether the clustering columns name rows, or for DELETE ranges of them.
    private func checkRows(_ restrictions: Restrictions, _ kind: WritePlan.Kind) throws(CQLError) {
        let filtered = restrictions.filters.filter { $0.column.kind == .clustering }
        if kind == .delete {
            guard filtered.isEmpty else {
                throw .invalid(restrictions.unfit(table) ?? "\(filtered[0].column.name) cannot be restricted so")
            }
            return
        }
        guard restrictions.slices.isEmpty, !filtered.contains(where: \.test.isSlice) else {
            throw .invalid(
                "Slice restrictions are not supported on the clustering columns in \(kind.title) statements"
            )
        }
        let missing = table.clustering.dropFirst(restrictions.clusteringPrefixCount).filter { column in
            !filtered.contains { $0.column == column }
        }
        try requireKey(missing)
    }

    private mutating func condition(
        _ condition: WriteCondition
    ) throws(CQLError) -> WritePlan.Condition {
        switch condition {
        case .none: return .none
        case .notExists: return .notExists
        case .exists: return .exists
        case .relations(let relations):
            var planner = ConditionPlanner(table: table, compiler: compiler)
            let filters = try planner.plan(relations)
            compiler = planner.compiler
            return .filters(filters)
        }
    }

    private func checkCounter(_ using: UsingClause, _ condition: WritePlan.Condition) throws(CQLError) {
        if using.timestamp != nil { throw .invalid("Cannot provide custom timestamp for counter updates") }
        if using.timeToLive != nil { throw .invalid("Cannot provide custom TTL for counter updates") }
        if condition.isConditional { throw .invalid("Conditional updates are not supported on counter tables") }
    }

    /// No write reads its row for this, so each that can make one must give all such columns. `RowCheck` tests their values.
    private func checkNotNull(_ kind: WritePlan.Kind, _ restrictions: Restrictions) throws(CQLError) {
        let changed: Set<UInt32> = Set((regular + statics).map(\.column.id))
        let isOfStatics: Bool = regular.isEmpty && !statics.isEmpty && !restrictions.mentionsClustering
        for column in table.columns where table.options.constraints[column.id]?.contains(where: { $0.kind == .notNull }) == true {
            if isOfStatics, column.kind == .regular { continue }
            guard changed.contains(column.id) == (kind == .delete) else { continue }
            throw .invalid("Column '\(column.name)' " + (kind == .delete ? "can not be set to null." : "has to be specified as part of this query."))
        }
    }

    private mutating func finish(
        _ kind: WritePlan.Kind,
        _ restrictions: Restrictions,
        _ using: UsingClause,
        _ condition: WritePlan.Condition
    ) throws(CQLError) -> WritePlan {
        if table.isCounter { try checkCounter(using, condition) }
        if table.hasConstraints { try checkNotNull(kind, restrictions) }
        var timestamp: Expression?
        if let term = using.timestamp {
            if condition.isConditional {
                throw .invalid("Cannot provide custom timestamp for conditional updates")
            }
            try table.refuseTimestamp()
            timestamp = try compiler.compile(term, as: .bigint, for: "[timestamp]")
        }
        var timeToLive: Expression?
        if let term = using.timeToLive {
            timeToLive = try compiler.compile(term, as: .int, for: "[ttl]")
        }
        if condition.isConditional {
            let writes = kind == .delete ? "deletions" : "updates"
            if restrictions.partition.contains(where: \.isMany) {
                throw .invalid("IN on the partition key is not supported with conditional \(writes)")
            }
            try restrictions.requireOneRow(writes)
        }
        // Changes of one column stay in their order: it is that of a list's elements.
        let inOrder = { (changes: [CellChange]) in
            changes.enumerated().sorted { ($0.element.column.id, $0.offset) < ($1.element.column.id, $1.offset) }
                .map(\.element)
        }
        return WritePlan(
            table: table,
            kind: kind,
            restrictions: restrictions,
            regular: inOrder(regular),
            statics: inOrder(statics),
            timestamp: timestamp,
            timeToLive: timeToLive,
            timeout: try compiler.timeout(of: using),
            condition: condition
        )
    }
}

extension ColumnSchema {
    /// What names the cell of a field of the column's type, and the field's type.
    fileprivate func field(_ field: Identifier) throws(CQLError) -> (key: Expression, type: CQLType) {
        guard case .userDefined(let definition, _) = type, let place = definition.place(of: field.name) else {
            throw .invalid("\(field.position) UDT column \(name) does not have a field named \(field.name)")
        }
        return (.constant(UserType.path(ofField: place)), definition.types[place])
    }
}

extension WritePlan.Condition {
    /// Whether it asks about a row's own columns, and so for the row's whole key.
    fileprivate var isOnRow: Bool {
        guard case .filters(let filters) = self else { return false }
        return filters.contains { $0.column.kind == .regular }
    }
}

extension Restrictions {
    /// Refuses an `IN` on clustering columns beside a condition; `writes` is how messages call the statements.
    func requireOneRow(_ writes: String) throws(CQLError) {
        guard clustering.contains(where: \.choice.isMany) else { return }
        throw .invalid("IN on the clustering key columns is not supported with conditional \(writes)")
    }
}

extension ColumnKind {
    /// How messages name the columns of a kind of key.
    var keyName: String { self == .clustering ? "clustering keys" : "partition key parts" }
}
