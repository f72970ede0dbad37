// SPDX-License-Identifier: Apache-2.0

internal import Model

/// A table's full name, as stored: without quotes.
package struct TableName: Hashable, Sendable, CustomStringConvertible {
    package let keyspace: String
    package let table: String

    package init(keyspace: String, table: String) {
        self.keyspace = keyspace
        self.table = table
    }

    /// The name that a text such as `flights.by_day` or `"Demo"."By day"` writes; nil for any other.
    ///
    /// Names without quotes are lower-cased, as CQL does.
    package init?(_ text: String) {
        var parser = IdentifierParser(text)
        guard let keyspace = parser.identifier(), parser.take("."),
            let table = parser.identifier(), parser.isAtEnd
        else { return nil }
        self.init(keyspace: keyspace, table: table)
    }

    /// The name as CQL writes it, quoted where CQL asks for it.
    package var cql: String { "\(CQLIdentifier.quotedIfNeeded(keyspace)).\(CQLIdentifier.quotedIfNeeded(table))" }

    package var description: String { "\(keyspace).\(table)" }
}
