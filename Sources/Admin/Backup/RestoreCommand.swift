// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import ArgumentParser
internal import Bytes
internal import ClientOptions
import Environment
import Model

/// `tholos admin restore`.
struct RestoreCommand: ConnectedCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "restore",
        abstract: "Restore a backup into a cluster of any size.",
        discussion: """
            Run it once, against any node. It first verifies the backup's checksums and looks for conflicts, and changes nothing if it \
            finds a problem. Then it creates the missing keyspaces, types, tables, views, indexes and collections, and writes the data to \
            all replicas. To choose another replication, create the keyspace first. If the restore is interrupted, run it again.

            Unless keyspaces are named, a superuser's restore also creates the users and roles that are missing, with their \
            passwords and grants. Existing ones stay as they are.

            EXAMPLES
              tholos admin restore /backups/friday
              tholos admin restore --dry-run /backups/friday shop
            """
    )

    @Argument(help: "The folder that tholos admin backup wrote.", completion: .directory, transform: LocalPath.parse)
    var folder: String

    @Argument(help: ArgumentHelp("The keyspaces or databases. (default: all in the backup)", valueName: "keyspace"))
    var keyspaces: [String] = []

    @Flag(help: "Restore into tables that already contain data. The newer write or deletion wins.")
    var merge: Bool = false

    @Flag(help: "Only check the backup and the cluster.")
    var dryRun: Bool = false

    @OptionGroup var connection: AdminCommand.Connection
    @ParentCommand var parent: AdminCommand

    func run() async throws {
        let (client, progress): (AdminClient, ProgressText) = (try connect(), ProgressText())
        let (report, isWhole): (BackupReport, Bool) = try await showing(progress: { progress.value }) {
            () async throws(AdminError) in
            var state: String?
            do { return try await restore(client, progress, state: &state) } catch { throw AdminError(error, state: state) }
        }
        try report.print(dryRun ? "Checked" : "Restored", "from", asJSON: isJSON)
        if !isWhole { throw ExitCode.failure }
    }

    /// Sets `state` to what a failure would leave.
    ///
    /// Returns false if a unique index had to be dropped.
    private func restore(_ client: AdminClient, _ progress: ProgressText, state: inout String?) async throws -> (BackupReport, Bool)
    {
        let clock: SystemClock = SystemClock()
        let start: UInt64 = clock.monotonicNanoseconds()
        let input: BackupFolder = BackupFolder(path: folder, fileSystem: POSIXFileSystem())
        let (manifest, whole): (BackupManifest, Schema) = try input.open()
        let schema: Schema = try selected(from: whole)
        var report: BackupReport = BackupReport(manifest, schema, folder: folder)
        func forEachBlock(_ verb: String, _ body: (TableSchema, [UInt8]) async throws -> Void) async throws {
            var done: Int = 0
            for table in schema.baseTables {
                var reader: BlockFile.Reader = try input.reader(for: table, in: manifest)
                while let block = try reader.next() {
                    try await body(table, block)
                    progress.value =
                        "\(verb) \(table.title): \((done + reader.offset) * 100 / max(report.bytes, 1)) % of the backup"
                }
                done += reader.offset
            }
            var changes: BlockFile.Reader? = try input.changesReader(in: manifest)
            while let block = try changes?.next() {
                // The others are of keyspaces that are not restored, or of collections that were dropped during the backup.
                let storageID: Model.UUID? = Array(block.prefix(16)).withView { Model.UUID($0) }
                guard let table = storageID.flatMap(schema.table(storageID:)) else { continue }
                try await body(table, Array(block.dropFirst(16)))
                progress.value = "\(verb) the writes made during the backup"
            }
        }
        let id: AdminRequest.Value = .text(manifest.id)
        let identity: [String: AdminRequest.Value] = [
            "id": id, "schema": .encoded { for edit in schema.edits { edit.encode(to: &$0) } },
        ]
        func begin(isDryRun: Bool) async throws -> RestoreStep {
            try await client.call("restoreschema", identity.merging(["merge": .flag(merge), "dry_run": .flag(isDryRun)]) { $1 })
        }
        // Conflicts are found in a moment, while checksums can take an hour.
        var warnings: [String] = try await begin(isDryRun: true).warnings
        var roles: RestoreStep = try await restoreRoles(of: whole, client, isDryRun: true)
        try await forEachBlock("Verifying") { _, _ in }
        var violations: [String] = []
        if !dryRun {
            warnings = try await begin(isDryRun: false).warnings
            state = "The restore is incomplete. Run the command again to complete it."
            try await forEachBlock("Restoring") { table, block in
                let _: RestoreStep = try await client.call(
                    "restorerows",
                    ["id": id, "table": .encoded(table.encode), "block": .encoded { $0.append(block) }]
                )
            }
            // Before the last step, after which a second run would find tables with data.
            roles = try await restoreRoles(of: whole, client, isDryRun: false)
            progress.value = "Building unique indexes"
            violations = (try await client.call("restorefinish", identity) as RestoreStep).warnings
        }
        report.roles = roles.roles ?? []
        report.warnings += warnings + roles.warnings + violations
        report.milliseconds = Int((clock.monotonicNanoseconds() - start) / 1_000_000)
        return (report, violations.isEmpty)
    }

    private func restoreRoles(of schema: Schema, _ client: AdminClient, isDryRun: Bool) async throws(AdminError) -> RestoreStep {
        guard !schema.roles.isEmpty else { return RestoreStep() }
        guard keyspaces.isEmpty else {
            return RestoreStep(warnings: ["the backup's users, roles and grants are not restored, because keyspaces are named"])
        }
        let roles: AdminRequest.Value = .encoded { for role in schema.roles.all { SchemaEdit.putRole(role).encode(to: &$0) } }
        return try await client.call("restoreroles", ["schema": roles, "dry_run": .flag(isDryRun)])
    }

    /// The keyspaces to restore, without the roles.
    private func selected(from schema: Schema) throws(BackupError) -> Schema {
        if let unknown = keyspaces.first(where: { schema.keyspaces[$0] == nil }) {
            throw .wrongFolder("the backup has no keyspace \"\(unknown)\"; it has: \(AnswerText.list(schema.keyspaceNames))")
        }
        let names: Set<String> = Set(keyspaces.isEmpty ? schema.keyspaceNames : keyspaces)
        return Schema(edits: names.flatMap { schema.keyspaces[$0]?.edits ?? [] }, epoch: 0, version: schema.version)
    }
}
