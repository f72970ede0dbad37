// SPDX-License-Identifier: Apache-2.0

extension TableSchema {
    /// Whether the table holds no rows, only the definition of a view over documents.
    ///
    /// Every collection has the index `_id_`, and the names of the other document tables begin with `$`.
    package var isDocumentView: Bool { collection != nil && indexes.isEmpty && name.utf8.first != UInt8(ascii: "$") }
}
