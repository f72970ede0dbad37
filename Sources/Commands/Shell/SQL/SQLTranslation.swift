// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Model
import ShellLanguage

/// Translates an SQL SELECT into the pipeline that gives the same rows from the table's documents.
///
/// Where SQL databases disagree, it follows DuckDB: nulls sort last in both directions, and text compares by its bytes.
final class SQLTranslation {
    /// A heading of the result, and where documents have its values.
    typealias Output = (title: String, place: SQLSource.Column)

    /// The field under which computed values are kept for a filter or a sort.
    static let scratch: String = "_sql"

    let source: SQLSource
    /// The columns that are compared, grouped or computed with, so that their types matter.
    private(set) var typedColumns: [SQLSource.Column] = []
    let select: SQLSelect
    /// Whether the filter and the sort need no computed value, so that the scan itself can sort.
    private(set) var sortsStoredFields: Bool = false
    /// If a collection's filter lists values of `_id`: the documents that it may mean, whatever the types of their ids.
    private(set) var idFilter: Value?
    private var grouping: SQLGrouping?
    /// All but the final projection.
    private var stages: [Value] = []
    /// Empty for `*`.
    private var outputs: [SQLField] = []
    /// The values that the next filter or sort needs as fields.
    private var computed: [(String, Value)] = []
    /// A number of over 34 digits is text in a document. These expressions fail on it, where others would misread it.
    private var numberChecks: Document = Document()
    /// Whether it has expressions that are too long to paste.
    private var isUnwieldy: Bool = false

    init(_ select: SQLSelect, on source: SQLSource) throws {
        self.select = select
        self.source = source
        let filter = try matchStages(select.filter) { $0 }
        let ids: SQLSelect.Condition? = select.filter?.conjuncts.first { select.fixedColumn(of: $0) == "_id" }
        if source.isCollection, case .test(let term, .oneOf(let literals))? = ids {
            idFilter = SQLSelect.Literal.idFilter(for: literals, as: try literals.map(field(term).convert))
        }
        grouping = try groupKeys().map { try SQLGrouping(keys: $0.map { try field($0) }) }
        let having = try matchStages(select.having, resolve: preferringColumn)
        let sorting = try sortStages()
        outputs = try select.selectors.map { term, alias in
            let typed = typedColumns
            let found = try field(term, allowsArray: true)
            if term.isName { typedColumns = typed }
            return SQLField(value: found.value, type: found.type, title: alias ?? found.title)
        }
        let hasReservedName = source.columns.contains { $0.path[0] == Self.scratch || (!source.isCollection && $0.path == ["_id"]) }
        guard !outputs.isEmpty || (grouping == nil && !hasReservedName) else { throw SQLSelect.Unsupported() }

        if !numberChecks.isEmpty { stages.append(["$set": .document(numberChecks)]) }
        stages += filter + (grouping?.stages ?? []) + having + sorting
        sortsStoredFields = !(filter + sorting).contains { $0.asDocument?["$set"] != nil }
        if let offset = select.offset { stages.append(["$skip": .integer(offset)]) }
        if let limit = select.limit { stages.append(["$limit": .integer(limit)]) }
    }

    /// The columns of a table to which the pipeline first adds 0.
    var checkedNumbers: [String] { numberChecks.map(\.name) }

    var selectsAll: Bool { outputs.isEmpty }

    /// For the documents of `pipeline`.
    var columns: [Output] {
        guard !selectsAll else { return source.starColumns.map { ($0.name, $0) } }
        return outputs.enumerated().map { ($1.title, SQLSource.Column(path: ["column\($0 + 1)"], type: $1.type)) }
    }

    var pipeline: [Value] { stages + [projection(names: columns.map(\.place.name))] }

    /// The method and its arguments on one line, for a person to paste; nil if there is no such call.
    var call: String? {
        let names = columns.map(\.title)
        guard typedColumns.allSatisfy(source.isUniform) else { return nil }
        guard source.isExact, !isUnwieldy, Set(names).count == names.count, names.allSatisfy({ Self.isPlain($0) && $0 != "_id" })
        else { return nil }
        return "aggregate(\(DocumentText(width: .max).render(.array(stages + [projection(names: names)]))))"
    }

    private func projection(names: [String]) -> Value {
        guard !selectsAll else { return ["$project": source.isCollection ? [Self.scratch: 0] : ["_id": 0, Self.scratch: 0]] }
        // A row's document lacks its null columns, so CSV would lose them or change their order.
        let values = outputs.map { output -> Value in grouping == nil ? ["$ifNull": [output.value, .null]] : output.value }
        return ["$project": .document((["_id": 0] as Document).merging(Document(zip(names, values))))]
    }

    /// Nil if the rows are not grouped.
    private func groupKeys() throws -> [SQLSelect.Term]? {
        guard select.isGrouped else { return select.isDistinct ? select.selectors.map(\.term) : nil }
        guard !select.isDistinct else { throw SQLSelect.Unsupported() }
        return select.groupBy.map(preferringColumn)
    }

    private func matchStages(_ condition: SQLSelect.Condition?, resolve: (SQLSelect.Term) -> SQLSelect.Term) throws -> [Value] {
        try condition.map { afterComputing(["$match": try match($0, is: true, resolve: resolve)]) } ?? []
    }

    /// Returns the path at which the next stage finds the value of an expression.
    private func compute(_ expression: Value) -> String {
        let path = "\(Self.scratch).key\(computed.count + 1)"
        computed.append((path, expression))
        return path
    }

    private func afterComputing(_ stage: Value) -> [Value] {
        defer { computed = [] }
        return computed.isEmpty ? [stage] : [["$set": .document(Document(computed))], stage]
    }

    /// The filter for the rows for which a condition is `outcome`. A condition on null can be neither true nor false,
    /// so NOT is moved down to the predicates.
    private func match(
        _ condition: SQLSelect.Condition,
        is outcome: Bool,
        resolve: (SQLSelect.Term) -> SQLSelect.Term
    ) throws -> Value {
        func join(_ parts: [SQLSelect.Condition], by name: String) throws -> Value {
            let filters = try parts.map { try match($0, is: outcome, resolve: resolve) }
            return filters.count == 1 ? filters[0] : [name: .array(filters)]
        }
        switch condition {
        case .all(let parts): return try join(parts, by: outcome ? "$and" : "$or")
        case .any(let parts): return try join(parts, by: outcome ? "$or" : "$and")
        case .not(let inner): return try match(inner, is: !outcome, resolve: resolve)
        case .test(let term, let predicate):
            let testsNull = if case .isNull = predicate { true } else { false }
            let subject = try field(resolve(term), allowsArray: testsNull)
            // Unlike a row, a document can hold null in the place of an array.
            if testsNull, source.isCollection, subject.type.isComposed {
                return ["$expr": [outcome ? "$lte" : "$gt": [subject.value, .null]]]
            }
            return [subject.path ?? compute(subject.value): try subject.filter(predicate, is: outcome)]
        case .compare(let left, let comparison, let right):
            isUnwieldy = true
            let subject = try field(resolve(left))
            return ["$expr": try subject.compared(outcome ? comparison : comparison.opposite, with: field(resolve(right)))]
        }
    }

    private func sortStages() throws -> [Value] {
        var directions: [(String, Value)] = []
        var seen: [Value] = []
        for ordering in select.orderBy {
            let subject = try field(preferringAlias(ordering.term))
            guard !seen.contains(subject.value) else { continue }
            seen.append(subject.value)
            var key = try subject.sortKey()
            if ordering.isDescending == ordering.hasNullsFirst { key = ["$ifNull": [key, .maxKey]] }
            let path = key == subject.value ? subject.path : nil
            directions.append((path ?? compute(key), ordering.isDescending ? -1 : 1))
        }
        return directions.isEmpty ? [] : afterComputing(["$sort": .document(Document(directions))])
    }

    // MARK: Names

    /// Nil unless the term is the name of a column.
    func column(_ term: SQLSelect.Term) -> SQLSource.Column? {
        guard case .name(let name) = term else { return nil }
        return source.column(select.unqualified(name)) ?? source.column(name)
    }

    /// Where a term's value is: in the rows, or in the groups once there is a grouping.
    ///
    /// - Parameter allowsArray: Whether the value is only shown or tested for null, which works for an array too.
    private func field(_ term: SQLSelect.Term, allowsArray: Bool = false) throws -> SQLField {
        guard grouping != nil else { return try rowField(term, allowsArray: allowsArray) }
        if !term.hasAggregate, let key = grouping?.key(try rowField(term)) { return key }
        let found: SQLField? =
            switch term {
            case .countRows: grouping?.countRows()
            case .countDistinct(let inner): try grouping?.countDistinct(rowField(inner))
            case .aggregate(let function, let inner):
                try grouping?.aggregate(function, rowField(inner, allowsArray: function == .count))
            default: try scalarFunction(term) { try field($0) }
            }
        guard let found else { throw SQLSelect.Unsupported() }
        return found
    }

    private func rowField(_ term: SQLSelect.Term, allowsArray: Bool = false) throws -> SQLField {
        guard case .name(let name) = term else { return try scalarFunction(term) { try rowField($0) } }
        guard let column = column(term) else {
            if let inside = source.arrayField(select.unqualified(name)) ?? source.arrayField(name) { throw inside }
            throw SQLSelect.UnknownColumn(name: select.unqualified(name))
        }
        if column.kind == nil || (column.type.isComposed && !allowsArray), let array = source.arrayField(column.name) {
            throw array
        }
        // Its type is not known before a value is found.
        if !source.isExact, column.kind == nil { throw SQLSelect.UnknownColumn(name: column.name) }
        guard column.path.allSatisfy(Self.isPlain), source.isCollection || column.path != ["_id"] else {
            throw SQLSelect.Unsupported()
        }
        if !typedColumns.contains(where: { $0.path == column.path }) { typedColumns.append(column) }
        let field = SQLField(value: .string("$" + column.name), type: column.type, title: column.name)
        if !source.isCollection, [.decimal, .varint].contains(field.type) {
            numberChecks = numberChecks.merging([column.name: ["$add": [field.value, 0]]])
        }
        return field
    }

    private func scalarFunction(_ term: SQLSelect.Term, resolve: (SQLSelect.Term) throws -> SQLField) throws -> SQLField {
        switch term {
        case .round(let inner, let digits):
            isUnwieldy = true
            return try resolve(inner).rounded(digits: digits)
        case .cast(let inner, let type): return try resolve(inner).cast(to: type)
        default: throw SQLSelect.Unsupported()
        }
    }

    /// In ORDER BY, an alias hides a column of the same name.
    func preferringAlias(_ term: SQLSelect.Term) -> SQLSelect.Term {
        switch term {
        case .position(let position) where select.selectors.indices.contains(position - 1): select.selectors[position - 1].term
        case .name(let name): select.selectors.first { $0.alias?.lowercased() == name.lowercased() }?.term ?? term
        default: term
        }
    }

    /// In GROUP BY and HAVING, a column hides an alias.
    private func preferringColumn(_ term: SQLSelect.Term) -> SQLSelect.Term {
        if case .name(let name) = term, source.column(name) != nil { return term }
        return preferringAlias(term)
    }

    /// False for a name that would mean something else in a pipeline.
    static func isPlain(_ name: String) -> Bool {
        !["", scratch].contains(name) && name.utf8.first != UInt8(ascii: "$") && !name.utf8.contains(where: ".\0".utf8.contains)
    }
}
