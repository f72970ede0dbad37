// SPDX-License-Identifier: Apache-2.0

internal import Assembly
internal import BSON
internal import Environment
internal import ToolSupport

/// Finds what Tholos would refuse by trying it on an empty database in memory, so that no second list of features is needed.
struct SupportCheck {
    /// What is left of the input without the `problems`.
    private(set) var definitions: [CollectionDefinition] = []
    private(set) var accounts: Accounts = Accounts()
    private(set) var problems: [String] = []
    /// The roles by their labels, as Tholos lists them.
    private(set) var roles: [String: Document] = [:]

    init(_ definitions: [CollectionDefinition], accounts: Accounts = Accounts(), _ environment: Environment) async throws {
        guard !definitions.isEmpty || !accounts.isEmpty else { return }
        let memory: Environment = Environment(
            fileSystem: MemoryFileSystem(),
            clock: environment.clock,
            random: environment.random,
            background: environment.background
        )
        let embedded: EmbeddedDatabase = try await EmbeddedDatabase(folder: "/trial", shardCount: 1, environment: memory)
        let trial: LocalEndpoint = LocalEndpoint(place: "the trial run", run: embedded.database.run, close: embedded.close)
        var names: Set<String> = []
        for definition in definitions {
            if names.insert(definition.name.description).inserted {
                try await check(definition, on: trial)
            } else {
                problems.append("\(definition.name): another collection has a name that is equivalent in Unicode")
            }
        }
        try await check(accounts, on: trial)
        try await trial.close()
    }

    private mutating func check(_ definition: CollectionDefinition, on trial: LocalEndpoint) async throws {
        do { try await trial.create(definition) } catch { return problems.append("\(definition.name): \(error.reason)") }
        var supported: CollectionDefinition = definition
        for index in definition.indexes {
            do {
                try await trial.createIndexes([index], on: definition)
            } catch {
                problems.append("the index \(index["name"]?.asString ?? "") of \(definition.name): \(error.reason)")
                supported.indexes.removeAll { $0 == index }
            }
        }
        definitions.append(supported)
        try await trial.drop(definition.name)
    }

    private mutating func check(_ all: Accounts, on trial: LocalEndpoint) async throws {
        do { problems += try await all.merge(into: trial) } catch { return problems.append("\(all.summary): \(error.reason)") }
        for entry in all.entries {
            let isRole: Bool = Accounts.kind(of: entry) == "role"
            guard let created = try await Accounts.find(entry, in: trial, options: ["showPrivileges": .bool(isRole)]) else {
                continue
            }
            if isRole { roles[Accounts.label(of: entry)] = created }
            accounts.entries.append(entry.removing(["roles"]).adding(["roles": created["roles"] ?? []]))
        }
    }
}
