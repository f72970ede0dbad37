// SPDX-License-Identifier: Apache-2.0

extension Command {
    private static let groups: [[Command]] = [
        ServerCommands.all, SessionCommands.all, DiagnosticCommands.all, UnsupportedCommands.all, OperationCommands.all,
        CatalogCommands.all, StatisticsCommands.all, ReplicaSetCommands.all, ShardingCommands.all,
        LoginCommands.all, UserCommands.all, UserInfoCommands.all, RoleCommands.all, [MergeAccountsCommand.command],

        ReadCommands.all,

        WriteCommands.all, LoadCommands.all, TransactionCommands.all,
        IndexCommands.all, SearchIndexCommands.all,
    ]

    static let all: [Command] = groups.flatMap { $0 }

    static let byName: [String: Command] = all.reduce(into: [:]) { table, command in
        for name in command.names { table[name] = command }
    }

    /// The command that runs a view's pipeline.
    static var aggregate: Command { Aggregate.command }
}
