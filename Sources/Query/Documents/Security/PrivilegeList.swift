// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import BSON
internal import Model

/// Describes permissions as MongoDB's privileges, for `showPrivileges`.
///
/// Connectors look for single actions there, so each role has those that it has in MongoDB, also where Tholos lacks the command.
enum PrivilegeList {
    private static let inspecting: Set<String> = ["collStats", "dbStats", "listCollections", "listIndexes", "listSearchIndexes"]
    private static let reading: Set<String> = ["changeStream", "dbHash", "find", "killCursors", "planCacheRead"]
    private static let writing: Set<String> = ["insert", "remove", "update"]
    private static let indexing: Set<String> = [
        "createIndex", "createSearchIndexes", "dropIndex", "dropSearchIndex", "updateSearchIndex",
    ]
    private static let altering: Set<String> = ["bypassDocumentValidation", "collMod", "validate"]
    private static let defining: Set<String> = indexing.union([
        "convertToCapped", "createCollection", "dropCollection", "renameCollectionSameDB",
    ])
    private static let administering: Set<String> = altering.union([
        "analyze", "compact", "configureQueryAnalyzer", "dropDatabase", "enableProfiler", "planCacheIndexFilter", "planCacheRead",
        "planCacheWrite", "reIndex", "storageDetails",
    ])
    private static let managingUsers: Set<String> = [
        "changeCustomData", "changePassword", "createUser", "dropUser", "grantRole", "revokeRole", "viewRole", "viewUser",
    ]
    private static let managingRoles: Set<String> = ["createRole", "dropRole"]

    /// One privilege for each resource.
    static func of(_ roles: [RoleSchema]) -> [Value] {
        var builtIn = roles.flatMap(\.builtInRoles)
        var others =
            roles.flatMap(\.allActionGrants) + roles.flatMap { $0.grants.sorted { $0.key.path < $1.key.path } }.compactMap(grant)
        if roles.contains(where: \.isSuperuser) {
            builtIn = [BuiltInRole(.dbOwner, database: nil)]
            others = [
                ActionGrant(ActionGrant.monitoring.union(ActionGrant.managing), on: .cluster),
                ActionGrant(["enableSharding", "indexStats", "splitVector"], on: .collections(database: "", name: "")),
            ]
        }
        var merged: [ActionGrant] = []
        for grant in builtIn.flatMap(grants) + others where !grant.actions.isEmpty {
            if let index = merged.firstIndex(where: { $0.scope == grant.scope }) {
                merged[index] = ActionGrant(merged[index].actions.union(grant.actions), on: grant.scope)
            } else {
                merged.append(grant)
            }
        }
        return merged.map(\.value)
    }

    private static func grants(of role: BuiltInRole) -> [ActionGrant] {
        let readWrite = [inspecting, reading, writing, defining, ["compactStructuredEncryptionData"]]
        let userAdmin = [managingUsers, role.database == nil ? managingRoles : []]
        let actions: [Set<String>]
        switch role.kind {
        case .read: actions = [inspecting, reading]
        case .readWrite: actions = readWrite
        case .dbAdmin: actions = [inspecting, defining, administering]
        case .userAdmin: actions = userAdmin
        case .dbOwner: actions = readWrite + userAdmin + [administering]
        case .clusterMonitor, .clusterAdmin, .backup, .restore: return []
        }
        let own = ActionGrant(Set(actions.joined()), on: .collections(database: role.database ?? "", name: ""))
        return role.database == nil ? [own, ActionGrant(["listDatabases"], on: .cluster)] : [own]
    }

    /// A grant of CQL; nil if it is not about data.
    private static func grant(on resource: Resource, _ permissions: Permissions) -> ActionGrant? {
        guard let database = resource == .allKeyspaces ? "" : resource.keyspace else { return nil }
        if case .functions = resource { return nil }
        let collection: String = if case .table(_, let name) = resource { name } else { "" }
        let isDatabase = resource == .allKeyspaces || resource == .keyspace(database)
        let table: [(Permissions, Set<String>)] = [
            (CollectionAction.inspect.permissions, inspecting), (.select, reading), (.modify, writing),
            (.create, ["createCollection"]),
            (.drop, isDatabase ? ["dropCollection", "dropDatabase"] : ["dropCollection"]), (.alter, indexing.union(altering)),
        ]
        let actions = table.filter { !$0.0.isDisjoint(with: permissions) }.flatMap(\.1)
        return ActionGrant(Set(actions), on: .collections(database: database, name: collection))
    }
}
