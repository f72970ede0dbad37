// SPDX-License-Identifier: Apache-2.0

/// Writes the arguments of a command that a user may paste into a shell.
package enum ShellWords {
    /// Joins words with spaces, and quotes those that a POSIX shell would split or expand.
    package static func joined(_ words: [String]) -> String { words.map(quoted).joined(separator: " ") }

    private static func quoted(_ word: String) -> String {
        let isPlain = word.unicodeScalars.allSatisfy { $0.properties.isAlphabetic || "0123456789_-./".unicodeScalars.contains($0) }
        if isPlain, !word.isEmpty { return word }
        return "'" + word.unicodeScalars.map { $0 == "'" ? #"'\''"# : String($0) }.joined() + "'"
    }
}
