// SPDX-License-Identifier: Apache-2.0

package import Model
internal import Storage

extension Schema {
    /// The key in the `extensions` of a dropped database's receipts that makes CQL refuse its name.
    package static let closedMark: String = "closed"

    /// A keyspace that CQL may name. In a cluster, `dropDatabase` leaves the name usable, as programs for 0.3.0 expect.
    package func usableKeyspace(_ name: String) -> KeyspaceSchema? {
        guard let keyspace = keyspaces[name] else { return nil }
        let isClosed = keyspace.dropTime != nil && keyspace.tables.values.contains { $0.options.extensions[Self.closedMark] != nil }
        return isClosed ? nil : keyspace
    }
}

extension StorageProxy {
    /// Whether `dropDatabase` sets `Schema.closedMark`, as `DROP KEYSPACE` does.
    package var closesDroppedNames: Bool { isAlone }
}
