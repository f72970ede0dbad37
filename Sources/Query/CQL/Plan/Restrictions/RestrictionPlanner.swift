// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// Sorts the relations of a WHERE by what they restrict.
struct RestrictionPlanner {
    let table: TableSchema
    var compiler: ExpressionCompiler
    var allowsFiltering = false
    private var rules: RestrictionRules
    /// The values of partition-key columns, by id.
    private var keys: [UInt32: ValueChoice] = [:]
    /// The values of clustering columns, and inequalities over them.
    private var choices: [ClusteringChoice] = []
    private var slices: [ClusteringSlice] = []
    private var restrictions = Restrictions()

    /// - Parameter unordered: the clustering columns that may be restricted by themselves (`RestrictionRules`).
    init(table: TableSchema, compiler: ExpressionCompiler, unordered: Set<UInt32> = []) {
        self.table = table
        self.compiler = compiler
        rules = RestrictionRules(table, unordered: unordered)
    }

    /// The restrictions that `relations` ask for.
    mutating func plan(_ relations: [Relation]) throws(CQLError) -> Restrictions {
        for relation in relations {
            try charge(64 + 4 * table.clustering.count)
            try add(relation)
        }
        planPartition()
        try planClustering()
        return restrictions
    }

    // MARK: Relations

    private mutating func add(_ relation: Relation) throws(CQLError) {
        switch relation.subject {
        case .field:
            throw Self.ungrammatical(relation, "Fields of user-defined types cannot be restricted in a WHERE clause")
        case .token where relation.operator == .notEqual: throw .invalid("Unsupported \"!=\" relation: \(relation.text)")
        case .column(let name): try add(relation, try table.resolve(name))
        case .element(let name, let key): try addElement(relation, try table.resolve(name), key)
        case .columns(let names): try addMultiColumn(relation, names)
        case .token(let names): try addToken(relation, names)
        case .score: throw WordOrdering.misplaced(in: "an UPDATE or a DELETE")
        case .index: throw .notYet("expr() on an index")
        }
    }

    /// What Cassandra finds when it parses: drivers have another exception for it.
    private static func ungrammatical(_ relation: Relation, _ reason: String) -> CQLError {
        CQLError(.syntax, "\(relation.position) \(reason)")
    }

    private mutating func add(_ relation: Relation, _ column: ColumnSchema) throws(CQLError) {
        let position = relation.position
        try checkType(relation, column)
        try rules.add(relation, [column])
        switch (relation.operator, relation.operand) {
        case (.equal, .term(let term)), (.notEqual, .term(let term)):
            let value = try compiler.compile(term, as: column.type, for: column.name)
            addChoice(.one([value]), [column], relation)
        case (.in, .list(let terms)), (.notIn, .list(let terms)):
            var values: [[Expression]] = []
            for term in terms {
                values.append([try compiler.compile(term, as: column.type, for: column.name)])
            }
            addChoice(ValueChoice(values), [column], relation)
        case (.in, .term(let term)), (.notIn, .term(let term)):
            let type = CQLType.list(column.type.frozen, frozen: true)
            let list = try compiler.compile(term, as: type, for: "in(\(column.name))")
            addChoice(.list(list), [column], relation)
        case (.less, .term(let term)), (.lessOrEqual, .term(let term)),
            (.greater, .term(let term)), (.greaterOrEqual, .term(let term)):
            guard let comparison = relation.operator.comparison else { return }
            let value = try compiler.compile(term, as: column.type, for: column.name)
            addBound(comparison, value, column)
        case (.between, .range(let low, let high)):
            let lower = try compiler.compile(low, as: column.type, for: column.name)
            let upper = try compiler.compile(high, as: column.type, for: column.name)
            addBound(.greaterOrEqual, lower, column)
            addBound(.lessOrEqual, upper, column)
        case (.contains, .term(let term)), (.notContains, .term(let term)):
            let type = try column.type.containedType(position, column.name)
            let value: Expression = try compiler.compile(term, as: type, for: "value(\(column.name))")
            addFilter(column, relation.operator == .contains ? .contains(value) : .notContains(value))
        case (.containsKey, .term(let term)), (.notContainsKey, .term(let term)):
            guard case .map(let key, _, _) = column.type else {
                throw .invalid("\(position) Cannot use CONTAINS KEY on non-map column \(column.name)")
            }
            let value: Expression = try compiler.compile(term, as: key, for: "key(\(column.name))")
            addFilter(column, relation.operator == .containsKey ? .containsKey(value) : .notContainsKey(value))
        case (.like, .term(let term)):
            let search = try TextSearch(column, of: table, pattern: term, allowsFiltering: allowsFiltering)
            let pattern = try compiler.compile(term, as: column.type, for: column.name)
            restrictions.filters.append(Filter(column: column, test: .like(pattern), search: search))
        case (.hasWords, .term(let term)):
            let value = try compiler.compile(term, as: .text, for: column.name)
            addFilter(column, try Filter.Test(words: value, in: column, of: table))
        case (.isNotNull, _):
            throw .invalid("Unsupported restriction: \(column.name) IS NOT NULL")
        default: throw .notYet("the relation \(relation.operator.rawValue) on \(column.name)")
        }
    }

    private func checkType(_ relation: Relation, _ column: ColumnSchema) throws(CQLError) {
        switch relation.operator {
        case .contains, .containsKey, .notContains, .notContainsKey: return
        case .notEqual where column.type.isMultiCell && column.type != .counter:
            throw .invalid("Unsupported \"!=\" relation: \(relation.text)")
        default: break
        }
        if column.type.isMultiCell, column.type.isUserDefined {
            throw .invalid("Non-frozen UDT column '\(column.name)' (\(column.type)) cannot be restricted by any relation")
        }
        if column.type.isMultiCell, column.type != .counter {
            throw .invalid(
                "Collection column '\(column.name)' (\(column.type)) cannot be restricted by a"
                    + " '\(relation.operator.rawValue)' relation"
            )
        }
        if relation.operator.comparison != nil || relation.operator == .between {
            try column.type.requireOrder(for: "Slice restrictions")
        }
    }

    private mutating func addChoice(_ choice: ValueChoice, _ columns: [ColumnSchema], _ relation: Relation) {
        let column: ColumnSchema = columns[0]
        let isNegated: Bool = relation.operator == .notEqual || relation.operator == .notIn
        switch column.kind {
        case .clustering where isNegated: slices.append(ClusteringSlice(columns: columns, test: .noneOf(choice)))
        case _ where isNegated: addFilter(column, choice.negatedTest)
        case .partitionKey: keys[column.id] = compiler.canonicalKeyColumns.contains(column.id) ? choice.canonical(column.type) : choice
        case .clustering: choices.append(ClusteringChoice(columns: columns, choice: choice))
        case .regular, .static: addFilter(column, choice.test)
        }
    }

    private mutating func addBound(_ comparison: Comparison, _ value: Expression, _ column: ColumnSchema) {
        // Partitions lie in the order of their tokens: a slice of their keys is a filter.
        guard column.kind == .clustering else { return addFilter(column, .compare(comparison, value)) }
        slices.append(ClusteringSlice(columns: [column], test: .compare(comparison, [value])))
    }

    private mutating func addFilter(_ column: ColumnSchema, _ test: Filter.Test) {
        restrictions.filters.append(Filter(column: column, test: test))
    }

    private mutating func addElement(
        _ relation: Relation,
        _ column: ColumnSchema,
        _ key: Term
    ) throws(CQLError) {
        if case .list = column.type {
            throw .invalid(
                "Indexes on list entries (\(column.name)[index] = value) are not currently supported."
            )
        }
        guard case .map(let keyType, let valueType, _) = column.type else {
            throw .invalid("\(relation.position) Column \(column.name) cannot be used as a map")
        }
        guard column.type.isMultiCell else {
            throw .invalid("Map-entry equality predicates on frozen map column \(column.name) are not supported")
        }
        guard case .term(let term) = relation.operand,
            relation.operator == .equal || relation.operator == .notEqual || relation.operator.comparison != nil
        else { throw .notYet("the relation \(relation.operator.rawValue) on a map entry") }
        try rules.add(relation, [column])
        let key = try compiler.compile(key, as: keyType, for: "key(\(column.name))")
        let value = try compiler.compile(term, as: valueType, for: "value(\(column.name))")
        guard relation.operator == .notEqual else { return addFilter(column, .element(key: key, relation.operator.comparison, value)) }
        addFilter(column, .containsKey(key))
        addFilter(column, .elementIn(key: key, [value], isNegated: true))
    }

    private mutating func addMultiColumn(
        _ relation: Relation,
        _ names: [Identifier]
    ) throws(CQLError) {
        var columns: [ColumnSchema] = []
        for name in names {
            let column = try table.resolve(name)
            guard column.kind == .clustering else {
                throw .invalid(
                    "Multi-column relations can only be applied to clustering columns but was"
                        + " applied to: \(column.name)"
                )
            }
            guard !columns.contains(column) else {
                throw .invalid("Column \"\(column.name)\" appeared twice in a relation: \(relation.text)")
            }
            guard column.position == (columns.last?.position ?? column.position - 1) + 1 else {
                throw .invalid(
                    "Clustering columns must appear in the PRIMARY KEY order in multi-column"
                        + " relations: \(relation.text)"
                )
            }
            columns.append(column)
        }
        try charge(4 * columns.count * columns.count)
        try rules.add(relation, columns)
        let tupleType = CQLType.tuple(columns.map(\.type))
        let name = "(" + names.map(\.name).joined(separator: ",") + ")"
        switch (relation.operator, relation.operand) {
        case (.equal, .term(let term)), (.notEqual, .term(let term)):
            addChoice(.one(try tuple(term, columns, name, tupleType)), columns, relation)
        case (.in, .list(let terms)), (.notIn, .list(let terms)):
            var values: [[Expression]] = []
            for term in terms { values.append(try tuple(term, columns, name, tupleType)) }
            addChoice(ValueChoice(values), columns, relation)
        case (.in, .term(let term)), (.notIn, .term(let term)):
            let type = CQLType.list(tupleType, frozen: true)
            let list = try compiler.compile(term, as: type, for: "in\(name)")
            addChoice(.tuples(list), columns, relation)
        case (.between, .range(let low, let high)):
            for (comparison, term) in [(Comparison.greaterOrEqual, low), (.lessOrEqual, high)] {
                slices.append(ClusteringSlice(columns: columns, test: .compare(comparison, try tuple(term, columns, name, tupleType))))
            }
        case (_, .term(let term)):
            guard let comparison = relation.operator.comparison else {
                throw Self.ungrammatical(
                    relation, "\(relation.operator.rawValue) cannot be used for multi-column relations")
            }
            let values = try tuple(term, columns, name, tupleType)
            slices.append(ClusteringSlice(columns: columns, test: .compare(comparison, values)))
        default: throw .notYet("the relation \(relation.operator.rawValue) on several columns")
        }
    }

    private mutating func tuple(
        _ term: Term,
        _ columns: [ColumnSchema],
        _ name: String,
        _ type: CQLType
    ) throws(CQLError) -> [Expression] {
        guard case .tuple(let terms) = term.form else {
            guard term.isMarker else {
                throw CQLError(.syntax, "\(term.position) several columns are compared with a tuple or a bind marker")
            }
            let tuple = try compiler.compile(term, as: type, for: name)
            return columns.indices.map { .field(tuple, $0) }
        }
        guard terms.count == columns.count else {
            throw .invalid(
                "\(term.position) Expected \(columns.count) elements in value tuple, but got"
                    + " \(terms.count) (for \(name))"
            )
        }
        var values: [Expression] = []
        for (term, column) in zip(terms, columns) {
            values.append(try compiler.compile(term, as: column.type, for: column.name))
        }
        return values
    }

    private mutating func addToken(
        _ relation: Relation,
        _ names: [Identifier]
    ) throws(CQLError) {
        guard names.map(\.name) == table.partitionKey.map(\.name) else {
            for name in names { _ = try table.resolve(name) }
            let given = Set(names.map(\.name))
            let key = table.partitionKey.map(\.name)
            if given.count < names.count {
                throw .invalid("The token() function contains duplicate partition key components")
            }
            if given == Set(key) {
                throw .invalid("The token function arguments must be in the partition key order: "
                    + key.joined(separator: ", "))
            }
            throw .invalid(
                "The token() function must be applied to all partition key components or none of"
                    + " them, in their order: "
                    + table.partitionKey.map(\.name).joined(separator: ", ")
            )
        }
        let bounds: [(Comparison?, Term)]
        switch relation.operand {
        case .term(let term) where relation.operator == .equal || relation.operator.comparison != nil:
            bounds = [(relation.operator.comparison, term)]
        case .range(let low, let high): bounds = [(.greaterOrEqual, low), (.lessOrEqual, high)]
        default: throw Self.ungrammatical(relation, "\(relation.operator.rawValue) cannot be used with the token function")
        }
        try rules.addToken(relation, table.partitionKey)
        for (comparison, term) in bounds {
            let value = try compiler.compile(term, as: .bigint, for: "partition key token")
            restrictions.token.append(TokenBound(comparison: comparison, value: value))
        }
    }

    // MARK: Keys

    private mutating func planPartition() {
        let values = table.partitionKey.compactMap { keys[$0.id] }
        if values.count == table.partitionKey.count {
            restrictions.partition = values
            return
        }
        for column in table.partitionKey {
            if let choice = keys[column.id] { addFilter(column, choice.test) }
        }
    }

    /// Values for the first clustering columns and inequalities over the next say where rows lie; the others are checked
    /// on each row.
    private mutating func planClustering() throws(CQLError) {
        var prefixCount = 0
        for choice in choices.sorted(by: { $0.columns[0].position < $1.columns[0].position })
        where choice.columns[0].position == prefixCount {
            restrictions.clustering.append(choice)
            prefixCount += choice.columns.count
        }
        for choice in choices where choice.columns[0].position > prefixCount { try addFilters(of: choice) }
        for slice in slices {
            if slice.columns[0].position == prefixCount {
                restrictions.slices.append(slice)
            } else if let filter = slice.filter {
                restrictions.filters.append(filter)
            } else {
                throw .invalid("Multi-column slice restrictions cannot be used for filtering.")
            }
        }
    }

    /// A choice that can't name rows is checked on each.
    private mutating func addFilters(of choice: ClusteringChoice) throws(CQLError) {
        if choice.columns.count == 1, !choice.choice.isOfTuples { return addFilter(choice.columns[0], choice.choice.test) }
        guard case .one(let values) = choice.choice else {
            throw .invalid("Multicolumn IN filters are not supported")
        }
        for (column, value) in zip(choice.columns, values) { addFilter(column, .equal(value)) }
    }
}

extension Relation.Operator {
    /// The inequality, if it is one.
    var comparison: Comparison? {
        switch self {
        case .less: .less
        case .lessOrEqual: .lessOrEqual
        case .greater: .greater
        case .greaterOrEqual: .greaterOrEqual
        default: nil
        }
    }
}

extension CQLType {
    /// The type that CONTAINS compares with.
    func containedType(
        _ position: SourcePosition,
        _ name: String
    ) throws(CQLError) -> CQLType {
        switch self {
        case .list(let element, _), .set(let element, _): return element
        case .map(_, let value, _): return value
        default:
            throw .invalid("\(position) Cannot use CONTAINS on non-collection column \(name)")
        }
    }
}
