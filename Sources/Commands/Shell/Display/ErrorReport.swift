// SPDX-License-Identifier: Apache-2.0

internal import Bytes
import ShellLanguage
internal import TextFormat

/// Renders a failed statement's error with the place that it speaks of.
///
///     SyntaxException: line 2:5 expected a name, found 'WHERE'
///       FROM  WHERE id = 1
///             ^
package enum ErrorReport {
    /// The most columns of a quoted line.
    static let excerptWidthMax = 100

    /// The lines to print; `place` (such as `setup.cql:12: `) goes before the first.
    ///
    /// On a terminal of `width` columns the quoted line isn't wrapped, which would part it from the caret. What an error
    /// quotes may come from anywhere: its control characters don't reach the terminal.
    package static func render(
        _ error: ShellError,
        statement: String?,
        place: String,
        width: Int = .max
    ) -> String {
        let lines = error.description.split(separator: "\n", omittingEmptySubsequences: false)
        var text = place + lines.map { ValueText.escaped(String($0)) }.joined(separator: "\n") + "\n"
        if let statement, let position = position(in: error.message) {
            // The indent and an ellipsis at either end take four columns.
            let widthMax = max(8, min(excerptWidthMax, width - 4))
            text += excerpt(statement, line: position.line, column: position.column, widthMax: widthMax)
        }
        return text
    }

    /// The line (from 1) and column (from 0) that a message beginning "line L:C " points at.
    package static func position(in message: String) -> (line: Int, column: Int)? {
        guard message.hasPrefix("line ") else { return nil }
        let rest = message.dropFirst(5).prefix { $0 != " " }
        let parts = rest.split(separator: ":")
        guard parts.count >= 2, let line = Int(parts[0]), let column = Int(parts[1]),
            line > 0, column >= 0
        else { return nil }
        return (line, column)
    }

    /// The line of the statement and a caret below its column.
    private static func excerpt(_ statement: String, line: Int, column: Int, widthMax: Int) -> String {
        let lines = statement.split(omittingEmptySubsequences: false) { $0 == "\n" || $0 == "\r\n" }
        guard line <= lines.count else { return "" }
        // Tabs would move the caret. Errors count scalars, as the parser does.
        let scalars = lines[line - 1].unicodeScalars.map { shown($0) }
        let target = min(column, scalars.count)
        var start = 0
        if scalars.count > widthMax {
            start = max(0, min(target - widthMax / 2, scalars.count - widthMax))
        }
        let end = min(scalars.count, start + widthMax)
        let before = start > 0 ? "…" : ""
        let after = end < scalars.count ? "…" : ""
        let indent = DisplayWidth.of(before + text(scalars[start..<target]))
        return "  " + before + text(scalars[start..<end]) + after + "\n"
            + "  " + String(repeating: " ", count: indent) + "^\n"
    }

    /// A scalar that takes the place of one that would move the cursor.
    private static func shown(_ scalar: Unicode.Scalar) -> Unicode.Scalar {
        if scalar.properties.isWhitespace { return " " }
        return TerminalText.needsEscape(scalar) ? "\u{FFFD}" : scalar
    }

    private static func text(_ scalars: ArraySlice<Unicode.Scalar>) -> String {
        var text = ""
        text.unicodeScalars.append(contentsOf: scalars)
        return text
    }
}
