// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

/// The indexes that a SELECT must use, and those that it must not, by their ids.
struct IndexHints {
    let included: Set<UInt32>
    let excluded: Set<UInt32>
    private let table: TableSchema

    init(_ select: SelectStatement, of table: TableSchema) throws(CQLError) {
        func ids(_ names: [QualifiedName]) throws(CQLError) -> Set<UInt32> {
            var ids: Set<UInt32> = []
            for name in names {
                try charge(16 + table.indexes.count)
                guard let index = table.index(name.name.name), (name.keyspace?.name ?? table.keyspace) == table.keyspace else {
                    throw .invalid("Table \(SchemaText.qualifiedName(table)) doesn't have an index named \(name.text)")
                }
                ids.insert(index.id)
            }
            return ids
        }
        self.table = table
        (included, excluded) = (try ids(select.includedIndexes), try ids(select.excludedIndexes))
        guard included.isDisjoint(with: excluded) else {
            throw .invalid("Indexes cannot be both included and excluded: \(names(included.intersection(excluded)))")
        }
    }

    /// Whether an index that can answer a restriction is asked. Beside included ones, the others' restrictions are tested on rows.
    func asks(_ index: IndexSchema) -> Bool { included.isEmpty || included.contains(index.id) }

    /// - Parameter ranking: the index of `ANN OF` or `BM25()`, without which there is no answer.
    func check(used: [IndexedFilter], ranking: IndexSchema?) throws(CQLError) {
        if let ranking, excluded.contains(ranking.id) {
            throw .invalid("The index \(ranking.name) cannot be excluded, because ORDER BY needs it")
        }
        let unused: Set<UInt32> = included.subtracting(used.map(\.index.id)).filter { $0 != ranking?.id }
        guard unused.isEmpty else {
            throw .invalid("It's not possible to use all the specified included indexes with this query: \(names(unused))")
        }
    }

    private func names(_ ids: Set<UInt32>) -> String {
        table.indexes.filter { ids.contains($0.id) }.map(\.name).joined(separator: ", ")
    }
}
