// SPDX-License-Identifier: Apache-2.0

/// Which result columns a client of protocol v4 has been told of on one connection, for statements that once gave others.
///
/// In v5 each EXECUTE says it. A client of v4 may leave out the columns of an answer and read its rows by those that it has,
/// whatever comes with them: Go's driver does. If they are of an older state of the table, it takes wrong values for right ones.
package final class KnownColumns: @unchecked Sendable {  // Owner: the connection's event loop.
    /// More than this aren't kept. What is forgotten is prepared once more.
    private static let countMax = 10_000

    /// The ids of the columns by those of the statements.
    private var columns: [StatementID: StatementID] = [:]

    package init() {}

    /// Takes note of what a PREPARE is answered with.
    package func note(_ columns: StatementID, of statement: StatementID) {
        if self.columns.count >= Self.countMax { self.columns.removeAll() }
        self.columns[statement] = columns
    }

    /// Whether the last PREPARE of a statement on this connection was answered with these columns.
    package func has(_ columns: StatementID, of statement: StatementID) -> Bool { self.columns[statement] == columns }
}
