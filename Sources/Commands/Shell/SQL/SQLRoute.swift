// SPDX-License-Identifier: Apache-2.0

internal import Parquet
import ShellLanguage

/// Chooses who answers a query that CQL has refused. It is the first of these that understands the statement:
///
/// 1. CQL with ALLOW FILTERING, for a plain filter.
/// 2. The translation into a pipeline. DuckDB does its large sorts and distinct counts, if it is installed.
/// 3. CQL with ALLOW FILTERING, for the rest of what CQL then takes. It warns where its values are not those of SQL.
/// 4. DuckDB.
///
/// The values of an answer never choose the route, since scripts rely on its header and its exit code.
struct SQLRoute {
    let text: String
    let refusal: ShellError
    let shell: ShellSession

    func answer() async throws(ShellError) {
        var isByCQL: Bool = false
        try await answer(isByCQL: &isByCQL)
        await shell.statementWarnings.checkRoute(of: text, isByCQL: isByCQL)
    }

    private func answer(isByCQL: inout Bool) async throws(ShellError) {
        guard let statement = await SQLStatement(text, shell) else { return try await answerByDuckDB(otherwise: refusal) }
        let misreading = await shell.statementWarnings.yearWarning(in: text)
        let canFilter = refusal.asksForFiltering && statement.filtersAsCQL && misreading == nil
        if canFilter, statement.prefersCQL, let page = try await statement.filter() {
            isByCQL = true
            return try await statement.show(page)
        }
        let obstacle: any Error
        do {
            return try await statement.answer(by: statement.translate(searches: true))
        } catch let stop as SQLStatement.Stop {
            throw stop.error
        } catch {
            obstacle = error
        }
        if canFilter, !statement.prefersCQL, let page = try await statement.filter() {
            isByCQL = true
            return try await statement.show(page)
        }
        try await answerByDuckDB(otherwise: misreading.map(ShellError.usage) ?? statement.explain(obstacle, after: refusal))
    }

    /// Throws `failure` if DuckDB is not installed.
    private func answerByDuckDB(otherwise failure: ShellError) async throws(ShellError) {
        do {
            try await DuckDBQuery(text, refusedWith: refusal, shell).answer()
        } catch ParquetError.unavailable(let advice) {
            shell.installAdvice = advice
            throw failure
        } catch {
            throw ShellError(fromSQL: error)
        }
    }
}
