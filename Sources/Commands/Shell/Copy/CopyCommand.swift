// SPDX-License-Identifier: Apache-2.0

internal import Model

/// `COPY table [(column, …)] FROM | TO 'file' [WITH option = value AND …]`, as in cqlsh.
package struct CopyCommand: Equatable, Sendable {
    /// The table's name as CQL writes it.
    package let table: String
    /// The columns' names as they are stored; empty for all.
    package let columns: [String]
    package let isImport: Bool
    /// Nil for STDIN and STDOUT.
    package let path: String?
    /// The values by upper-case name.
    ///
    /// They are checked when the command runs, after inline data has been consumed.
    package let options: [String: String]

    package init(table: String, columns: [String] = [], isImport: Bool, path: String?, options: [String: String] = [:]) {
        (self.table, self.columns, self.isImport, self.path, self.options) = (table, columns, isImport, path, options)
    }

    /// Parses a text that begins with `COPY`.
    static func parse(_ text: String) throws(InputError) -> CopyCommand {
        var words = StatementWord.split(text).dropFirst()
        func take(_ word: String) -> Bool { words.first?.matches(word) == true && words.popFirst() != nil }
        func expected(_ form: String) -> InputError {
            InputError("expected \(form), found \(words.first.map { "'\($0.text)'" } ?? "the end of the statement")")
        }
        let form = "COPY table [(column, …)] FROM | TO 'file'"
        func names(separatedBy sign: String) throws(InputError) -> [StatementWord] {
            var names: [StatementWord] = []
            repeat {
                guard words.first?.isName == true else { throw expected(form) }
                names.append(words.removeFirst())
            } while take(sign)
            return names
        }
        if take("(") {
            // The export takes only CQL.
            let mayBeSQL: Bool = words.contains { ["WHERE", "GROUP", "ORDER", "JOIN", "DISTINCT", "OFFSET", "("].contains(where: $0.matches) }
            let command: String =
                mayBeSQL ? "tholos shell --sql --format csv -e \"SELECT …\" > FILE" : "tholos export --query \"SELECT …\" FILE"
            throw InputError("COPY takes a table; to save a query, run: \(command)")
        }
        let table = try names(separatedBy: ".").map { $0.kind == .bare ? $0.text : CQLIdentifier.quoted($0.text) }
        let columns = take("(") ? try names(separatedBy: ",").map(\.name) : []
        guard columns.isEmpty || take(")") else { throw expected(form) }
        let isImport = take("FROM")
        guard isImport || take("TO") else { throw expected(form) }
        var path: String?
        if !take(isImport ? "STDIN" : "STDOUT") {
            guard let file = words.first, file.kind != .sign else { throw expected(form) }
            words.removeFirst()
            path = file.kind == .bare ? file.text + rest(&words) : file.text
        }
        var options: [String: String] = [:]
        while !words.isEmpty {
            guard take("WITH") || take("AND"), let name = words.popFirst(), take("="), let value = words.popFirst() else {
                throw expected("WITH option = value [AND …]")
            }
            options[name.text.uppercased()] = value.kind == .string ? value.text : value.text + rest(&words)
        }
        return CopyCommand(table: table.joined(separator: "."), columns: columns, isImport: isImport, path: path, options: options)
    }

    /// The remaining words of an unquoted value such as `-1` or `0.25`.
    private static func rest(_ words: inout ArraySlice<StatementWord>) -> String {
        let parts = words.prefix { !$0.matches("WITH") && !$0.matches("AND") && !$0.matches("=") }
        words = words.dropFirst(parts.count)
        return parts.map(\.text).joined()
    }
}
