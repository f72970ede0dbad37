// SPDX-License-Identifier: Apache-2.0

package import Model

/// Asks how many live rows some token ranges have.
///
/// The table must be like a collection's: a partition has one row, which has no TTL and is written or deleted as a whole.
package struct RowCountRequest: Sendable {
    package struct Options: OptionSet, Sendable {
        package let rawValue: UInt8

        package init(rawValue: UInt8) { self.rawValue = rawValue }

        /// `RowTally.bytes` is wanted.
        package static let bytes: Options = Options(rawValue: 1)
        /// An exact tally must have its digest.
        package static let digest: Options = Options(rawValue: 2)
        /// An estimate is of no use, so none is computed.
        package static let exact: Options = Options(rawValue: 4)
        /// An error of 10 % is acceptable, also for a small or quiet table.
        package static let rough: Options = Options(rawValue: 8)
        /// The answer waits until what was counted is durable.
        package static let durable: Options = Options(rawValue: 16)
    }

    /// A table with up to this many rows on a node is counted exactly, even while it is being written.
    package static let smallCountMax: Int = 16_384

    package var storageID: UUID
    /// The first column, of which each live row has a value.
    package var column: UInt32
    /// Ascending and disjoint.
    package var ranges: [TokenRange]
    package var options: Options

    package init(storageID: UUID, column: UInt32, ranges: [TokenRange] = [.all], options: Options) {
        (self.storageID, self.column, self.ranges, self.options) = (storageID, column, ranges, options)
    }
}

/// The live rows of a token range.
package struct RowTally: Sendable, Equatable {
    package var rows: Int = 0
    /// Of their values in the request's column. In a large table it may be an estimate even if `isExact` is set.
    package var bytes: Int = 0
    /// The wrapping sum of their tokens, by which replicas are compared.
    package var digest: UInt64 = 0
    /// Whether `rows` is exact.
    package var isExact: Bool = true
    /// Whether the table is being written.
    package var isChanging: Bool = false

    package init() {}

    package mutating func add(_ other: RowTally) {
        rows += other.rows
        bytes += other.bytes
        digest &+= other.digest
        isExact = isExact && other.isExact
        isChanging = isChanging || other.isChanging
    }
}
