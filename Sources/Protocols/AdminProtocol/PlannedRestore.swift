// SPDX-License-Identifier: Apache-2.0

/// A line of a restore's plan: what happens to one table or view, and where its data and its definition come from.
package struct PlannedRestore: Codable, Sendable, Equatable {
    package enum Action: String, Codable, Sendable {
        case create, replace, merge
    }

    package let table: String
    package let action: Action
    /// A source with its time; nil for a view.
    package let data: String?
    package let definition: String

    package init(table: String, action: Action, data: String?, definition: String) {
        self.table = table
        self.action = action
        self.data = data
        self.definition = action == .merge ? "the existing one" : definition
    }

    package var text: String {
        guard data != definition else { return "\(table): \(action.rawValue); data and definition from \(definition)" }
        return "\(table): \(action.rawValue); " + (data.map { "data from \($0); " } ?? "") + "definition from \(definition)"
    }
}
