// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

/// What writes to tables with COMPACT STORAGE can't do.
extension TableSchema {
    /// Refuses an INSERT that names no column beside the key where it would write nothing.
    func refuseKeyAlone() throws(CQLError) {
        guard !keepsEmptyRows else { return }
        let names = regulars.map(\.name).joined(separator: ", ")
        let what = regulars.count == 1 ? "Column \(names)" : "One of the columns \(names)"
        throw .invalid("\(what) is mandatory for this COMPACT STORAGE table")
    }

    /// Refuses a row whose first clustering columns alone have values, which Cassandra takes in such tables.
    ///
    /// - Parameter column: the first one of the key that lacks a value.
    func refusePartialKey(lacking column: ColumnSchema) throws(CQLError) {
        guard isCompact, column.kind == .clustering, column.position > 0 else { return }
        throw .notYet("a row of a COMPACT STORAGE table without a value for \(column.name)")
    }
}
