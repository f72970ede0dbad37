// SPDX-License-Identifier: Apache-2.0

/// The values of an option that takes several names with commas, and that may be repeated.
package enum ListOption {
    /// The names, without empty ones.
    package static func names(_ values: [String]) -> [String] { elements(values).filter { !$0.isEmpty } }

    /// An empty name is often a script's unset variable, and an empty list widens a command to its default.
    package static func warnings(_ option: String, _ values: [String]) -> [String] {
        guard elements(values).contains("") else { return [] }
        let given: String = "\(option) \"\(values.joined(separator: ","))\""
        return [given + (names(values).isEmpty ? " names nothing, so it has no effect" : " has an empty name, which is skipped")]
    }

    private static func elements(_ values: [String]) -> [String] {
        values.flatMap { $0.split(separator: ",", omittingEmptySubsequences: false) }
            .map { String($0.drop(while: \.isWhitespace).reversed().drop(while: \.isWhitespace).reversed()) }
    }
}
