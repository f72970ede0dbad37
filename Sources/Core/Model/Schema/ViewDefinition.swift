// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// What makes a table a materialized view: whose rows it shows, and which of them.
package struct ViewDefinition: Hashable, Sendable {
    /// The id of the table that it is a view of: its base table.
    package let base: UUID
    /// Whether it was made with `SELECT *`, and so gets each column that the base table gets.
    package let hasAllColumns: Bool
    /// What a row of the base table has to meet, all of it.
    package let conditions: [ViewCondition]

    package init(base: UUID, hasAllColumns: Bool, conditions: [ViewCondition]) {
        self.base = base
        self.hasAllColumns = hasAllColumns
        self.conditions = conditions
    }
}

/// What a view asks of one column of its base table.
package struct ViewCondition: Hashable, Sendable {
    package enum Test: UInt8, Sendable {
        case isNotNull = 0
        case equal = 1
        case less = 2
        case lessOrEqual = 3
        case greater = 4
        case greaterOrEqual = 5
        /// One of the values.
        case isIn = 6
    }

    /// The column's id.
    package let column: UInt32
    package let test: Test
    /// What it is compared with: one value, for `isIn` any number, for `isNotNull` none.
    package let values: [[UInt8]]

    package init(column: UInt32, test: Test, values: [[UInt8]] = []) {
        self.column = column
        self.test = test
        self.values = values
    }

    /// Whether a value of the column, which isn't null, meets it.
    package func isMet(by value: ByteView, of type: CQLType) -> Bool {
        if test == .isNotNull { return true }
        return values.contains { bound in
            let order = bound.withView { type.compare(value, $0) }
            switch test {
            case .isNotNull: return true
            case .equal, .isIn: return order == 0
            case .less: return order < 0
            case .lessOrEqual: return order <= 0
            case .greater: return order > 0
            case .greaterOrEqual: return order >= 0
            }
        }
    }
}

extension KeyspaceSchema {
    /// The materialized views of a table, by name.
    package func views(of table: TableSchema) -> [TableSchema] {
        tables.values.filter { $0.view?.base == table.id }.sorted { $0.name < $1.name }
    }

    /// The table that a view is of; nil if it isn't one.
    package func base(of view: TableSchema) -> TableSchema? {
        view.view.flatMap { definition in tables.values.first { $0.id == definition.base } }
    }
}

extension Schema {
    /// Whether there are materialized views of a table.
    package func hasViews(of table: TableSchema) -> Bool { keyspaces[table.keyspace]?.views(of: table).isEmpty == false }
}

extension TableSchema {
    /// A view after a change of its base table: with its new names of columns, and with its new columns if it has all.
    package func following(_ base: TableSchema) -> TableSchema {
        var columns = self.columns.map { $0.changing(name: base.column(id: $0.id)?.name) }
        if view?.hasAllColumns == true {
            columns += base.regulars.filter { column(id: $0.id) == nil }
        }
        return changing(columns: columns, nextColumnID: base.nextColumnID, masks: base.masks)
    }
}
