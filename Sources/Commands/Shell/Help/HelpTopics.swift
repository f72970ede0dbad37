// SPDX-License-Identifier: Apache-2.0

/// What `HELP` says.
package enum HelpTopics {
    /// A topic: its name, one line about it, how it is written, and statements to try.
    package struct Topic: Sendable {
        package let name: String
        let summary: String
        let text: String
        package var examples = ""
    }

    /// The topics about CQL.
    package static var statements: [Topic] { (StatementTopics.all + AccessTopics.all).sorted { $0.name < $1.name } }

    /// The names of all topics.
    package static var names: [String] { (ShellTopics.all + statements).map(\.name) }

    /// All topics with a line each.
    package static func overview(width: Int) -> String {
        var text = "\nShell commands (only COPY needs a semicolon):\n\n"
        text += list(ShellTopics.all)
        text += "\nCQL statements (they end with a semicolon):\n\n"
        text += list(statements)
        text +=
            "\nFor details type, for example, HELP SELECT. Tab completes, Up recalls history,\n"
        text += "Ctrl-C discards the input or stops waiting, and Ctrl-D exits.\n\n"
        return text
    }

    /// What is to be said of a topic; nil when there is none of that name.
    package static func text(of name: String) -> String? {
        let upper = name.uppercased()
        let aliases = [
            "?": "HELP", "QUIT": "EXIT", "DESC": "DESCRIBE", "CLS": "CLEAR", "ELAPSED": "TIMING",
            "BEGIN": "BATCH", "BEGIN BATCH": "BATCH", "APPLY": "BATCH",
            "TRANSACTION": "BEGIN TRANSACTION", "COMMIT": "BEGIN TRANSACTION", "LET": "BEGIN TRANSACTION",
            "SERIAL": "SERIAL CONSISTENCY",
            "CREATE": "CREATE TABLE", "ALTER": "ALTER TABLE", "DROP": "DROP TABLE",
            "INDEX": "CREATE INDEX", "DROP INDEX": "CREATE INDEX",
            "MATERIALIZED VIEW": "CREATE MATERIALIZED VIEW", "VIEW": "CREATE MATERIALIZED VIEW",
            "ALTER MATERIALIZED VIEW": "CREATE MATERIALIZED VIEW",
            "DROP MATERIALIZED VIEW": "CREATE MATERIALIZED VIEW",
            "TYPE": "CREATE TYPE", "ALTER TYPE": "CREATE TYPE", "DROP TYPE": "CREATE TYPE",
            "DATA TYPES": "TYPES", "DB": "DOCUMENTS", "REVOKE": "GRANT", "PERMISSIONS": "GRANT",
        ]
        let subject = upper.split(separator: " ").last ?? ""
        if ["FUNCTION", "AGGREGATE", "TRIGGER", "IDENTITY"].contains(subject) {
            return "\nUser-defined functions and aggregates, triggers and identities are not supported.\n\n"
        }
        let wanted = upper.hasPrefix("LIST ") ? "LIST" : ["ROLE", "USER"].contains(subject) ? "CREATE ROLE" : aliases[upper] ?? upper
        let all = ShellTopics.all + statements
        guard let topic = all.first(where: { $0.name == wanted }) else { return nil }
        let examples = topic.examples.isEmpty ? "" : indented(topic.examples) + "\n"
        return "\n\(topic.name): \(topic.summary)\n\n" + indented(topic.text) + "\n" + examples
    }

    private static func list(_ topics: [Topic]) -> String {
        let width = topics.map(\.name.count).max() ?? 0
        return topics.map { topic in
            let gap = String(repeating: " ", count: width - topic.name.count + 2)
            return "  \(topic.name)\(gap)\(topic.summary)\n"
        }.joined()
    }

    private static func indented(_ text: String) -> String {
        text.split(separator: "\n", omittingEmptySubsequences: false)
            .map { $0.isEmpty ? "\n" : "  \($0)\n" }.joined()
    }
}
