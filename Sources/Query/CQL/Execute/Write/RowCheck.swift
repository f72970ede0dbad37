// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import CQLProtocol
package import Model
package import Node
internal import Storage

/// Finds valid rows that must not be written all the same, because they break a constraint, or a view would lose their data.
package struct RowCheck {
    private let node: Node
    private let constraints: ConstraintCheck = ConstraintCheck()

    package init(_ node: Node) { self.node = node }

    /// Why an entry is refused; nil if it is not. All shards share the table, so the usual row counts no reference to it.
    @inline(__always)
    package func problem(key: ByteView, value: ByteView, of table: @autoclosure () -> TableSchema) -> String? {
        if table().hasConstraints {
            do { try constraints.check(key: key, value: value, of: table()) } catch { return error.message }
        }
        return ViewKeyLimit.mayApply(key: key, row: value) ? viewProblem(key, value, table()) : nil
    }

    private func viewProblem(_ key: ByteView, _ value: ByteView, _ table: TableSchema) -> String? {
        let views = node.schema.keyspaces[table.keyspace]?.views(of: table) ?? []
        return views.compactMap { ViewKeyLimit.problem(key: key, row: value, of: table, in: $0) }.first
    }
}
