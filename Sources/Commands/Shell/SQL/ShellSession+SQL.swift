// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import CQLProtocol
internal import Model
import ShellLanguage

extension ShellSession {
    /// Nobody would paste the translation of a longer statement.
    private static let translatedSizeMax: Int = 16 << 10

    /// The `db.…` call that answers a SELECT which the server has refused because it is SQL; nil unless one is exact.
    func translation(of statement: String, refusedWith error: ShellError) async -> String? {
        guard statement.utf8.count <= Self.translatedSizeMax else { return nil }
        let words = StatementWord.split(statement)
        // For a plain filter, the server's own advice is better: an index, or ALLOW FILTERING.
        let isSQL = words.contains { ["GROUP", "ORDER", "DISTINCT", "IS", "NOT", "!"].contains(where: $0.matches) }
        guard error.name == "SyntaxException" || (error.name == "InvalidRequest" && isSQL), backend.documents != nil,
            let select = try? SQLParser.parse(words)
        else { return nil }
        var options = StatementOptions()
        options.keyspace = settings.keyspace
        let probe = "SELECT * FROM \(select.table.map { CQLIdentifier.quoted($0) }.joined(separator: ".")) LIMIT 1"
        guard case .rows(let found)? = try? await backend.execute(probe, options: options).body, let first = found.columns.first,
            // In CQL, a collection has these two columns, which are not the fields of its documents.
            found.columns.map(\.name) != ["id", "doc"],
            let call = try? SQLTranslation(select, columns: found.columns).call(),
            await documents.isListed(first.table, in: first.keyspace)
        else { return nil }
        let text = DocumentText()
        let isCurrent = documents.database == first.keyspace && !documents.isDatabaseReplaced
        let database = isCurrent ? "db" : "db.getSiblingDB(\(text.render(.string(first.keyspace))))"
        let table = DocumentText.isName(first.table) ? first.table : "getCollection(\(text.render(.string(first.table))))"
        return "This gives the answer:\n\(database).\(table).\(call)"
    }
}
