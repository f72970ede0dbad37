// SPDX-License-Identifier: Apache-2.0

/// The statements that `tholos import --format cassandra` sends.
///
/// They write rows in the storage format, because INSERT cannot express expiry times, deletion times, list positions or
/// counter shards. They are internal to Tholos and may change between releases.
package struct BulkStatement: Sendable {
    package enum Action: Sendable {
        /// `BULK DESCRIBE table` returns the table's binary schema, which has its column ids and storage id.
        case describe
        /// `BULK INSERT INTO table VALUES (?, ?)` takes a serialized partition key, for routing, and a mutation.
        case insert
    }

    package let action: Action
    package let table: QualifiedName
}

extension Parser {
    /// Returns nil unless the next word is BULK, which is no keyword.
    mutating func bulkStatement() throws(SyntaxError) -> BulkStatement? {
        guard token.end - token.start == 4, rawText.lowercased() == "bulk" else { return nil }
        try advance()
        if try accept(.describe) { return BulkStatement(action: .describe, table: try tableName()) }
        try expect(.insert)
        try expect(.into)
        let table = try tableName()
        try expect(.values)
        try expect(.leftParenthesis, "(")
        _ = try marker()
        try expect(.comma, ",")
        _ = try marker()
        try expect(.rightParenthesis, ")")
        return BulkStatement(action: .insert, table: table)
    }
}
