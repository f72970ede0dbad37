// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// Plans SELECT.
struct SelectPlanner {
    let table: TableSchema
    var compiler: ExpressionCompiler
    var appliesMasks = false
    private var slots: [ColumnSchema] = []
    private var slotByColumn: [UInt32: Int] = [:]
    private var needsTimes = false
    private var needsLiveness: Bool = false
    private var aggregates: [Aggregate] = []
    private var scores: [WordOrdering.Call] = []

    init(table: TableSchema, types: UserTypes) {
        self.table = table
        compiler = ExpressionCompiler(keyspace: table.keyspace, table: table.name, types: types)
        compiler.partitionKey = table.partitionKey
    }

    mutating func plan(_ statement: SelectStatement) throws(CQLError) -> SelectPlan {
        var select = statement
        // What these tables have is in memory, and little.
        if SystemSchema.listedAsVirtual.contains(table.keyspace) { select.allowsFiltering = true }
        var (selectors, columns) = try compileSelection(select)
        if appliesMasks {
            let masking = SelectorMasking(table: table, slots: slots)
            (selectors, aggregates) = (selectors.map(masking.masked), aggregates.map(masking.masked))
        }
        var bindsSelectors = !compiler.markers.isEmpty
        let words = try WordOrdering(select, selected: scores, isAggregate: !aggregates.isEmpty, of: table, &compiler)
        if words != nil {
            select.relations.removeAll { if case .score = $0.subject { true } else { false } }
            // Conditions without an index are tested on the best rows.
            (select.orderBy, select.allowsFiltering, bindsSelectors) = ([], true, true)
        }
        var restrictions = try restrict(select)
        let hints: IndexHints = try IndexHints(select, of: table)
        let indexPlanner = IndexPlanner(table, restrictions, hints)
        let nearest = try NearestOrdering(select, of: table, &compiler)
        if nearest != nil {
            if !aggregates.isEmpty { throw NearestOrdering.aggregation }
            if !select.allowsFiltering, indexPlanner.needsFiltering { throw NearestOrdering.unindexedRestriction }
            // The short paths, which know no ANN OF, take no plan that binds its selectors.
            (select.orderBy, bindsSelectors) = ([], true)
        }
        // Before columns that are only tested get slots too.
        try checkSelected(restrictions, select, words == nil ? indexPlanner : nil)
        for filter in restrictions.filters { _ = slot(filter.column) }
        restrictions.filters = indexPlanner.comparedFilters
        let markerCount = compiler.markers.count
        let grouping = try group(select, restrictions)
        if compiler.markers.count > markerCount { bindsSelectors = true }
        // Indexes give rows in one order only.
        let isReversed = try order(select, restrictions, indexPlanner)
        let needsOtherOrder = !select.orderBy.isEmpty && (isReversed || !indexPlanner.asksWordsInPartition)
        if needsOtherOrder, indexPlanner.asksWordsInPartition, !select.allowsFiltering { throw Self.mightFilter }
        let indexed = restrictions.namesRows(table) || needsOtherOrder ? [] : indexPlanner.indexed
        if !select.allowsFiltering, indexPlanner.needsFiltering { throw Self.mightFilter }
        try hints.check(used: indexed, ranking: nearest?.index ?? words?.index)
        var mergedCount = 0
        if !select.orderBy.isEmpty, aggregates.isEmpty || !grouping.isEmpty,
            restrictions.partition.contains(where: \.isMany)
        {
            for ordering in select.orderBy {
                let column = try table.resolve(ordering.column)
                mergedCount = max(mergedCount, column.position + 1)
            }
        }
        if select.perPartitionLimit != nil, !aggregates.isEmpty, grouping.isEmpty {
            throw .invalid("PER PARTITION LIMIT is not allowed with aggregate queries.")
        }
        let limit = try limit(select.limit, "[limit]")
        let perPartition = try self.limit(select.perPartitionLimit, "[per_partition_limit]")
        return SelectPlan(
            table: table,
            slots: slots,
            needsTimes: needsTimes,
            selectors: selectors,
            aggregates: aggregates,
            grouping: grouping,
            columns: ResultColumns(columns),
            restrictions: restrictions,
            indexed: indexed,
            testable: isReversed || restrictions.namesRows(table) ? [] : indexPlanner.testable,
            isReversed: isReversed,
            isDistinct: select.isDistinct,
            mergedCount: mergedCount,
            bindsSelectors: bindsSelectors,
            limit: limit,
            perPartitionLimit: perPartition,
            timeout: try compiler.timeout(of: select.using),
            nearest: nearest,
            words: words
        )
    }

    private mutating func restrict(_ select: SelectStatement) throws(CQLError) -> Restrictions {
        if table.collection != nil { return try CollectionRestrictions.plan(select.relations, of: table, &compiler) }
        let unordered = select.allowsFiltering ? table.clustering.map(\.id) : table.indexes.map(\.column)
        var planner = RestrictionPlanner(table: table, compiler: compiler, unordered: Set(unordered))
        planner.allowsFiltering = select.allowsFiltering
        defer { compiler = planner.compiler }
        return try planner.plan(select.relations)
    }

    /// A column as it is shown. Both columns of a collection are text that is made of the stored document.
    private mutating func selector(of column: ColumnSchema) -> Selector {
        guard table.collection != nil, let document = table.column("doc") else { return .column(slot(column)) }
        return .call(.document(column.isInKey ? .id : .json), [.column(slot(document))])
    }

    private func specification(_ name: String, _ type: CQLType) -> ColumnSpecification {
        ColumnSpecification(keyspace: table.keyspace, table: table.name, name: name, type: type)
    }

    /// The slot in which a column is decoded.
    private mutating func slot(_ column: ColumnSchema) -> Int {
        if let index = slotByColumn[column.id] { return index }
        slotByColumn[column.id] = slots.count
        slots.append(column)
        return slots.count - 1
    }

    // MARK: Selectors

    /// What is selected, and how it is called.
    private mutating func compileSelection(
        _ select: SelectStatement
    ) throws(CQLError) -> ([Selector], [ColumnSpecification]) {
        var selectors: [Selector] = []
        var columns: [ColumnSpecification] = []
        if select.selectors.isEmpty {
            let shown = table.shownInCQL ?? table
            if select.isJSON, table.collection != nil {
                return (shown.regulars.map { selector(of: $0) }, [specification("[json]", .text)])
            }
            try charge(32 * shown.columns.count)
            for column in shown.columns {
                selectors.append(selector(of: column))
                columns.append(specification(column.name, column.type))
            }
        }
        for item in select.selectors {
            switch item.term.form {
            case .literal: throw untyped(item.term)
            // It could be a tuple of one.
            case .tuple(let parts) where parts.count == 1: throw untyped(item.term)
            default: break
            }
            let (selector, type) = try compile(item.term)
            selectors.append(selector)
            var shown = item.term
            if case .cast(let inner, _) = item.term.form {
                // A cast to the same type is none.
                if case .cast = selector {} else { shown = inner }
            }
            let name = item.alias?.name ?? SelectorName.of(shown)
            columns.append(specification(name, type))
        }
        guard select.isJSON else { return (selectors, columns) }
        let row = GenericFunction.jsonRow(keys: columns.map { JSONText.key($0.name) })
        let function = ScalarFunction.generic(row, of: columns.map(\.type), result: .text)
        return ([.call(function, selectors)], [specification("[json]", .text)])
    }

    mutating func compile(_ term: Term) throws(CQLError) -> (Selector, CQLType) {
        try charge(64)
        switch term.form {
        case .column(let name):
            let column = try (table.shownInCQL ?? table).resolve(name)
            return (selector(of: column), column.type)
        case .countRows: return (aggregate(.countRows, nil, .bigint), .bigint)
        case .call(let call): return try compile(call, term)
        case .cast(let inner, let reference):
            let (selector, from) = try compile(inner)
            let to = try reference.resolved(compiler.types)
            if from == to { return (selector, from) }
            guard Cast.isPossible(from: from, to: to) else {
                throw .invalid("\(term.position) \(from) cannot be cast to \(to)")
            }
            return (.cast(selector, from: from, to: to), to)
        case .element(let inner, _), .slice(let inner, _, _):
            let (selector, type) = try compile(inner)
            let part = try part(term, of: inner, type)
            return (.part(selector, part), part.resultType)
        case .typeHint(let hint, let written):
            let type = try hint.resolved(compiler.types)
            let inner = written.selected(as: type)
            if inner.isOnlySelected {
                let (selector, from) = try compile(inner, as: type)
                if from.isAssignable(to: type) { return (selector, type) }
                throw .invalid("\(term.position) Cannot assign value \(SelectorName.of(inner)) to type \(type)")
            }
            let value = try compiler.compileWhole(inner, as: type, for: "[selection]")
            return (.constant(value), type)
        case .literal(let literal):
            let type = literal.naturalType
            let value = try ExpressionCompiler.constant(literal, type, "[selection]")
            return (.constant(.constant(value)), type)
        case .arithmetic(let left, let sign, let right):
            return try compile(.operation(sign), of: [left, right], term)
        case .negation(let inner): return try compile(.negation, of: [inner], term)
        case .tuple(let elements) where elements.count == 1: return try compile(elements[0])
        case .list, .set, .map, .tuple, .userType: return try compile(term, as: nil)
        case .marker, .null: throw untyped(term)
        case .field(let inner, let name):
            let (selector, from) = try compile(inner)
            let (place, type) = try field(name, of: inner, from)
            return (.field(selector, place), type)
        }
    }

    private mutating func compile(
        _ call: FunctionCall,
        _ term: Term
    ) throws(CQLError) -> (Selector, CQLType) {
        try call.checkKeyspace(term.position)
        let name = call.name.name.name.lowercased()
        switch name {
        case "writetime", "maxwritetime", "ttl": return try compileTime(name, call, term)
        case "bm25":
            guard call.arguments.count == 2, case .column(let column) = call.arguments[0].form else {
                throw .invalid("\(term.position) BM25() takes a column and a text, as in BM25(body, 'words'), not \(SelectorName.of(term))")
            }
            scores.append(WordOrdering.Call(column: column, text: call.arguments[1]))
            return (.score, .float)
        case "token":
            var names: [String] = []
            for argument in call.arguments {
                if case .column(let name) = argument.form { names.append(try table.resolve(name).name) }
            }
            if !call.arguments.contains(where: \.isOnlySelected) {
                let value = try compiler.compile(term, as: .bigint, for: "[selection]")
                return (.constant(value), .bigint)
            }
            let (required, provided) = (table.partitionKey.count, call.arguments.count)
            guard provided == required else {
                throw ScalarFunction.wrongCount(name, required: required, provided: provided, at: term.position)
            }
            guard names == table.partitionKey.map(\.name) else { return try compileToken(of: call.arguments) }
            // DISTINCT counts them among what is selected.
            for column in table.partitionKey { _ = slot(column) }
            return (.token, .bigint)
        case _ where Aggregate.functionNames.contains(name): return try compileAggregate(name, call, term)
        case "fromjson", "from_json":
            throw .invalid("\(term.position) \(name)() cannot be used in the selection clause of a SELECT statement")
        default: break
        }
        if let function = GenericFunction.named(name) {
            return try compile(function, of: call.arguments, term)
        }
        guard let function = ScalarFunction.named(name, arguments: call.arguments.count) else {
            throw ScalarFunction.missing(name, arguments: call.arguments.count, at: term.position)
        }
        let (arguments, types) = try compileArguments(call.arguments) { (argument, before) throws(CQLError) in
            guard argument.isConstant || argument.isNull else { return nil }
            return try function.argumentType(before.count, of: argument)
        }
        try function.check(types, term.position)
        return (.call(function.resolved(types), arguments), function.resultType)
    }

    private mutating func compileTime(
        _ name: String,
        _ call: FunctionCall,
        _ term: Term
    ) throws(CQLError) -> (Selector, CQLType) {
        if call.arguments.isEmpty, name != "maxwritetime" {
            needsTimes = true
            needsLiveness = true
            return name == "ttl" ? (.livenessTime(.timeToLive), .int) : (.livenessTime(.writeTime), .bigint)
        }
        let collection = call.arguments.first?.bracketed
        var fieldName: Identifier?
        var selected = collection ?? call.arguments.first
        if collection == nil, case .field(let inner, let name)? = selected?.form {
            selected = inner
            fieldName = name
        }
        guard call.arguments.count == 1, let whole = selected, case .column(let identifier) = whole.form else {
            throw .notYet("\(name) of something else than a column or a part of one")
        }
        let column = try table.resolve(identifier)
        if column.isInKey {
            throw .invalid("\(term.position) Cannot use selection function \(name) on PRIMARY KEY part \(column.name)")
        }
        needsTimes = true
        let slot = slot(column)
        let kind: CellTimeKind = name == "ttl" ? .timeToLive : name == "writetime" ? .writeTime : .maxWriteTime
        let type: CQLType = kind == .timeToLive ? .int : .bigint
        if let fieldName {
            return (.fieldTime(slot, try field(fieldName, of: whole, column.type).place, kind), type)
        }
        if let collection {
            let part = try part(call.arguments[0], of: collection, column.type)
            let isList = part.resultType.isMultiCell && kind != .maxWriteTime
            return (.partTime(slot, part, kind), isList ? .list(type, frozen: true) : type)
        }
        if kind == .maxWriteTime { return (.maxWriteTime(slot), type) }
        if column.type.isMultiCell, column.type != .counter {
            return (kind == .timeToLive ? .elementTimesToLive(slot) : .elementWriteTimes(slot), .list(type, frozen: true))
        }
        return (kind == .timeToLive ? .timeToLive(slot) : .writeTime(slot), type)
    }

    private mutating func compileAggregate(
        _ name: String,
        _ call: FunctionCall,
        _ term: Term
    ) throws(CQLError) -> (Selector, CQLType) {
        guard call.arguments.count == 1 else {
            throw .invalid("\(term.position) \(name) takes one argument, not \(call.arguments.count)")
        }
        let before = aggregates.count
        let (selector, type) = try compile(call.arguments[0])
        guard aggregates.count == before else {
            throw .invalid("\(term.position) aggregate functions cannot be used as arguments of"
                + " aggregate functions")
        }
        switch name {
        case "count":
            if case .constant = selector { return (aggregate(.countRows, nil, .bigint), .bigint) }
            return (aggregate(.count, selector, type), .bigint)
        case "min": return (aggregate(.min, selector, type), type)
        case "max": return (aggregate(.max, selector, type), type)
        default:
            guard type.isNumeric else {
                throw .invalid("\(term.position) \(name) needs a number, but its argument is of type \(type)")
            }
            return (aggregate(name == "sum" ? .sum : .average, selector, type), type)
        }
    }

    private mutating func aggregate(
        _ kind: Aggregate.Kind,
        _ argument: Selector?,
        _ type: CQLType
    ) -> Selector {
        aggregates.append(Aggregate(kind: kind, argument: argument, type: type))
        return .aggregate(aggregates.count - 1)
    }

    // MARK: Checks

    /// Refuses restrictions that would need filtering, or don't go with what is selected.
    ///
    /// - Parameter indexPlanner: nil for a search with `BM25`, which tests any filter on its rows.
    private func checkSelected(
        _ restrictions: Restrictions,
        _ select: SelectStatement,
        _ indexPlanner: IndexPlanner?
    ) throws(CQLError) {
        let isOfStatics = slots.contains { $0.kind == .static }
            && slots.allSatisfy { $0.kind == .static || $0.kind == .partitionKey }
        if !select.selectors.isEmpty, isOfStatics, restrictions.mentionsClustering {
            throw .invalid("Cannot restrict clustering columns when selecting only static columns")
        }
        if let indexPlanner { try checkFilters(restrictions, select, indexPlanner) }
        if select.isDistinct { try checkDistinct(restrictions, select) }
    }

    private func checkDistinct(_ restrictions: Restrictions, _ select: SelectStatement) throws(CQLError) {
        if table.collection != nil { throw .invalid("SELECT DISTINCT is not supported on a collection; its ids are distinct already") }
        if needsLiveness { throw .invalid("SELECT DISTINCT reads no rows, so ttl and writetime need a static column as their argument") }
        if select.perPartitionLimit != nil {
            throw .invalid("PER PARTITION LIMIT is not allowed with SELECT DISTINCT queries")
        }
        if restrictions.restrictsClustering
            || restrictions.filters.contains(where: { $0.column.kind != .static && $0.column.kind != .partitionKey })
        {
            throw .invalid(
                "SELECT DISTINCT with WHERE clause only supports restriction by partition key"
                    + " and/or static columns."
            )
        }
        for column in slots where column.kind == .regular || column.kind == .clustering {
            throw .invalid(
                "SELECT DISTINCT queries must only request partition key columns and/or static"
                    + " columns (not \(column.name))"
            )
        }
        // Of partitions that are named, nobody has to be told which they are.
        if restrictions.namesPartitions { return }
        for column in table.partitionKey where !slots.contains(where: { $0.id == column.id }) {
            throw .invalid(
                "SELECT DISTINCT queries must request all the partition key columns"
                    + " (missing \(column.name))"
            )
        }
    }

    /// Refuses what neither keys nor an index can find. Whether an index finds all that is asked, and whether a part of the
    /// key is enough, is said last (`mightFilter`): as in Cassandra, what is wrong with the rest of the statement comes first.
    private func checkFilters(
        _ restrictions: Restrictions,
        _ select: SelectStatement,
        _ indexPlanner: IndexPlanner
    ) throws(CQLError) {
        if indexPlanner.asksIndexes {
            guard restrictions.hasSeveralKeys else { return }
            throw .invalid("Select on indexed columns and with IN clause for the PRIMARY KEY are not supported")
        }
        guard !select.allowsFiltering, !restrictions.filters.isEmpty else { return }
        // Where Cassandra would test rows, these answer alone, unless rows are wanted as no index gives them.
        if indexPlanner.asksAttachedIndexes, select.orderBy.isEmpty, !restrictions.hasSeveralKeys { return }
        if indexPlanner.asksWordsInPartition { return }
        guard let reason = restrictions.unfit(table) else { throw Self.mightFilter }
        throw .invalid(
            "\(reason); if you want to execute this query despite the performance"
                + " unpredictability, use ALLOW FILTERING"
        )
    }

    private static let mightFilter = CQLError.invalid(
        "Cannot execute this query as it might involve data filtering and thus may have"
            + " unpredictable performance. If you want to execute this query despite the"
            + " performance unpredictability, use ALLOW FILTERING"
    )

    /// Whether the rows are wanted in reverse.
    private func order(
        _ select: SelectStatement,
        _ restrictions: Restrictions,
        _ indexPlanner: IndexPlanner
    ) throws(CQLError) -> Bool {
        guard !select.orderBy.isEmpty else { return false }
        if indexPlanner.asksIndexes {
            throw .invalid("ORDER BY with 2ndary indexes is not supported, except for ANN queries.")
        }
        guard restrictions.namesPartitions else {
            throw .invalid(
                "ORDER BY is only supported when the partition key is restricted by an EQ or an IN."
            )
        }
        let fixed = restrictions.fixedKeyColumns(table)
        var isReversed: Bool?
        var next = 0
        // Of a column that is named again, the last order counts.
        var orderings: [(column: ColumnSchema, isDescending: Bool)] = []
        for ordering in select.orderBy {
            let column = try table.resolve(ordering.column)
            if let index = orderings.firstIndex(where: { $0.column.id == column.id }) {
                orderings[index].isDescending = ordering.isDescending
            } else {
                orderings.append((column, ordering.isDescending))
            }
        }
        for (column, isDescending) in orderings {
            guard column.kind == .clustering else {
                throw .invalid("Order by is currently only supported on the clustered columns of the"
                    + " PRIMARY KEY, got \(column.name)")
            }
            // Columns that are fixed to one value may be left out.
            while next < column.position, fixed.contains(table.clustering[next].id) { next += 1 }
            guard column.position == next else {
                throw .invalid("Order by currently only supports the ordering of columns following"
                    + " their declared order in the PRIMARY KEY")
            }
            next += 1
            let reversed = isDescending != column.isDescending
            guard isReversed ?? reversed == reversed else {
                throw .invalid("Unsupported order by relation: all columns must be in the table's"
                    + " order or all in reverse")
            }
            isReversed = reversed
        }
        return isReversed ?? false
    }

    /// By what rows are grouped: leading columns of the key, of which those that are fixed to one value
    /// may be left out; of the last one maybe a function of its time, such as `floor(…)`.
    private mutating func group(
        _ select: SelectStatement,
        _ restrictions: Restrictions
    ) throws(CQLError) -> [Selector] {
        guard !select.groupBy.isEmpty else { return [] }
        let key = table.partitionKey + table.clustering
        let fixed = restrictions.fixedKeyColumns(table)
        var next = 0
        var grouping: [Selector] = []
        for (position, item) in select.groupBy.enumerated() {
            let column = try table.resolve(try groupedColumn(item))
            let isFunction = if case .call = item.form { true } else { false }
            if isFunction, column.kind != .clustering {
                throw .invalid("Group by functions are only supported on clustering columns, got \(column.name)")
            }
            if isFunction, position < select.groupBy.count - 1 {
                throw .invalid("Functions are only supported on the last element of the GROUP BY clause")
            }
            guard let index = key.firstIndex(where: { $0.id == column.id }) else {
                throw .invalid("Group by is currently only supported on the columns of the PRIMARY KEY,"
                    + " got \(column.name)")
            }
            while next < index, fixed.contains(key[next].id) { next += 1 }
            guard index == next else {
                throw .invalid("Group by currently only support groups of columns following their declared order in the"
                    + " PRIMARY KEY (at \(column.name))")
            }
            if select.isDistinct, column.kind == .clustering {
                throw .invalid("Grouping on clustering columns is not allowed for SELECT DISTINCT"
                    + " queries (\(column.name))")
            }
            next += 1
            let selector: Selector = try isFunction ? compile(item).0 : .column(slot(column))
            guard selector.keepsOrder else {
                throw .invalid("Only monotonic functions are supported in the GROUP BY clause. Got: \(SelectorName.of(item))")
            }
            grouping.append(selector)
        }
        guard next >= table.partitionKey.count else {
            throw .invalid("Group by is not supported on only a part of the partition key")
        }
        return grouping
    }

    /// The column that an element of GROUP BY names by itself, or that its functions take beside constants.
    private func groupedColumn(_ item: Term) throws(CQLError) -> Identifier {
        switch item.form {
        case .column(let name): return name
        case .call(let call) where Aggregate.functionNames.contains(call.name.name.name.lowercased()):
            throw .invalid("Aggregate functions are not supported within the GROUP BY clause, got:"
                + " system.\(call.name.name.name.lowercased())")
        case .call(let call):
            let selected = call.arguments.filter(\.isOnlySelected)
            guard let column = selected.first else {
                throw .invalid("GROUP BY functions must have one clustering column name as parameter")
            }
            guard selected.count == 1 else {
                throw .invalid("GROUP BY functions accept only one clustering column as parameter, got: "
                    + selected.map { SelectorName.of($0) }.joined(separator: ","))
            }
            return try groupedColumn(column)
        default: throw .notYet("GROUP BY of something else than columns and functions of one")
        }
    }

    private mutating func limit(_ term: Term?, _ name: String) throws(CQLError) -> Expression? {
        guard let term else { return nil }
        return try compiler.compile(term, as: .int, for: name)
    }
}
