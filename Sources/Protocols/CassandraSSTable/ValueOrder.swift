// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Sorts the sets and maps inside values.
///
/// Cassandra stores them as the driver has sent them, but Tholos finds a value only if it has the order that bound values get.
package struct ValueOrder: Sendable {
    package typealias Sorter = @Sendable (ByteView) -> [UInt8]

    /// The sorters of the parts of one column.
    struct Column {
        /// For a set's element or a map's key.
        let path: Sorter?
        fileprivate let type: CQLType
        /// One for each field of a non-frozen user type, or else only one.
        fileprivate let values: [Sorter?]

        func sorter(ofValueAt path: ByteView) -> Sorter? {
            guard case .userDefined(let definition, false) = type else { return values[0] }
            return definition.place(ofPath: path).flatMap { values[$0] }
        }
    }

    /// Keeps every value as the file has it.
    package static let unchanged: ValueOrder = ValueOrder { _ in nil }

    let sorter: @Sendable (CQLType) -> Sorter?

    /// - Parameter sorter: returns nil for a type whose values need no sorting.
    package init(sorter: @escaping @Sendable (CQLType) -> Sorter?) { self.sorter = sorter }

    /// Nil if the column needs no sorting.
    func column(of type: CQLType) -> Column? {
        let values: [Sorter?] =
            switch type {
            case .set(_, false): [nil]
            case .list(let value, false), .map(_, let value, false): [sorter(value)]
            case .userDefined(let definition, false): definition.types.map(sorter)
            default: [sorter(type)]
            }
        let path = type.isMultiCell ? type.pathType.flatMap(sorter) : nil
        return path == nil && values.allSatisfy { $0 == nil } ? nil : Column(path: path, type: type, values: values)
    }
}
