// SPDX-License-Identifier: Apache-2.0

package import Model

/// Who a connection is.
///
/// It says nothing of what that identity may do now: see `Privileges`.
package enum Principal: Hashable, Sendable {
    /// Logins are off, or the caller is the node itself, the embedded shell or the simulator.
    case unrestricted
    /// Logins are on, and the client has not logged in.
    case anonymous
    case role(Login)

    /// A completed login.
    package struct Login: Hashable, Sendable {
        package let name: String
        /// The role's id, so that a new role of the same name does not take over this login.
        package let id: UUID
        /// False while `authorizer` is off: the role then has every permission, but is not a superuser.
        package let checksPermissions: Bool
    }

    /// A client that has proved the password of `role`.
    package init(_ role: RoleSchema, checksPermissions: Bool) {
        self = .role(Login(name: role.name, id: role.id, checksPermissions: checksPermissions))
    }

    package var login: Login? { if case .role(let login) = self { login } else { nil } }

    /// The role's name; nil without a login.
    package var name: String? { login?.name }

    /// The role as it is now; nil without a login, or if it has been dropped.
    package func role(in schema: Schema) -> RoleSchema? {
        guard let login, let role = schema.roles[login.name], role.id == login.id else { return nil }
        return role
    }
}
