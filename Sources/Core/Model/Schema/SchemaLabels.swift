// SPDX-License-Identifier: Apache-2.0

/// The comments and security labels of a table with its columns, or of a keyspace with its types. Nothing acts on them.
package struct SchemaLabels: Hashable, Sendable {
    package enum Kind: String, CaseIterable, Sendable {
        case comment
        case securityLabel = "security_label"
    }

    /// Columns and fields go by their ids and places, so that they keep their labels under a new name.
    package enum Subject: Sendable {
        /// The table or the keyspace. The comment of a table is its option `comment`.
        case whole
        case column(UInt32)
        case type(String)
        case field(Int, of: String)
    }

    var stored: [String: String] = [:]

    package init() {}

    init(stored: [String: String]) { self.stored = stored }

    package var isEmpty: Bool { stored.isEmpty }

    package subscript(kind: Kind, subject: Subject) -> String? {
        get { stored[Self.key(kind, subject)] }
        set { stored[Self.key(kind, subject)] = newValue }
    }

    package mutating func remove(_ subject: Subject) {
        for kind in Kind.allCases { self[kind, subject] = nil }
    }

    mutating func remove(_ type: UserType) {
        guard !isEmpty else { return }
        remove(.type(type.name))
        for place in type.fields.indices { remove(.field(place, of: type.name)) }
    }

    private static func key(_ kind: Kind, _ subject: Subject) -> String {
        switch subject {
        case .whole: kind.rawValue
        case .column(let id): "\(kind.rawValue) column \(id)"
        case .type(let name): "\(kind.rawValue) type \(name)"
        case .field(let place, let name): "\(kind.rawValue) field \(place) \(name)"
        }
    }
}
