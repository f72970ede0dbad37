// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

/// The user-defined types that a statement may name: those of the keyspace that it is about.
struct UserTypes: Equatable, Sendable {
    private let keyspace: String
    private let types: [String: UserType]

    /// None, for what can't name any.
    static let none = UserTypes(of: "", in: Schema())

    init(of keyspace: String, in schema: Schema) {
        self.keyspace = keyspace
        types = schema.keyspaces[keyspace]?.types ?? [:]
    }

    /// The type of a name.
    func type(_ name: QualifiedName) throws(CQLError) -> UserType {
        if let other = name.keyspace?.name, other != keyspace {
            throw .invalid(
                "\(name.position) Statement on keyspace \(keyspace) cannot refer to a user type in keyspace \(other); user"
                    + " types can only be used in the keyspace they are defined in"
            )
        }
        guard let type = types[name.name.name] else {
            throw .invalid("\(name.position) Unknown type \(keyspace).\(name.name.name)")
        }
        return type
    }
}
