// SPDX-License-Identifier: Apache-2.0

package import CQLProtocol

/// How rows are read a page at a time. Each page is a request of its own: when a node goes, another gives the next one.
extension ClusterClient {
    /// Runs a statement to its end, a page at a time.
    package func forEachPage(
        _ text: String,
        _ parameters: QueryParameters = QueryParameters(pageSize: 5000),
        _ body: (RowsResult) async throws -> Void
    ) async throws {
        try await parameters.forEachPage(body) { try await query(text, $0) }
    }

    /// Runs a prepared statement to its end, a page at a time.
    package func forEachPage(
        of statement: PreparedStatement,
        _ parameters: QueryParameters,
        _ body: (RowsResult) async throws -> Void
    ) async throws {
        try await parameters.forEachPage(body) { try await execute(statement, $0) }
    }
}

extension QueryParameters {
    /// Asks for one page after the other, until there is none.
    func forEachPage(
        _ body: (RowsResult) async throws -> Void,
        _ ask: (QueryParameters) async throws -> ResponseMessage
    ) async throws {
        var parameters = self
        repeat {
            guard case .result(.rows(let rows)) = try await ask(parameters).response else { return }
            try await body(rows)
            parameters.pagingState = rows.metadata.pagingState
        } while parameters.pagingState != nil
    }
}
