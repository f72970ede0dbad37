// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import ClientOptions
import Environment
import Foundation
import Model

/// `tholos admin backup`.
struct BackupCommand: ConnectedCommand {
    enum Level: String, ExpressibleByArgument, CaseIterable {
        case all, quorum, one
        case localQuorum = "local_quorum"
        case localOne = "local_one"

        init?(argument: String) { self.init(rawValue: argument.lowercased()) }
    }

    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "backup",
        abstract: "Back up the schema, data and roles of the whole cluster to a folder.",
        discussion: """
            Run it once, against any node. The folder is on the machine that runs this command, and holds one copy of each row and \
            document, with timestamps, TTLs and tombstones. The cluster stays online; writes made during the backup may be missing from it, \
            but a transaction is in it as a whole or not at all.

            Unless keyspaces are named, a superuser's backup also holds the users, roles, grants and password verifiers.

            EXAMPLES
              tholos admin backup /backups/friday
              tholos admin backup /backups/shop-friday shop
            """
    )

    @Argument(help: "A new or empty folder, or that of an interrupted backup.", completion: .directory, transform: LocalPath.parse)
    var folder: String

    @Argument(help: ArgumentHelp("The keyspaces or databases. (default: all)", valueName: "keyspace"))
    var keyspaces: [String] = []

    @Option(help: "How many replicas to read. Lower it if a node is down.")
    var consistency: Level = .all

    @OptionGroup var connection: AdminCommand.Connection
    @ParentCommand var parent: AdminCommand

    func validate() throws {
        if folder.isEmpty { throw ValidationError("the folder's name is empty") }
    }

    func run() async throws {
        let (client, progress): (AdminClient, ProgressText) = (try connect(), ProgressText())
        let report: BackupReport = try await showing(progress: { progress.value }) { () async throws(AdminError) in
            var state: String?
            do { return try await write(client, progress, state: &state) } catch { throw AdminError(error, state: state) }
        }
        try report.print("Backed up", "to", asJSON: isJSON)
    }

    /// Sets `state` to what a failure would leave.
    private func write(_ client: AdminClient, _ progress: ProgressText, state: inout String?) async throws -> BackupReport {
        let (clock, random): (SystemClock, SystemRandom) = (SystemClock(), SystemRandom())
        let start: UInt64 = clock.monotonicNanoseconds()
        let created: String = Date(timeIntervalSince1970: Double(clock.secondsSinceEpoch())).formatted(.iso8601)
        let output: BackupFolder = BackupFolder(path: folder, fileSystem: POSIXFileSystem())
        var scan: BackupScan = try await BackupScan(keyspaces, at: consistency.rawValue, from: client, to: output)
        let lock: any FileLock = try output.prepare()
        defer { lock.close() }
        state = "The backup in \(folder) is incomplete. Run the command again."
        try await scan.saveTables(progress)
        let (manifest, schema): (BackupManifest, Schema) = try scan.commit(
            id: Model.UUID(random: random.next(), random.next()),
            created: created
        )
        var report: BackupReport = BackupReport(manifest, schema, folder: folder)
        report.milliseconds = Int((clock.monotonicNanoseconds() - start) / 1_000_000)
        return report
    }
}
