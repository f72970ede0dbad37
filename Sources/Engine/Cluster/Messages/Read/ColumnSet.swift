// SPDX-License-Identifier: Apache-2.0

package import Model

/// A set of column ids, as a bitmap.
package struct ColumnSet: Hashable, Sendable {
    private(set) var bits: [UInt8]

    package init() { bits = [] }

    init(bits: [UInt8]) {
        self.bits = bits
        while self.bits.last == 0 { self.bits.removeLast() }
    }

    /// The regular and static columns of a table that are not among `needed`.
    package init(of table: TableSchema, except needed: [ColumnSchema]) {
        var bits = [UInt8](repeating: 0, count: Int(table.columns.lazy.map { $0.id }.max() ?? 0) / 8 + 1)
        for column in table.columns where column.kind == .regular || column.kind == .static {
            bits[Int(column.id / 8)] |= Self.mask(column.id)
        }
        for column in needed where Int(column.id / 8) < bits.count { bits[Int(column.id / 8)] &= ~Self.mask(column.id) }
        self.init(bits: bits)
    }

    package var isEmpty: Bool { bits.isEmpty }

    package func contains(_ id: UInt32) -> Bool { Int(id / 8) < bits.count && bits[Int(id / 8)] & Self.mask(id) != 0 }

    package func intersection(_ other: ColumnSet) -> ColumnSet { ColumnSet(bits: zip(bits, other.bits).map { $0 & $1 }) }

    private static func mask(_ id: UInt32) -> UInt8 { 1 << UInt8(id % 8) }
}
