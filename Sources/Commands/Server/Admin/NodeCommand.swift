// SPDX-License-Identifier: Apache-2.0

import Access
import AdminProtocol
import Model

/// A command of the admin port.
struct NodeCommand: Sendable {
    typealias Body = @Sendable (
        AdminArguments, AdminContext
    ) async throws -> any Encodable & Sendable

    /// Whether a command changes anything, which decides the permission on `ALL MBEANS` that it needs.
    enum Effect: Sendable {
        case look, change
        /// It only looks unless this flag is set.
        case changeWith(flag: String)

        func permission(for arguments: AdminArguments) -> Permissions {
            switch self {
            case .look: .select
            case .change: .modify
            case .changeWith(let flag): arguments.flag(flag, default: false) ? [.select, .modify] : .select
            }
        }
    }

    /// The permissions on data that a command needs too, because it shows or writes rows.
    typealias DataNeeds = @Sendable (AdminArguments) -> (permissions: Permissions, resources: [Resource])

    let description: AdminCommandDescription
    let effect: Effect
    let dataNeeds: DataNeeds?
    let run: Body

    init(
        _ name: String,
        _ effect: Effect,
        _ meaning: String,
        _ arguments: [AdminCommandDescription.Argument] = [],
        needs dataNeeds: DataNeeds? = nil,
        _ run: @escaping Body
    ) {
        description = AdminCommandDescription(name: name, meaning: meaning, arguments: arguments)
        self.effect = effect
        self.dataNeeds = dataNeeds
        self.run = run
    }

    /// `permissions` on the keyspaces that the arguments name, or on all if they name none.
    static func onKeyspaces(_ permissions: Permissions) -> DataNeeds {
        { arguments in
            let names: [String] = arguments.texts("keyspaces") + (arguments.text("keyspace").map { [$0] } ?? [])
            return (permissions, names.isEmpty ? [.allKeyspaces] : names.map { .keyspace($0) })
        }
    }

    /// A restore creates tables, changes their options and indexes, and writes rows.
    static let restoring: DataNeeds = { arguments in
        onKeyspaces(arguments.flag("replace", default: false) ? [.create, .alter, .modify, .drop] : [.create, .alter, .modify])(arguments)
    }

    /// Whether it is a step of a backup, and the role `backup`, which may read all keyspaces, is among these.
    func isBackupStep(for privileges: Privileges) -> Bool {
        description.name.hasPrefix("backup") && privileges.takesBackups
    }

    var isBackupOrRestore: Bool { description.name.hasPrefix("backup") || description.name.hasPrefix("restore") }

    /// Every command, by name.
    static let all = (
        MonitoringCommands.all + tableCommands + nodeCommands + clientCommands + measureCommands + clusterCommands + transferCommands
            + hintCommands + snapshotCommands + scrubCommands + BackupCommands.all + OverloadCommands.all
            + ConsoleCommands.all + SettingCommands.all + ClusterReports.commands + FeatureLevelCommands.all
    ).sorted {
        $0.description.name < $1.description.name
    }

    /// Arguments that several have.
    static let keyspace = AdminCommandDescription.Argument(
        "keyspace",
        .text,
        "Only this keyspace. Default: all."
    )
    static let tables = AdminCommandDescription.Argument(
        "tables",
        .texts,
        "Only these tables of the keyspace."
    )
}
