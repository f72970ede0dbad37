// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model
internal import Node

/// `COMMENT ON` and `SECURITY LABEL`.
extension SchemaPlanner {
    /// Every node holds all labels in memory, and each SSTable those of its table.
    private static let labelSizeMax: Int = 4096

    func label(_ statement: LabelStatement) throws(CQLError) -> SchemaPlan {
        if let size = statement.text?.utf8.count, size == 0 || size > Self.labelSizeMax {
            throw .invalid(
                "The text of \(statement.kind.title) has \(size) bytes; give 1 to \(Self.labelSizeMax), or NULL to remove it"
            )
        }
        var plan: SchemaPlan
        switch statement.subject {
        case .table(let name, let column): plan = try label(statement, of: name, column: column)
        case .keyspace(let name):
            plan = try label(statement, .whole, in: name.name, target: .keyspace)
        case .type(let name, let field):
            let keyspace: String = try keyspaceName(of: name)
            guard let type = try type(name, of: keyspace, mayLack: false) else { return .nothing }
            var subject: SchemaLabels.Subject = .type(type.name)
            if let field {
                guard let place = type.place(of: field.name) else {
                    throw .invalid("Unknown field \(field.name) in user type \(type.title)")
                }
                subject = .field(place, of: type.name)
            }
            plan = try label(statement, subject, in: keyspace, target: .type(type.name))
        }
        if let provider = statement.provider {
            plan.warnings.append("The provider \(provider.name) is ignored: nothing acts on labels")
        }
        return plan
    }

    private func label(_ statement: LabelStatement, of name: QualifiedName, column: Identifier?) throws(CQLError) -> SchemaPlan {
        guard let table = try table(name, "ALTER", mayLack: false) else { return .nothing }
        guard table.view == nil else { throw .invalid("Cannot use \(statement.kind.title) on the materialized view \(name.text)") }
        var options: TableOptions = table.options
        if let column {
            options.labels[statement.kind, .column(try table.resolve(column).id)] = statement.text
        } else if statement.kind == .comment {
            options.comment = statement.text ?? ""
        } else {
            options.labels[statement.kind, .whole] = statement.text
        }
        return options == table.options ? .nothing : .put(table.changing(options: options), .updated)
    }

    private func label(
        _ statement: LabelStatement,
        _ subject: SchemaLabels.Subject,
        in keyspace: String,
        target: SchemaNotice.Target
    ) throws(CQLError) -> SchemaPlan {
        try protect(keyspace, "ALTER", "<keyspace \(keyspace)>")
        guard var labels = schema.usableKeyspace(keyspace)?.labels else { throw .missing(keyspace: keyspace) }
        guard labels[statement.kind, subject] != statement.text else { return .nothing }
        labels[statement.kind, subject] = statement.text
        return SchemaPlan(
            edits: [.putLabels(keyspace: keyspace, labels)],
            change: SchemaNotice(.updated, keyspace: keyspace, target: target)
        )
    }
}

extension TableSchema {
    /// The table with the labels that another has for itself and for columns of the same names, where it has none.
    func copyingLabels(_ kinds: [SchemaLabels.Kind], of other: TableSchema?) -> TableSchema {
        guard let other, !other.options.labels.isEmpty else { return self }
        var options: TableOptions = options
        let pairs: [(own: SchemaLabels.Subject, theirs: SchemaLabels.Subject)] =
            [(.whole, .whole)] + columns.compactMap { own in other.column(own.name).map { (.column(own.id), .column($0.id)) } }
        for kind in kinds {
            for (own, theirs) in pairs where options.labels[kind, own] == nil {
                options.labels[kind, own] = other.options.labels[kind, theirs]
            }
        }
        return changing(options: options)
    }
}
