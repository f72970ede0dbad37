// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

/// A restriction that an index answers.
struct IndexedFilter: Sendable {
    let index: IndexSchema
    let filter: Filter
}

/// Finds the indexes that answer the restrictions of a SELECT, and whether they answer all of them.
struct IndexPlanner {
    private let table: TableSchema
    private let restrictions: Restrictions
    /// The restrictions that don't by themselves say where rows are.
    private let filters: [Filter]
    /// The restrictions that have to be answered by indexes if there is to be no filtering.
    private let asked: [Filter]
    /// How many more there are that no index can be asked about.
    private let unindexable: Int
    private let hints: IndexHints

    init(_ table: TableSchema, _ restrictions: Restrictions, _ hints: IndexHints) {
        self.hints = hints
        self.table = table
        self.restrictions = restrictions
        let filters = restrictions.filters
        let clustering = restrictions.clusteringFilters
        self.filters = restrictions.namesPartitions ? filters : filters + clustering
        // Those of clustering columns are asked about together, as in Cassandra, if only because one of them needs it.
        // Beside another restriction, a token range counts as named partitions do.
        let hasPartitions = restrictions.namesPartitions || !restrictions.token.isEmpty && !filters.isEmpty
        let asksClustering = !hasPartitions || filters.contains { $0.column.kind == .clustering }
        asked = asksClustering ? filters + clustering : filters
        unindexable = asksClustering
            ? restrictions.clustering.count + restrictions.slices.count - clustering.count : 0
    }

    /// The restrictions with an index for each that has one.
    var indexed: [IndexedFilter] {
        filters.compactMap { filter in
            index(for: filter).flatMap { hints.asks($0) ? IndexedFilter(index: $0, filter: filter) : nil }
        }
    }

    /// The restrictions that replicas can test for a coordinator: also those that no index answers.
    var testable: [IndexedFilter] {
        filters.compactMap { filter in
            let own: IndexSchema? = index(for: filter)
            if let own, !hints.asks(own) { return nil }
            let index = own ?? IndexSchema(inPlaceOfNoneFor: filter)
            return index.map { IndexedFilter(index: $0, filter: filter) }
        }
    }

    /// The restrictions' filters, which compare texts as the indexes do that answer them.
    var comparedFilters: [Filter] {
        restrictions.filters.map { filter in
            var filter = filter
            filter.analysis = index(for: filter).flatMap { TermAnalysis($0, filter.column.type) }
            return filter
        }
    }

    /// Whether rows have to be read that are not in the result: what ALLOW FILTERING is for.
    ///
    /// As in Cassandra, storage-attached indexes answer any number of restrictions together, an index
    /// of the first kind one of equality alone. Of what is asked of one collection, it is enough that they answer a part.
    var needsFiltering: Bool {
        let count = asked.count + unindexable
        guard count > 0 else { return false }
        let answers = { (filter: Filter) -> Bool in
            guard let index = index(for: filter) else { return false }
            return index.isAttached || (count == 1 && filter.test.isEquality)
        }
        let collections = Set(asked.filter { $0.column.type.isMultiCell && answers($0) }.map(\.column.id))
        let answered = asked.filter { collections.contains($0.column.id) || answers($0) }
        return answered.count < count
    }

    /// Whether Cassandra would ask an index, be it that filtering follows.
    var asksIndexes: Bool {
        filters.contains { filter in
            guard let index = index(for: filter) else { return false }
            return filter.test.isEquality || (index.isAttached && !filter.isTestedByCassandra)
        }
    }

    /// Whether an attached index is asked, be it that Cassandra would test all rows.
    var asksAttachedIndexes: Bool {
        filters.contains { index(for: $0)?.isAttached ?? false }
    }

    /// Whether the words of one partition are searched, which may be in the order of `ORDER BY`.
    var asksWordsInPartition: Bool {
        restrictions.namesOnePartition && filters.contains { index(for: $0)?.isAnalyzed ?? false }
    }

    /// An index that could be asked about a filter; the oldest attached one if there is one.
    private func index(for filter: Filter) -> IndexSchema? {
        if let search = filter.search { return search.index.flatMap { hints.excluded.contains($0.id) ? nil : $0 } }
        let able = table.indexes.filter {
            $0.column == filter.column.id && $0.answers(filter) && !table.isVectorIndex($0) && !$0.isWordIndex
                && !hints.excluded.contains($0.id)
        }
        return able.first { hints.included.contains($0.id) } ?? able.first(where: \.isAttached) ?? able.first
    }
}

extension IndexSchema {
    /// What the index would be that answers a filter: no table has it. Nil if terms can't tell which rows pass.
    fileprivate init?(inPlaceOfNoneFor filter: Filter) {
        let column = filter.column
        guard !column.type.isMultiCell else { return nil }
        switch filter.test {
        case .equal, .in, .inList, .compare: break
        default: return nil
        }
        // Ids of tables' own indexes are counted up from 1.
        self.init(id: 1 << 31 | column.id, name: "", column: column.id, part: .whole)
    }

    /// Whether postings can tell which rows may pass a filter on the index's column.
    fileprivate func answers(_ filter: Filter) -> Bool {
        if case .words = filter.test { return isAnalyzed }
        if isAnalyzed { return false }
        // The terms of such an index are tokens, not values.
        if TermAnalysis(self, filter.column.type)?.delimiter != nil { return false }
        switch (filter.test, part) {
        case (.equal, .whole), (.equal, .full), (.in, .whole), (.in, .full), (.inList, .whole),
            (.inList, .full):
            return true
        case (.compare, .whole), (.compare, .full): return true
        case (.contains, .values), (.containsKey, .keys): return true
        case (.element(_, _, _), .entries): return true
        default: return false
        }
    }
}

extension Restrictions {
    /// The restrictions that name rows by single clustering columns, as filters.
    fileprivate var clusteringFilters: [Filter] {
        let choices = clustering.filter { $0.columns.count == 1 && !$0.choice.isOfTuples }.map {
            Filter(column: $0.columns[0], test: $0.choice.test)
        }
        return choices + slices.compactMap(\.filter)
    }
}

extension Filter {
    /// Whether Cassandra's attached indexes don't answer it: lists of values, words, and ranges of what they have no order for.
    fileprivate var isTestedByCassandra: Bool {
        switch test {
        case .in, .inList, .words: return true
        case .compare: break
        default: return false
        }
        switch column.type {
        case .text, .ascii, .blob, .boolean, .uuid, .list, .set, .map, .tuple, .userDefined: return true
        default: return false
        }
    }
}

extension Filter.Test {
    /// Whether it asks for one term.
    fileprivate var isEquality: Bool {
        switch self {
        case .equal, .contains, .containsKey: true
        case .element(_, let comparison, _): comparison == nil
        default: false
        }
    }
}
