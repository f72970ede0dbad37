// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

extension Schema {
    /// The columns that a statement's markers may stand for, and whose names once had another type.
    ///
    /// - Parameter names: the names that the statement gives its markers; nil for `?`.
    func retypedColumns(boundBy bind: BindMetadata, names: [String?], in text: String) -> [ColumnSchema] {
        var found: Set<ColumnSchema> = []
        var searched: Set<UUID> = []
        for (marker, name) in zip(bind.columns.columns, names) {
            guard let table = table(marker.keyspace, marker.table), case let firstTypes = table.options.lineage.firstTypes,
                !firstTypes.isEmpty
            else { continue }
            if let column = table.column(marker.name), name == nil {
                if firstTypes[column.name] != nil { found.insert(column) }
            } else if !marker.name.hasPrefix("["), searched.insert(table.id).inserted {
                // Elements, fields, arguments and named markers do not tell their column, so every column in the text counts.
                let words = Self.words(of: text)
                found.formUnion(firstTypes.keys.filter { Self.words(of: $0).isSubset(of: words) }.compactMap { table.column($0) })
            }
        }
        return found.sorted { ($0.name, $0.type.description) < ($1.name, $1.type.description) }
    }

    private static func words(of text: String) -> Set<Substring> {
        Set(text.lowercased().split { !$0.isLetter && !$0.isNumber && $0 != "_" })
    }
}
