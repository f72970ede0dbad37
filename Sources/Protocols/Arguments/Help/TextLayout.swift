// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Glibc

/// Fits the help into a number of columns.
struct TextLayout {
    private static let descriptionColumn: Int = 26

    let width: Int

    /// The width is `COLUMNS`, or else that of the terminal on standard output, or else 80.
    static var terminal: TextLayout {
        if let columns = ProcessVariables.value(of: "COLUMNS").flatMap({ Int($0) }) {
            return TextLayout(width: columns)
        }
        var size = winsize()
        let isKnown = ioctl(STDOUT_FILENO, UInt(TIOCGWINSZ), &size) == 0 && size.ws_col > 0
        return TextLayout(width: isKnown ? Int(size.ws_col) : 80)
    }

    /// A label and its description in two columns. A long label gets a line of its own.
    func row(_ label: String, _ description: String) -> String {
        let left = "  " + label
        guard !description.isEmpty else { return left + "\n" }
        let right = wrapped(description, indent: Self.descriptionColumn)
        return left + (left.count < Self.descriptionColumn ? String(right.dropFirst(left.count)) : "\n" + right) + "\n"
    }

    /// Breaks lines at spaces. A word that is longer than a line stays whole. Without any room, the text is left out.
    func wrapped(_ text: String, indent: Int = 0) -> String {
        guard width > indent else { return "" }
        let room = width - indent
        let paragraphs = text.split(separator: "\n", omittingEmptySubsequences: false)
        var lines: [Substring] = []
        for (index, paragraph) in paragraphs.enumerated() {
            // Only the last line of a text may reach the last column.
            let lengthMax = index == paragraphs.count - 1 ? room : room - 1
            var rest = paragraph
            while rest.count > lengthMax, let space = rest.prefix(room).lastIndex(of: " ") ?? rest.firstIndex(of: " ") {
                lines.append(rest[..<space])
                rest = rest[space...].dropFirst()
            }
            lines.append(rest)
        }
        return lines.map { $0.isEmpty ? "" : String(repeating: " ", count: indent) + $0 }.joined(separator: "\n")
    }
}
