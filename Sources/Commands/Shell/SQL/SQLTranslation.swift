// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import CQLProtocol
internal import Model
import ShellLanguage

/// Translates an SQL SELECT into the `find` or `aggregate` that gives the same rows from the table's documents.
///
/// Where SQL databases disagree, it follows DuckDB: nulls sort last in both directions, and text compares by its bytes.
final class SQLTranslation {
    private let select: SQLSelect
    private let columns: [ColumnSpecification]
    private var grouping: SQLGrouping?
    /// A number of over 34 digits is text in a document. These expressions fail on it, where others would misread it.
    private var numberChecks: Document = Document()

    init(_ select: SQLSelect, columns: [ColumnSpecification]) {
        self.select = select
        self.columns = columns
    }

    /// The method and its arguments, on one line.
    func call() throws -> String {
        let filter = try select.filter.map { try match($0, is: true, resolve: field) }
        grouping = try groupKeys().map { try SQLGrouping(keys: $0.map(field)) }
        let having = try select.having.map { try match($0, is: true) { try field(preferringColumn($0)) } }
        let sorting = try sortStages()
        let projection = try projection()

        var stages: [Value] = numberChecks.isEmpty ? [] : [["$set": .document(numberChecks)]]
        let text = DocumentText(width: .max)
        if stages.isEmpty, grouping == nil, sorting.isEmpty, select.offset == nil {
            let limit = select.limit.map { ".limit(\($0))" } ?? ""
            return "find(\(text.render(filter ?? .document(Document()))), \(text.render(projection)))\(limit)"
        }
        if let filter { stages.append(["$match": filter]) }
        stages += grouping?.stages ?? []
        if let having { stages.append(["$match": having]) }
        stages += sorting
        if let offset = select.offset { stages.append(["$skip": .integer(offset)]) }
        if let limit = select.limit { stages.append(["$limit": .integer(limit)]) }
        stages.append(["$project": projection])
        return "aggregate(\(text.render(.array(stages))))"
    }

    /// Nil if the rows are not grouped.
    private func groupKeys() throws -> [SQLSelect.Term]? {
        let terms = select.selectors.map(\.term)
        let hasAggregate = terms.contains { if case .name = $0 { false } else { true } }
        guard hasAggregate || !select.groupBy.isEmpty || select.having != nil else { return select.isDistinct ? terms : nil }
        guard !select.isDistinct else { throw SQLSelect.Unsupported() }
        return select.groupBy.map(preferringColumn)
    }

    /// The filter for the rows for which a condition is `outcome`. A condition on null can be neither true nor false,
    /// so NOT is moved down to the predicates.
    private func match(
        _ condition: SQLSelect.Condition,
        is outcome: Bool,
        resolve: (SQLSelect.Term) throws -> SQLField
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
            let subject = try resolve(term)
            return [subject.path: try subject.filter(predicate, is: outcome)]
        }
    }

    private func sortStages() throws -> [Value] {
        var computed: [(String, Value)] = []
        var directions: [(String, Value)] = []
        var seen: Set<String> = []
        for ordering in select.orderBy {
            let subject = try field(preferringAlias(ordering.term))
            guard seen.insert(subject.path).inserted else { continue }
            var key = try subject.sortKey()
            if ordering.isDescending == ordering.hasNullsFirst { key = ["$ifNull": [key, .maxKey]] }
            var path = subject.path
            if key != subject.value {
                path = "_order.key\(computed.count + 1)"
                computed.append((path, key))
            }
            directions.append((path, ordering.isDescending ? -1 : 1))
        }
        return [("$set", computed), ("$sort", directions)].filter { !$1.isEmpty }.map { [$0: .document(Document($1))] }
    }

    private func projection() throws -> Value {
        var fields: [(String, Value)] = [("_id", 0)]
        if select.selectors.isEmpty {
            guard grouping == nil else { throw SQLSelect.Unsupported() }
            for column in columns { try Self.requirePlain(column.name) }
            if !select.orderBy.isEmpty { fields.append(("_order", 0)) }
        }
        for (term, alias) in select.selectors {
            let source = try field(term)
            let name = if case .name(let column) = term { alias ?? column } else { alias ?? source.path }
            try Self.requirePlain(name)
            guard !fields.contains(where: { $0.0.lowercased() == name.lowercased() }) else { throw SQLSelect.Unsupported() }
            // A row's document lacks its null columns, so CSV would lose them or change their order.
            fields.append((name, grouping == nil ? ["$ifNull": [source.value, .null]] : source.value))
        }
        return .document(Document(fields))
    }

    // MARK: Names

    /// Where a term's value is: in the rows, or in the groups once there is a grouping.
    private func field(_ term: SQLSelect.Term) throws -> SQLField {
        let found: SQLField? =
            switch term {
            case .name(let name): try grouping?.key(column(name)) ?? column(name)
            case .countRows: grouping?.countRows()
            case .countDistinct(let name): try grouping?.countDistinct(column(name))
            case .aggregate(let function, let name): try grouping?.aggregate(function, column(name))
            case .position: nil
            }
        guard let found else { throw SQLSelect.Unsupported() }
        return found
    }

    private func column(_ name: String) throws -> SQLField {
        guard let column = columns.first(where: { $0.name.utf8.elementsEqual(name.utf8) }) else { throw SQLSelect.Unsupported() }
        try Self.requirePlain(name)
        let field = SQLField(path: name, type: column.type)
        if [.decimal, .varint].contains(field.type) { numberChecks = numberChecks.merging([name: ["$add": [field.value, 0]]]) }
        return field
    }

    /// In ORDER BY, an alias hides a column of the same name.
    private func preferringAlias(_ term: SQLSelect.Term) -> SQLSelect.Term {
        switch term {
        case .position(let position) where select.selectors.indices.contains(position - 1): select.selectors[position - 1].term
        case .name(let name): select.selectors.first { $0.alias?.lowercased() == name.lowercased() }?.term ?? term
        default: term
        }
    }

    /// In GROUP BY and HAVING, a column hides an alias.
    private func preferringColumn(_ term: SQLSelect.Term) -> SQLSelect.Term {
        if case .name(let name) = term, columns.contains(where: { $0.name.lowercased() == name.lowercased() }) { return term }
        return preferringAlias(term)
    }

    /// Refuses a name that would mean something else in a pipeline.
    private static func requirePlain(_ name: String) throws {
        guard !["", "_id", "_order"].contains(name), !name.utf8.contains(where: ".$\0".utf8.contains) else {
            throw SQLSelect.Unsupported()
        }
    }
}
