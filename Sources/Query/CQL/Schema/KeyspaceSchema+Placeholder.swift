// SPDX-License-Identifier: Apache-2.0

internal import Model
internal import Storage

extension KeyspaceSchema {
    /// Whether the keyspace exists only for the receipts of writes to a missing database, so that `CREATE KEYSPACE` may still define it.
    var isPlaceholder: Bool {
        tables[TableSchema.receiptsName]?.options.comment == TableSchema.placeholderComment && types.isEmpty
            && tables.keys.allSatisfy { $0.hasPrefix("$") }
    }

    /// The edits that make a placeholder an ordinary keyspace. Its receipts stay, since late attempts may still arrive.
    var endingPlaceholder: [SchemaEdit] {
        guard let receipts = tables[TableSchema.receiptsName], receipts.options.comment == TableSchema.placeholderComment else {
            return []
        }
        var options = receipts.options
        options.comment = ""
        return [.putTable(receipts.changing(options: options))]
    }
}
