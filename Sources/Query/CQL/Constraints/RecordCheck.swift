// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import CQLProtocol
package import Model

/// Tests an import's records against a table's constraints before they are sent, so that a bad one does not fail its whole batch.
///
/// Used by one thread at a time.
package struct RecordCheck {
    private let check: ConstraintCheck = ConstraintCheck()
    private let columns: [(column: ColumnSchema, place: Int?, constraints: [ColumnConstraint])]

    /// Nil without constraints.
    ///
    /// - Parameter names: the columns of a record's values.
    package init?(_ constraints: [ColumnSchema: [ColumnConstraint]], names: [String]) {
        if constraints.isEmpty { return nil }
        columns = constraints.sorted { $0.key.id < $1.key.id }.map { ($0.key, names.firstIndex(of: $0.key.name), $0.value) }
    }

    /// The places in a record of the columns that each write must give.
    package var requiredPlaces: [Int] { columns.filter { $0.constraints.contains { $0.kind == .notNull } }.compactMap(\.place) }

    /// Why a record is refused; nil if it is not.
    ///
    /// - Parameter isStaticOnly: whether it is a partition without rows.
    package func problem(isStaticOnly: Bool, valueAt: (Int) -> ByteView?) -> String? {
        for (column, place, constraints) in columns where !isStaticOnly || column.kind != .regular {
            var value: ByteView? = place.flatMap(valueAt)
            // A non-frozen collection without elements is null.
            if column.type.isCollection, column.type.isMultiCell, (value?.count ?? 0) <= MemoryLayout<Int32>.size { value = nil }
            for constraint in constraints {
                if let value {
                    do { try check.check(value, of: column, against: constraint) } catch { return error.message }
                } else if constraint.kind == .notNull {
                    return ConstraintCheck.refusal(ofNullIn: column).message
                }
            }
        }
        return nil
    }
}

extension TableSchema {
    package var constraintsByColumn: [ColumnSchema: [ColumnConstraint]] {
        columns.reduce(into: [:]) { $0[$1] = options.constraints[$1.id] }
    }
}
