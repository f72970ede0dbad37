// SPDX-License-Identifier: Apache-2.0

internal import Export
internal import Model
internal import Parquet

/// Keeps the stored order of the values that DuckDB would order otherwise, and warns where it cannot.
struct QueryOrders {
    /// The query for views in which the columns of `types` are the records of `OrderKey`; nil without such types.
    private(set) var query: QueryText?
    private(set) var types: [CQLType] = []
    private var needed: [OrderKey] = []
    private let inputs: [QueryInput]
    private let statement: JSONTree

    /// Lets the tables write the keys that the statement may need. Call it before they are read.
    init(_ inputs: [QueryInput], in statement: JSONTree) {
        self.inputs = inputs
        self.statement = statement
        needed = OrderKey.types.compactMap(key).filter(\.isNeeded)
        for input in inputs { input.table?.keyedTypes = needed.map(\.type) }
    }

    /// Decides by the values that have been read. Random UUIDs, for one, have the same order in both.
    mutating func rewrite(_ original: QueryText) {
        needed = needed.filter { !misordered(with: $0.type).isEmpty }
        for key in needed {
            // The records of two types look alike to DuckDB, so it would find equal values unequal where one name joins them.
            let isMixed = needed.contains { $0.type != key.type && !Set($0.flow.names.keys).isDisjoint(with: key.flow.names.keys) }
            guard !isMixed, let rewritten = key.rewrite(query ?? original, parsedAs: original) else { continue }
            query = rewritten
            types.append(key.type)
        }
    }

    /// Returns to the query as it was typed, after DuckDB has refused the rewritten one.
    mutating func giveUp() { (query, types) = (nil, []) }

    var warnings: [String] {
        let ofTables = needed.filter { !types.contains($0.type) }.map { key in
            "this statement compares \(misordered(with: key.type).joined(separator: ", ")) "
                + (key.type == .inet ? "as text, and not by address" : "by bytes, and not by time") + " as CQL does"
        }
        let fields = inputs.flatMap { input in (input.collection?.misordered ?? []).map { (input.source.name, $0) } }
        return ofTables
            + fields.filter { ValueFlow(of: [$1.foldingCase: .plain], in: statement).isOrdered }.map {
                "in \($0), \($1) has a type that DuckDB lacks, so the statement orders it by its Extended JSON"
            }
    }

    private func misordered(with type: CQLType) -> [String] {
        inputs.flatMap { input in
            (input.table?.misordered ?? []).filter { Self.has($0.type, type) }.map { "\(input.source.name).\($0.name)" }
        }
    }

    /// Nil if DuckDB gets no value of this type.
    private func key(for type: CQLType) -> OrderKey? {
        var names: [String: ValueFlow.Form] = [:]
        for column in inputs.flatMap({ $0.table?.sent ?? [] }) where Self.has(column.type, type) {
            for name in Self.fields(with: type, in: column.type) where names[name] == nil { names[name] = .plain }
            let name = column.name.foldingCase
            names[name] = max(names[name] ?? .none, column.type == type ? .keyed : .plain)
        }
        guard !names.isEmpty else { return nil }
        var (namesakes, own): (Set<[String]>, Set<[String]>) = ([], [])
        for input in inputs {
            for column in input.source.columns where names[column.name.foldingCase] != nil {
                let paths = input.uses.map { [$0.alias.foldingCase, column.name.foldingCase] }
                if input.table != nil, Self.has(column.type, type) { own.formUnion(paths) } else { namesakes.formUnion(paths) }
            }
        }
        return OrderKey(type: type, flow: ValueFlow(of: names, besides: namesakes.subtracting(own), in: statement))
    }

    private static func has(_ whole: CQLType, _ type: CQLType) -> Bool {
        whole == type || ParquetRows.partTypes(whole).contains { has($0, type) }
    }

    /// The names of the fields, at any depth, that lead to a type.
    private static func fields(with type: CQLType, in whole: CQLType) -> [String] {
        let parts = ParquetRows.partTypes(whole)
        var names: [String] = []
        if case .record(let fields) = ColumnShape(whole).duckType {
            names = zip(fields, parts).filter { has($1, type) }.map { $0.0.name.foldingCase }
        }
        return names + parts.flatMap { fields(with: type, in: $0) }
    }
}
