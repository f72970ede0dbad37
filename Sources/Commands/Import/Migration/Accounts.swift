// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import MongoProtocol
internal import ToolSupport

/// Users and roles, as MongoDB stores them in `admin.system.users` and `admin.system.roles`.
struct Accounts {
    var entries: [Document] = []

    var isEmpty: Bool { entries.isEmpty }

    var summary: String {
        let users: Int = entries.count { Self.kind(of: $0) == "user" }
        return "\(Migration.count(users, "user")) and \(Migration.count(entries.count - users, "role"))"
    }

    static func kind(of entry: Document) -> String { entry["user"] == nil ? "role" : "user" }
    static func database(of entry: Document) -> String { entry["db"]?.asString ?? "" }
    static func label(of entry: Document) -> String {
        "\(kind(of: entry)) \(database(of: entry)).\(entry[kind(of: entry)]?.asString ?? "")"
    }

    /// What a server says about the user or role of that name; nil if it has none.
    static func find(_ entry: Document, in endpoint: any DocumentEndpoint, options: Document = [:]) async throws -> Document? {
        let kind: String = kind(of: entry)
        let command: Document = Document([("\(kind)sInfo", entry[kind] ?? .null)]).adding(options)
        return try await endpoint.require(command, in: database(of: entry)).documents("\(kind)s").first
    }

    static func drop(_ entry: Document, in endpoint: any DocumentEndpoint) async throws {
        let command: Document = entry["user"].map { ["dropUser": $0] } ?? ["dropRole": entry["role"] ?? .null]
        try await endpoint.require(command, in: database(of: entry), allowing: [.userNotFound, .roleNotFound])
    }

    /// Those that belong to the import.
    func selected(by arguments: MigrationArguments) -> Accounts {
        Accounts(entries: entries.filter { !arguments.noUsers && !arguments.exclude.contains(Self.database(of: $0)) })
    }

    /// Those that the target lacks. The others are named and stay, so that an import locks nobody out.
    func missing(in migration: Migration) async throws -> Accounts {
        var missing: Accounts = Accounts()
        for entry in entries {
            if try await Self.find(entry, in: migration.target) == nil {
                missing.entries.append(entry)
            } else {
                migration.remark("warning: the \(Self.label(of: entry)) already exists, and stays as it is")
            }
        }
        return missing
    }

    /// Creates them with the commands of mongorestore, and returns what the server has left out.
    func merge(into endpoint: any DocumentEndpoint) async throws(CommandFailure) -> [String] {
        guard !isEmpty else { return [] }
        let warnings: [Value]
        var command: Document = ["_mergeAuthzCollections": 1, "db": "", "drop": false]
        var staged: [CollectionName] = []
        do throws(CommandFailure) {
            for (kind, field) in [("user", "tempUsersCollection"), ("role", "tempRolesCollection")] {
                let documents: [Document] = entries.filter { Self.kind(of: $0) == kind }
                if documents.isEmpty { continue }
                let name: CollectionName = CollectionName("admin", "temp\(kind)s")
                staged.append(name)
                try await endpoint.drop(name)
                let reply: Document = try await endpoint.require(
                    name.command("insert"),
                    in: "admin",
                    sequences: [("documents", documents)]
                )
                if let failure = ServerFailure.ofWrites(in: reply).first {
                    throw CommandFailure(
                        endpoint: endpoint,
                        subject: "insert \(name)",
                        code: failure.code,
                        reason: failure.description
                    )
                }
                command = command.adding([field: .string(name.description)])
            }
            warnings = try await endpoint.require(command, in: "admin")["warnings"]?.asArray ?? []
        } catch {
            for name in staged { try? await endpoint.drop(name) }
            throw error
        }
        for name in staged { try await endpoint.drop(name) }
        return warnings.compactMap(\.asString)
    }
}
