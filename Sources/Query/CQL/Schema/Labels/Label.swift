// SPDX-License-Identifier: Apache-2.0

internal import Model

/// A comment or a security label with the names of its subject, as `DESCRIBE` and `system_views` show it.
struct Label {
    let kind: SchemaLabels.Kind
    let text: String
    let keyspace: String
    var table: String?
    var column: String?
    var type: String?
    var field: String?

    /// The word for its subject after `ON`.
    var subjectWord: String {
        if table != nil { return column == nil ? "TABLE" : "COLUMN" }
        if type != nil { return field == nil ? "TYPE" : "FIELD" }
        return "KEYSPACE"
    }

    var statement: String {
        let name: String = [keyspace, table, column, type, field].compactMap { $0.map(CQLIdentifier.quotedIfNeeded) }.joined(
            separator: "."
        )
        return "\(kind.title) ON \(subjectWord) \(name) IS \(CQLIdentifier.stringLiteral(text));"
    }

    static func all(of keyspace: KeyspaceSchema) -> [Label] {
        SchemaLabels.Kind.allCases.compactMap { kind in
            keyspace.labels[kind, .whole].map { Label(kind: kind, text: $0, keyspace: keyspace.name) }
        }
    }

    static func all(of type: UserType, in keyspace: KeyspaceSchema) -> [Label] {
        guard !keyspace.labels.isEmpty else { return [] }
        let subjects: [(SchemaLabels.Subject, String?)] =
            [(.type(type.name), nil)] + type.fields.enumerated().map { (.field($0, of: type.name), $1.name) }
        return subjects.flatMap { subject, field in
            SchemaLabels.Kind.allCases.compactMap { kind in
                keyspace.labels[kind, subject].map {
                    Label(kind: kind, text: $0, keyspace: keyspace.name, type: type.name, field: field)
                }
            }
        }
    }

    /// All but the table's own comment, which is among its options.
    static func all(of table: TableSchema) -> [Label] {
        guard !table.options.labels.isEmpty else { return [] }
        let subjects: [(SchemaLabels.Subject, String?)] = [(.whole, nil)] + table.columns.map { (.column($0.id), $0.name) }
        return subjects.flatMap { subject, column in
            SchemaLabels.Kind.allCases.compactMap { kind in
                table.options.labels[kind, subject].map {
                    Label(kind: kind, text: $0, keyspace: table.keyspace, table: table.name, column: column)
                }
            }
        }
    }
}
