// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model

/// Collects changes of the schema for one entry of the metadata log.
///
/// A change that removes or moves rows, or that alters a CQL table, gets a round of its own. Its safeguards compare the schemas
/// before and after the entry, and later plans rely on what the node has recorded when it adopted that entry.
package struct SchemaRound: Sendable {
    /// Other nodes' requests wait while a node adopts an entry, so these keep it short.
    private static let changesMax: Int = 64
    private static let bytesMax: Int = 256 << 10

    /// The schema on which to plan the next change.
    package private(set) var schema: Schema
    package private(set) var edits: [SchemaEdit] = []
    package private(set) var isFull: Bool = false
    private var changeCount: Int = 0
    private var size: Int = 0

    package init(on schema: Schema) { self.schema = schema }

    /// Adds the edits of one change. False if it must be planned again for the next round.
    ///
    /// - Parameter mayShare: false gives it a round of its own in any case.
    package mutating func add(_ change: [SchemaEdit], mayShare: Bool = true) -> Bool {
        let shares = mayShare && change.allSatisfy(canShare)
        guard !isFull, shares || edits.isEmpty else { return false }
        var writer = ByteWriter()
        for edit in change where shares {
            edit.encode(to: &writer)
            schema.apply(edit, version: schema.version)
        }
        edits += change
        changeCount += 1
        size += writer.count
        isFull = !shares || changeCount == Self.changesMax || size >= Self.bytesMax
        return true
    }

    private func canShare(_ edit: SchemaEdit) -> Bool {
        switch edit {
        case .putKeyspace(let name, _, _): schema.keyspaces[name] == nil
        case .putType(let type): schema.keyspaces[type.keyspace]?.types[type.name] == nil
        case .putTable(let table):
            schema.table(table.keyspace, table.name).map { $0.collection != nil && $0.storageID == table.storageID } ?? true
        case .putLabels, .putRole, .setting: true
        case .dropKeyspace, .dropTable, .dropType, .dropRole: false
        }
    }
}
