// SPDX-License-Identifier: Apache-2.0

/// A line of a restore's plan: what happens to one table, view or role, and where its data and its definition come from.
package struct PlannedRestore: Codable, Sendable, Equatable {
    package enum Action: String, Codable, Sendable {
        case create, replace, merge
    }

    /// The label of the details that a replacement takes away.
    package static let loses: String = "loses"

    package let table: String
    package let action: Action
    /// A source with its time; nil for a view or role.
    package let data: String?
    package let definition: String
    /// What it gets beyond rows and columns, such as masks or grants.
    package var details: [String]?
    /// The rows whose later writes a replacement undoes, or a role's later grants and password; nil if they were not counted.
    package var lost: Int?
    /// Set if `lost` is the count of one node among several.
    package var isLowerBound: Bool?

    package init(table: String, action: Action, data: String?, definition: String, details: [String]?, lost: Int? = nil) {
        self.table = table
        self.action = action
        self.data = data
        self.definition = action == .merge ? "the existing one" : definition
        self.details = details
        self.lost = action == .replace ? lost : nil
    }

    /// One detail for each label that has items.
    package static func details(_ lists: KeyValuePairs<String, [String]>) -> [String] {
        lists.filter { !$1.isEmpty }.map { "\($0) \($1.joined(separator: ", "))" }
    }

    package var losesChanges: Bool { lossText != nil || (details ?? []).contains { $0.hasPrefix(Self.loses) } }

    package var text: String {
        let sources =
            data == definition
            ? "data and definition from \(definition)" : (data.map { "data from \($0); " } ?? "") + "definition from \(definition)"
        return (["\(table): \(action.rawValue)", sources] + (details ?? [])).joined(separator: "; ")
    }

    /// Nil if it loses nothing.
    package var lossText: String? {
        guard action == .replace, lost != 0 else { return nil }
        guard let lost else { return data == nil ? nil : "\(table): loses any later writes, which could not be counted" }
        let count = (isLowerBound == true ? "at least " : "") + String(lost)
        return "\(table): loses " + (data == nil ? "\(count) later change" : "later writes to \(count) row")
            + (lost == 1 ? "" : "s")
    }
}
