// SPDX-License-Identifier: Apache-2.0

internal import Model
internal import Words

/// The values that a column or several may have: `=` and `IN`.
enum ValueChoice: Sendable {
    /// One value for each column.
    case one([Expression])
    /// Several, each with one value for each column.
    case many([[Expression]])
    /// `c IN ?`: a list that comes with the request.
    case list(Expression)
    /// `(c, d) IN ?`: a list of tuples, even of one column.
    case tuples(Expression)

    /// The choice of an `IN` with these values: of one it is the same as `=`, as in Cassandra.
    init(_ values: [[Expression]]) { self = values.count == 1 ? .one(values[0]) : .many(values) }

    var isMany: Bool {
        if case .one = self { return false }
        return true
    }

    var isOfTuples: Bool {
        if case .tuples = self { return true }
        return false
    }

    /// The test that a column has one of the values.
    var test: Filter.Test {
        switch self {
        case .one(let values): .equal(values[0])
        case .many(let values): .in(values.map { $0[0] })
        case .list(let list), .tuples(let list): .inList(list)
        }
    }

    /// The test that it has another value. Unlike the `!=` of a condition, it fails for null.
    var negatedTest: Filter.Test {
        switch self {
        case .one(let values): .notIn(values)
        case .many(let values): .notIn(values.map { $0[0] })
        case .list(let list), .tuples(let list): .notInList(list)
        }
    }
}

/// A restriction of the clustering columns from `first` on.
struct ClusteringChoice: Sendable {
    let columns: [ColumnSchema]
    let choice: ValueChoice
}

/// An inequality over one or several clustering columns.
struct ClusteringSlice: Sendable {
    enum Test: Sendable {
        case compare(Comparison, [Expression])
        /// `!=` and `NOT IN`.
        case noneOf(ValueChoice)
    }

    let columns: [ColumnSchema]
    let test: Test

    /// The same as a test of each row; nil if it is over a tuple.
    var filter: Filter? {
        guard columns.count == 1 else { return nil }
        switch test {
        case .compare(let comparison, let values): return Filter(column: columns[0], test: .compare(comparison, values[0]))
        case .noneOf(let choice): return choice.isOfTuples ? nil : Filter(column: columns[0], test: choice.negatedTest)
        }
    }
}

/// A condition that is checked on each row.
struct Filter: Sendable {
    enum Test: Sendable {
        case equal(Expression), notEqual(Expression)
        case compare(Comparison, Expression)
        case `in`([Expression]), inList(Expression), notIn([Expression]), notInList(Expression)
        case contains(Expression), containsKey(Expression), notContains(Expression), notContainsKey(Expression)
        /// `m[k] op v`; in conditions of IF also `u.f op v`, of which the key is the path of the field's cell.
        case element(key: Expression, Comparison?, Expression)
        /// `m[k] IN (…)`; negated with one value `m[k] != v`, which an absent element passes.
        case elementIn(key: Expression, [Expression], isNegated: Bool)
        /// `m[k] IN ?`, only in conditions of IF.
        case elementInList(key: Expression, Expression)
        case like(Expression)
        /// `c : v`, with the analyzer of the column's index.
        case words(Expression, AnalyzerDefinition)

        /// Whether it is an inequality.
        var isSlice: Bool {
            if case .compare = self { return true }
            return false
        }

        /// Whether it asks for a value or key inside of a collection.
        var isContained: Bool {
            switch self {
            case .contains, .containsKey, .notContains, .notContainsKey: true
            default: false
            }
        }
    }

    let column: ColumnSchema
    let test: Test
    /// What texts go through before they are compared: what the column's index does.
    var analysis: TermAnalysis?
    /// Set for `like`.
    var search: TextSearch?
}

/// A bound of a token restriction.
struct TokenBound: Sendable {
    let comparison: Comparison?
    let value: Expression
}

/// Which rows a statement means, sorted by how they are found.
struct Restrictions: Sendable {
    /// One choice for each partition-key column; empty when partitions aren't named.
    var partition: [ValueChoice] = []
    /// Bounds of the token; with nil as comparison: equal.
    var token: [TokenBound] = []
    /// The leading clustering columns by value.
    var clustering: [ClusteringChoice] = []
    /// Inequalities behind them.
    var slices: [ClusteringSlice] = []
    /// What is left to be checked row by row.
    var filters: [Filter] = []

    /// Whether all partition-key columns are given by value.
    var namesPartitions: Bool { !partition.isEmpty }

    /// How many clustering columns are given by value.
    var clusteringPrefixCount: Int { clustering.reduce(0) { $0 + $1.columns.count } }

    /// Whether anything is said about clustering columns.
    var restrictsClustering: Bool { !clustering.isEmpty || !slices.isEmpty }
}

extension Restrictions {
    /// The ids of the key columns that have one value each.
    func fixedKeyColumns(_ table: TableSchema) -> Set<UInt32> {
        var fixed: Set<UInt32> = []
        for (choice, column) in zip(partition, table.partitionKey) where !choice.isMany {
            fixed.insert(column.id)
        }
        for choice in clustering where !choice.choice.isMany {
            fixed.formUnion(choice.columns.map(\.id))
        }
        for filter in filters {
            if case .equal = filter.test { fixed.insert(filter.column.id) }
        }
        return fixed
    }

    /// Whether rows are named one by one, by their whole keys.
    func namesRows(_ table: TableSchema) -> Bool {
        namesPartitions && clusteringPrefixCount == table.clustering.count
            && (!table.clustering.isEmpty || table.statics.isEmpty)
    }

    /// Why the clustering columns that rows are filtered by can't name them; nil if there are none.
    func unfit(_ table: TableSchema) -> String? {
        // Those of the partition key need it already.
        if filters.contains(where: { $0.column.kind == .partitionKey }) { return nil }
        let clustering = filters.filter { $0.column.kind == .clustering }
        if clustering.contains(where: \.test.isContained) {
            return "Clustering columns can only be restricted with CONTAINS with a secondary index or filtering"
        }
        guard let column = clustering.map(\.column).min(by: { $0.position < $1.position }),
            column.position > clusteringPrefixCount, slices.isEmpty
        else { return nil }
        return "PRIMARY KEY column \"\(column.name)\" cannot be restricted as preceding column"
            + " \"\(table.clustering[clusteringPrefixCount].name)\" is not restricted"
    }

    /// Whether anything is said about clustering columns, and be it by filters.
    var mentionsClustering: Bool {
        restrictsClustering || filters.contains { $0.column.kind == .clustering }
    }

    /// Whether anything is said about the partition key or its token.
    var mentionsPartitions: Bool {
        namesPartitions || !token.isEmpty || filters.contains { $0.column.kind == .partitionKey }
    }

    /// Whether a column of the partition key is restricted by `IN`.
    var hasSeveralKeys: Bool {
        partition.contains(where: \.isMany) || filters.contains { filter in
            guard filter.column.kind == .partitionKey else { return false }
            switch filter.test {
            case .in, .inList: return true
            default: return false
            }
        }
    }

    /// Whether each partition-key column has one value: at most one partition is meant.
    var namesOnePartition: Bool {
        namesPartitions && !partition.contains(where: \.isMany)
    }

    /// Whether each key column has one value.
    func namesOneRow(of table: TableSchema) -> Bool {
        namesOnePartition && slices.isEmpty && clusteringPrefixCount == table.clustering.count
            && !clustering.contains { $0.choice.isMany }
    }
}
