// SPDX-License-Identifier: Apache-2.0

package import CQLProtocol
package import Model
package import Storage

/// What a statement gave: a result or an error, and warnings.
package struct StatementOutcome: Sendable {
    package var result: Result<StatementResult, CQLError>
    package var warnings: [String]
    /// What a read cost. Of a read of one row by its key nothing is counted.
    package var cost = ReadCost()
    /// What the statement has read; nil if that was not counted.
    package var figures: ReadFigures?
    /// Nil for what isn't measured: all that reads and writes no rows of clients, or was refused before it began.
    package var kind: StatementKind?

    package init(
        _ result: Result<StatementResult, CQLError>,
        warnings: [String] = [],
        kind: StatementKind? = nil,
        figures: ReadFigures? = nil
    ) {
        self.figures = figures
        self.result = result
        self.warnings = warnings
        self.kind = kind
    }

    /// What comes of a write to one shard, which has refused it if there is an error.
    package init(written error: WriteError?) {
        self.init(error.map { .failure(CQLError(write: $0)) } ?? .success(.void), kind: .write)
    }
}
