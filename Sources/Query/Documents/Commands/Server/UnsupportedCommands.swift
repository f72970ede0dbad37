// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// Commands of features that Tholos doesn't have.
///
/// They are refused by name, which says more than "no such command".
enum UnsupportedCommands {
    private static let refusals: [(names: [String], error: DocumentError)] = [
        (
            ["mapReduce", "mapreduce"],
            DocumentError(.commandNotSupported, "JavaScript is not supported; use aggregate instead of mapReduce")
        ),
        (
            [
                "dropAllRolesFromDatabase", "grantPrivilegesToRole",
                "revokePrivilegesFromRole", "grantRolesToRole", "revokeRolesFromRole",
            ],
            DocumentError(.commandNotSupported, "this command is not supported; use updateRole or dropRole")
        ),
        (
            ["dbHash", "dbhash"],
            DocumentError(.commandNotSupported, "dbHash is not supported; 'tholos import --from --verify' compares two servers")
        ),
        (
            ["fsyncUnlock"],
            DocumentError(.illegalOperation, "fsyncUnlock called when not locked; the option lock of fsync is not supported")
        ),
        (
            ["reshardCollection"],
            DocumentError(.commandNotSupported, "shard keys are not supported; every collection is spread over the nodes by _id")
        ),
    ]

    static let names = Set(refusals.flatMap(\.names))

    static let all: [Command] = refusals.flatMap { names, error in
        // As writes, so that a write concern is not refused first.
        names.map { name in Command(name, needs: .login, isWrite: true) { (_) throws(DocumentError) in throw error } }
    }
}
