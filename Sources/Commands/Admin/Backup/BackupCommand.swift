// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import ArgumentParser
import Environment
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
        abstract: "Back up the schema, data and roles of the whole cluster to a folder or to S3.",
        discussion: """
            Run it once, against any node. The folder is on the machine that runs this command, and holds one copy of each row and \
            document, with timestamps, TTLs and tombstones. The cluster stays online; writes made during the backup may be missing from it, \
            but a transaction is in it as a whole or not at all.

            Unless keyspaces are named, a superuser's backup also holds the users, roles, grants and password verifiers.

            For s3://BUCKET/PREFIX, it reads AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL, or the \
            files in ~/.aws. Run the same command again to resume an interrupted upload.

            EXAMPLES
              tholos admin backup /backups/friday
              tholos admin backup s3://backups/shop-friday shop
            """
    )

    @Argument(
        help: "A new or empty folder or s3:// address, or that of an interrupted backup.",
        completion: .directory,
        transform: BackupLocation.parse
    )
    var folder: String

    @Argument(help: ArgumentHelp("The keyspaces or databases. (default: all)", valueName: "keyspace"))
    var keyspaces: [String] = []

    @Option(help: "How many replicas to read. (default: all, or quorum if some replica does not answer)")
    var consistency: Level?

    @OptionGroup var connection: AdminCommand.Connection
    @ParentCommand var parent: AdminCommand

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
        let output: BackupFolder = BackupFolder(store: try BackupLocation.open(folder))
        var scan: BackupScan = try await BackupScan(keyspaces, at: consistency?.rawValue, from: client, to: output)
        let checkpoint: BackupCheckpoint? = try output.prepare()
        state = "The backup in \(folder) is incomplete. Run the command again."
        try await scan.resume(from: checkpoint)
        try await scan.saveTables(progress)
        let (manifest, schema): (BackupManifest, Schema) = try scan.commit(id: Model.UUID(random: random.next(), random.next()))
        var report: BackupReport = BackupReport(manifest, schema, folder: folder)
        if scan.resumedBytes > 0 {
            report.warnings.append(
                "resumed after \(AnswerText.size(scan.resumedBytes)); writes since \(manifest.created) may be missing from the backup"
            )
        }
        report.warnings += await recordCompletion(client, age: max(clock.secondsSinceEpoch() - scan.started, 0))
        report.milliseconds = Int((clock.monotonicNanoseconds() - start) / 1_000_000)
        return report
    }

    /// Tells the node for its metric, and returns a warning if that fails.
    private func recordCompletion(_ client: AdminClient, age: Int64) async -> [String] {
        do {
            _ = try await client.call(
                AdminRequest(command: "backupdone", arguments: ["keyspaces": .texts(keyspaces), "age": .text(String(age))])
            )
            return []
        } catch {
            // An older node has neither the command nor the metric.
            if case .refused(let failure) = error, failure.kind == .badRequest { return [] }
            return ["the backup is complete, but the node's metrics do not show it: \(error)"]
        }
    }
}
