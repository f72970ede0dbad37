// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// The methods of `db` for users, roles and logins.
enum UserMethods {
    static let all: [Method] = others + lifecycle("User", fields: "…pwd") + lifecycle("Role", fields: "…privileges")

    private static let others: [Method] = [
        Method("auth", "user, password?") { (call) throws(ShellError) in try auth(call) },
        Method("changeUserPassword", "user, password, writeConcern?") { (call) throws(ShellError) in
            try change(call, try command("updateUser", call), ["pwd": .string(try call.arguments.string(1))], concernAt: 2)
        },
        roles("grantRolesToUser"),
        roles("revokeRolesFromUser"),
    ]

    /// The methods that users and roles both have.
    private static func lifecycle(_ kind: String, fields: String) -> [Method] {
        let key: String = kind.lowercased()
        return [
            Method("create\(kind)", "{\(key), \(fields), …roles}, writeConcern?") { (call) throws(ShellError) in
                let definition: Document = try call.arguments.document(0)
                guard let name = definition[key], name.asString != nil else {
                    throw .usage("create\(kind): the field \(key) must be a string")
                }
                return try change(call, ["create\(kind)": name], definition.removing([key]), concernAt: 1)
            },
            Method("update\(kind)", "\(key), changes, writeConcern?") { (call) throws(ShellError) in
                try change(call, try command("update\(kind)", call), try call.arguments.document(1), concernAt: 2)
            },
            Method("drop\(kind)", "\(key), writeConcern?") { (call) throws(ShellError) in
                try change(call, try command("drop\(kind)", call), Document(), concernAt: 1)
            },
            Method("get\(kind)", "\(key), options?") { (call) throws(ShellError) in
                call.operation(
                    try command("\(key)sInfo", call).merging(try call.arguments.optionalDocument(1)),
                    .reply { $0["\(key)s"]?.asArray?.first ?? .null }
                )
            },
            Method("get\(kind)s", "options?") { (call) throws(ShellError) in
                call.operation((["\(key)sInfo": 1] as Document).merging(try call.arguments.optionalDocument(0)))
            },
        ]
    }

    /// A command about the user or role in the first argument.
    private static func command(_ name: String, _ call: Call) throws(ShellError) -> Document {
        [name: .string(try call.arguments.string(0))]
    }

    private static func change(
        _ call: Call,
        _ command: Document,
        _ fields: Document,
        concernAt index: Int
    ) throws(ShellError) -> Operation {
        let concern: Document =
            call.arguments[index] == nil ? Document() : ["writeConcern": .document(try call.arguments.document(index))]
        return call.operation(command.merging(fields).merging(concern))
    }

    private static func roles(_ name: String) -> Method {
        Method(name, "user, roles, writeConcern?") { (call) throws(ShellError) in
            guard let roles = call.arguments[1], roles.asArray != nil else {
                throw call.arguments.mismatch(1, expected: "an array")
            }
            return try change(call, try command(name, call), ["roles": roles], concernAt: 2)
        }
    }

    /// Takes `(user)`, `(user, password)` or `({user, pwd})`.
    private static func auth(_ call: Call) throws(ShellError) -> Operation {
        let values: [Value] =
            call.arguments[0]?.asDocument.map { [$0["user"] ?? .null, $0["pwd"] ?? .null] } ?? call.arguments.values
        let arguments: Arguments = Arguments(method: "auth", values: values)
        let user: String = try arguments.string(0)
        let role: String = call.database == "admin" ? user : "\(call.database).\(user)"
        return Operation(result: .login(role: role, password: arguments[1] == nil ? nil : try arguments.string(1)))
    }
}
