// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import Model

/// Refuses statements that test masked columns, unless the role has SELECT_MASKED or UNMASK: such tests reveal the values.
struct MaskPermissions {
    let privileges: Privileges

    /// The system tables that hold other tables' values unmasked.
    static func holdsRawRows(_ table: TableSchema) -> Bool {
        table.keyspace == "system_traces"
            || table.keyspace == "system" && ["paxos", "batches", "open_writes", "records"].contains(table.name)
    }

    func check(_ statement: PreparedStatement, in schema: @autoclosure () -> Schema) throws(AccessDenied) {
        switch statement.plan {
        case .select(let plan):
            if Self.holdsRawRows(plan.table) { try privileges.requireUnmask(in: .allKeyspaces, schema()) }
            guard !plan.table.masks.isEmpty else { return }
            guard case .select(let select) = statement.statement else {
                return try check(plan.table.columns, of: plan.table, schema())
            }
            try check(Self.tested(by: select, plan.table), of: plan.table, schema())
        case .write(let plan): try check(plan, schema())
        case .batch(let plan): for write in plan.writes { try check(write, schema()) }
        // References can copy and test any value that they read.
        case .transaction(let plan):
            for table in plan.selects.map(\.table) where !table.masks.isEmpty {
                try privileges.require(.unmask, on: table.resource)
            }
        default: break
        }
    }

    /// Whether a conditional write applies depends on its key and its conditions.
    private func check(_ write: WritePlan, _ schema: @autoclosure () -> Schema) throws(AccessDenied) {
        guard write.condition.isConditional, !write.table.masks.isEmpty else { return }
        var tested: [ColumnSchema] =
            write.table.partitionKey + (write.restrictions.mentionsClustering ? write.table.clustering : [])
        if case .filters(let filters) = write.condition { tested += filters.map(\.column) }
        try check(tested, of: write.table, schema())
    }

    private func check(_ tested: [ColumnSchema], of table: TableSchema, _ schema: @autoclosure () -> Schema) throws(AccessDenied) {
        let names: [String] = Set(tested.filter(table.isMasked).map(\.name)).sorted()
        guard !names.isEmpty, privileges.permissions(on: table.governing(in: schema())).isDisjoint(with: [.unmask, .selectMasked])
        else { return }
        throw AccessDenied(
            "User \(privileges.principal.name ?? "") has no UNMASK nor SELECT_MASKED permission on table \(table.keyspace).\(table.name),"
                + " cannot query masked columns [\(names.joined(separator: ", "))]"
        )
    }

    private static func tested(by select: SelectStatement, _ table: TableSchema) -> [ColumnSchema] {
        var names: [Identifier] = select.orderBy.filter { $0.nearest != nil || $0.words != nil }.map(\.column)
        for relation in select.relations {
            switch relation.subject {
            case .column(let name), .element(let name, _), .field(let name, _), .score(let name, _): names.append(name)
            case .columns(let columns), .token(let columns): names += columns
            case .index: return table.columns
            }
        }
        // The borders between groups of floor(c, …) move with its arguments.
        var calls: [Term] = select.groupBy.filter { if case .call = $0.form { true } else { false } }
        while let term = calls.popLast() {
            if case .call(let call) = term.form { calls += call.arguments }
            if case .column(let name) = term.form { names.append(name) }
        }
        return names.compactMap { table.column($0.name) }
    }
}
