// SPDX-License-Identifier: Apache-2.0

/// The parts of a snapshot's `schema.cql`. The table's options are not parsed as CQL, because they vary with Cassandra's version.
package struct SnapshotSchema {
    /// The `CREATE TABLE` statement without its options.
    package let createTable: String
    private let options: Substring

    /// Returns nil if the text creates no table.
    package init?(_ text: String) {
        guard let start = text.firstRange(of: "CREATE TABLE")?.lowerBound else { return nil }
        let end = text[start...].firstMatch(of: #/\)\s*(WITH\b|;)/#).map { text.index(after: $0.range.lowerBound) } ?? text.endIndex
        createTable = String(text[start..<end])
        options = text[end...]
    }

    /// The hexadecimal digits of the table's id.
    package var tableID: String? { options.firstMatch(of: #/WITH ID = ([0-9a-f-]{36})/#).map { $0.1.filter { $0 != "-" } } }

    package var graceSeconds: Int? { options.matches(of: #/\sgc_grace_seconds = (\d+)/#).last.flatMap { Int($0.1) } }
}
