// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// The methods of `db` for users and logins.
enum UserMethods {
    static let all: [Method] = [
        Method("auth", "user, password?") { (call) throws(ShellError) in try auth(call) },
        Method("createUser", "{user, …pwd, …roles}, writeConcern?") { (call) throws(ShellError) in
            let fields: Document = try call.arguments.document(0)
            guard let user = fields["user"], user.asString != nil else {
                throw .usage("createUser: the field user must be a string")
            }
            return try change(call, ["createUser": user], fields.removing(["user"]), concernAt: 1)
        },
        Method("updateUser", "user, changes, writeConcern?") { (call) throws(ShellError) in
            try change(call, try command("updateUser", call), try call.arguments.document(1), concernAt: 2)
        },
        Method("changeUserPassword", "user, password, writeConcern?") { (call) throws(ShellError) in
            try change(call, try command("updateUser", call), ["pwd": .string(try call.arguments.string(1))], concernAt: 2)
        },
        Method("dropUser", "user, writeConcern?") { (call) throws(ShellError) in
            try change(call, try command("dropUser", call), Document(), concernAt: 1)
        },
        roles("grantRolesToUser"),
        roles("revokeRolesFromUser"),
        Method("getUser", "user, options?") { (call) throws(ShellError) in
            call.operation(
                try command("usersInfo", call).merging(try call.arguments.optionalDocument(1)),
                .reply { $0["users"]?.asArray?.first ?? .null }
            )
        },
        Method("getRoles", "options?") { (call) throws(ShellError) in
            call.operation((["rolesInfo": 1] as Document).merging(try call.arguments.optionalDocument(0)))
        },
        Method("getUsers", "options?") { (call) throws(ShellError) in
            call.operation((["usersInfo": 1] as Document).merging(try call.arguments.optionalDocument(0)))
        },
    ]

    /// A command about the user in the first argument.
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
