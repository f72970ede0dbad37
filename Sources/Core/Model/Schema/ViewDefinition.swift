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
        case isNotIn = 7
        /// An element of a frozen list or set, or a value of a frozen map.
        case contains = 8
        case notContains = 9
        case containsKey = 10
        case notContainsKey = 11

        /// Whether it holds if no operand matches.
        package var isNegated: Bool { self == .isNotIn || self == .notContains || self == .notContainsKey }

        /// Whether it looks inside of a collection.
        package var isOfElements: Bool { [.contains, .notContains, .containsKey, .notContainsKey].contains(self) }

        fileprivate var isOfKeys: Bool { self == .containsKey || self == .notContainsKey }

        /// The type of what a column is compared with.
        package func operandType(for column: CQLType) -> CQLType {
            guard isOfElements else { return column }
            switch column {
            case .list(let element, _), .set(let element, _): return element
            case .map(let key, let value, _): return isOfKeys ? key : value
            default: return column
            }
        }
    }

    /// The column's id.
    package let column: UInt32
    package let test: Test
    /// What it is compared with: one value, for `isIn` and `isNotIn` any number, for `isNotNull` none.
    package let values: [[UInt8]]

    package init(column: UInt32, test: Test, values: [[UInt8]] = []) {
        self.column = column
        self.test = test
        self.values = values
    }

    /// Whether a value of the column, which isn't null, meets it.
    package func isMet(by value: ByteView, of type: CQLType) -> Bool {
        if test == .isNotNull { return true }
        let isMatch: Bool = values.contains { bound in bound.withView { matches(value, of: type, $0) } }
        return isMatch != test.isNegated
    }

    private func matches(_ value: ByteView, of type: CQLType, _ operand: ByteView) -> Bool {
        switch test {
        case .isNotNull: true
        case .equal, .isIn, .isNotIn: type.compare(value, operand) == 0
        case .less: type.compare(value, operand) < 0
        case .lessOrEqual: type.compare(value, operand) <= 0
        case .greater: type.compare(value, operand) > 0
        case .greaterOrEqual: type.compare(value, operand) >= 0
        case .contains, .notContains, .containsKey, .notContainsKey: isElement(operand, of: value, type)
        }
    }

    private func isElement(_ operand: ByteView, of collection: ByteView, _ type: CQLType) -> Bool {
        let isMap: Bool = if case .map = type { true } else { false }
        guard var reader = try? isMap ? ElementReader(map: collection) : ElementReader(collection: collection) else { return false }
        let elementType: CQLType = test.operandType(for: type)
        while !reader.isAtEnd {
            let first: ByteView? = reader.nextField()
            let last: ByteView? = isMap ? reader.nextField() : first
            if let element = test.isOfKeys ? first : last, elementType.compare(element, operand) == 0 { return true }
        }
        return false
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
