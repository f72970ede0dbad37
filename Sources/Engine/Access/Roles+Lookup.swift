// SPDX-License-Identifier: Apache-2.0

package import Model

/// Inheritance, and the mapping between MongoDB's users and roles.
///
/// MongoDB's user `u` of database `d` is the role `d.u`. The database `admin` also holds every role under its plain name, and
/// its users may omit `admin.` on the other ports. So `u` and `admin.u` must not both exist: see `conflict(withNew:)`.
extension Roles {
    package static let nameLengthMax: Int = 256
    private static let adminPrefix: String = "admin."

    /// `role`, followed by every role that it inherits from, directly or not.
    package func inherited(by role: RoleSchema) -> [RoleSchema] {
        var found = [role]
        var seen: Set<String> = [role.name]
        var next = 0
        while next < found.count {
            found += found[next].memberOf.sorted().filter { seen.insert($0).inserted }.compactMap { self[$0] }
            next += 1
        }
        return found
    }

    /// Whether the role is a superuser itself or by inheritance.
    package func isSuperuser(_ role: RoleSchema) -> Bool { inherited(by: role).contains(where: \.isSuperuser) }

    /// The role that a user name means in a login to CQL or the admin port.
    package func account(_ user: String) -> RoleSchema? { self[user] ?? self[Self.adminPrefix + user] }

    /// The role of MongoDB's `user` in `database`.
    package func account(_ user: String, database: String) -> RoleSchema? {
        // No database has a dot in its name; without this, user c of "a.b" would be user "b.c" of a.
        guard !database.utf8.contains(UInt8(ascii: ".")) else { return nil }
        return self["\(database).\(user)"] ?? (database == "admin" ? self[user] : nil)
    }

    /// The existing role that a new role of this name would replace or shadow.
    package func conflict(withNew name: String) -> RoleSchema? {
        account(name) ?? (name.hasPrefix(Self.adminPrefix) ? self[String(name.dropFirst(Self.adminPrefix.count))] : nil)
    }

    /// Why a role cannot have this name; nil if it can.
    package static func problem(withName name: String) -> String? {
        if name.isEmpty { return "Role name can't be an empty string" }
        if name.utf8.count > nameLengthMax { return "Role name has \(name.utf8.count) bytes; the limit is \(nameLengthMax)" }
        return name.utf8.contains(0) ? "Role name can't contain a NUL character" : nil
    }
}

extension RoleSchema {
    /// The role as MongoDB's user: the name is split at its first dot, and one without a dot is in `admin`.
    package var documentUser: (database: String, user: String) {
        let parts = name.utf8.split(separator: UInt8(ascii: "."), maxSplits: 1, omittingEmptySubsequences: false)
        guard parts.count == 2, !parts[0].isEmpty, !parts[1].isEmpty else { return ("admin", name) }
        return (String(decoding: parts[0], as: UTF8.self), String(decoding: parts[1], as: UTF8.self))
    }
}
