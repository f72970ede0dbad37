// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import ArgumentParser
internal import Bytes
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
            all replicas. A majority of them is enough; it then says what to repair. To choose another replication, create the \
            keyspace first. If the restore is interrupted, run it again.

            Unless keyspaces or tables are named, a superuser's restore also creates the users and roles that are missing, with their \
            passwords and grants. Existing ones stay as they are.

            EXAMPLES
              tholos admin restore /backups/friday
              tholos admin restore --dry-run s3://backups/friday shop
              tholos admin restore /backups/friday shop.orders --as shop.old_orders
            """
    )

    @Argument(
        help: "The folder or s3:// address that tholos admin backup wrote.",
        completion: .directory,
        transform: BackupLocation.parse
    )
    var folder: String

    @Argument(
        help: ArgumentHelp("Keyspaces or databases, or tables or collections as KEYSPACE.TABLE. (default: all)", valueName: "name")
    )
    var names: [String] = []

    @Option(
        name: .customLong("as"),
        help: ArgumentHelp("A new KEYSPACE or KEYSPACE.TABLE for the one that is named.", valueName: "name")
    )
    var newName: String?

    @Flag(help: "Restore into tables that already contain data. The newer write or deletion wins.")
    var merge: Bool = false

    @Flag(help: "Only check the backup and the cluster.")
    var dryRun: Bool = false

    @OptionGroup var connection: AdminCommand.Connection
    @ParentCommand var parent: AdminCommand

    func validate() throws {
        guard let newName else { return }
        guard names.count == 1 else { throw ValidationError("--as needs exactly one keyspace or table after the backup's folder") }
        let isTable: Bool = RestoreSelection.split(names[0]).table != nil
        let new: (keyspace: String, table: String?) = RestoreSelection.split(newName)
        guard isTable == (new.table != nil), !new.keyspace.isEmpty, new.table != "" else {
            throw ValidationError("--as: expected \(isTable ? "KEYSPACE.TABLE" : "a keyspace") for \(names[0]), got \"\(newName)\"")
        }
    }

    func run() async throws {
        let (client, progress): (AdminClient, ProgressText) = (try connect(), ProgressText())
        let (report, isWhole): (BackupReport, Bool) = try await showing(progress: { progress.value }) {
            () async throws(AdminError) in
            var state: String?
            do { return try await restore(client, progress, state: &state) } catch { throw AdminError(error, state: state) }
        }
        let subject: String? = names.isEmpty ? nil : AnswerText.list(Set(names).sorted()) + (newName.map { " as \($0)" } ?? "")
        try report.print(dryRun ? "Checked" : "Restored", "from", asJSON: isJSON, subject: subject)
        if !isWhole { throw ExitCode.failure }
    }

    /// Sets `state` to what a failure would leave.
    ///
    /// Returns false if a unique index had to be dropped.
    private func restore(_ client: AdminClient, _ progress: ProgressText, state: inout String?) async throws -> (BackupReport, Bool)
    {
        let clock: SystemClock = SystemClock()
        let start: UInt64 = clock.monotonicNanoseconds()
        let input: BackupFolder = BackupFolder(store: try BackupLocation.open(folder))
        let (manifest, whole): (BackupManifest, Schema) = try input.open()
        var selection: RestoreSelection = try RestoreSelection(names, from: whole)
        if let newName { selection.rename(to: newName) { UUID(random: SystemRandom().next(), SystemRandom().next()) } }
        let schema: Schema = selection.restored
        var report: BackupReport = BackupReport(manifest, selection.saved, restoredAs: schema, folder: folder)
        func forEachBlock(_ verb: String, _ body: (TableSchema, [UInt8]) async throws -> Void) async throws {
            try await input.forEachBlock(of: selection.saved, in: manifest, progress: { progress.value = "\(verb) \($0)" }, body)
        }
        // The id marks the tables of an unfinished restore. Another source must not continue it.
        let source: UInt64 = newName == nil ? 0 : Array(names[0].utf8).withView { Checksum.xxh3($0) }
        let mark: UUID? = UUID(manifest.id).map { UUID(high: $0.high, low: $0.low ^ source) }
        let id: AdminRequest.Value = .text(mark?.description ?? manifest.id)
        let identity: [String: AdminRequest.Value] = [
            "id": id, "schema": .encoded { for edit in schema.edits { edit.encode(to: &$0) } },
        ]
        func begin(isDryRun: Bool) async throws -> RestoreStep {
            var arguments: [String: AdminRequest.Value] = identity.merging(["merge": .flag(merge), "dry_run": .flag(isDryRun)]) {
                $1
            }
            if newName != nil { arguments["renamed"] = .flag(true) }
            return try await client.call("restoreschema", arguments)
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
                let step: RestoreStep = try await client.call(
                    "restorerows",
                    ["id": id, "table": .encoded(selection.source(of: table).encode), "block": .encoded { $0.append(block) }]
                )
                warnings += step.warnings.filter { !warnings.contains($0) }
            }
            // Before the last step, after which a second run would find tables with data.
            roles = try await restoreRoles(of: whole, client, isDryRun: false)
            progress.value = "Building unique indexes"
            violations = (try await client.call("restorefinish", identity) as RestoreStep).warnings
        }
        report.roles = roles.roles ?? []
        report.warnings += selection.warnings + warnings + roles.warnings + violations
        report.milliseconds = Int((clock.monotonicNanoseconds() - start) / 1_000_000)
        return (report, violations.isEmpty)
    }

    private func restoreRoles(of schema: Schema, _ client: AdminClient, isDryRun: Bool) async throws(AdminError) -> RestoreStep {
        guard !schema.roles.isEmpty else { return RestoreStep() }
        guard names.isEmpty else {
            return RestoreStep(warnings: [
                "the backup's users, roles and grants are not restored, because keyspaces or tables are named"
            ])
        }
        let roles: AdminRequest.Value = .encoded { for role in schema.roles.all { SchemaEdit.putRole(role).encode(to: &$0) } }
        return try await client.call("restoreroles", ["schema": roles, "dry_run": .flag(isDryRun)])
    }
}
