// SPDX-License-Identifier: Apache-2.0

internal import Model
internal import Storage

extension KeyspaceSchema {
    /// Whether the keyspace exists only for the receipts of writes to a missing database, so that `CREATE KEYSPACE` may still define it.
    var isPlaceholder: Bool {
        tables[TableSchema.receiptsName]?.options.comment == TableSchema.placeholderComment && types.isEmpty
            && tables.keys.allSatisfy { $0.hasPrefix("$") }
    }
}
