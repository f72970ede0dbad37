// SPDX-License-Identifier: Apache-2.0

package import Model

/// Turns mutations into a unit of SSTables, and gives it to its replicas. The server provides it, since documents do not know the
/// control plane.
package protocol UnitLoading: Sendable {
    /// The bytes of mutations that a unit should have.
    var unitSize: Int { get }

    /// Why the replicas of a table cannot take files now; nil if they can.
    func obstacle(into table: TableSchema) -> String?

    /// Whether a quorum has neither rows nor tombstones of a table; false if that is unknown.
    func hasNoEntries(_ table: TableSchema) async -> Bool

    /// Loads `count` mutations that have about `size` bytes together.
    ///
    /// - Parameter mutation: makes the one with an index, on a background thread.
    /// - Returns: nil if all replicas have them durably, or else why some may lack them.
    func load(into table: TableSchema, count: Int, size: Int, mutation: @escaping @Sendable (Int) -> [UInt8]) async -> String?
}
