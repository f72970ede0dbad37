// SPDX-License-Identifier: Apache-2.0

internal import Arguments
internal import CQL
internal import ClientOptions
internal import Documents
internal import Environment
internal import Model
internal import Node
internal import TextFormat

/// `tholos sstable recover`.
struct RecoverCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "recover",
        abstract: "Rebuild a lost manifest or schema from the SSTables of a data folder.",
        discussion: """
            Use it when a node refuses to start and no complete copy of the folder exists. The node must be stopped. \
            No SSTable is deleted, and a damaged log is kept as *.damaged. The report ends with what the files cannot tell.

            EXAMPLES
              tholos sstable recover --dry-run ./data
              tholos sstable recover ./data
              tholos sstable recover --orphans ./data
            """
    )

    @Argument(help: "The node's data folder.", transform: LocalPath.parse)
    var folder: String

    @Flag(help: "Also make live the SSTables that a start has set aside (*.orphan). Old ones can bring deleted rows back.")
    var orphans = false

    @Flag(help: "Report what would be done, and change nothing.")
    var dryRun = false

    @Flag(help: "Write the report as one JSON object.")
    var json = false

    func run() throws {
        let environment = Environment(
            fileSystem: POSIXFileSystem(),
            clock: SystemClock(),
            random: SystemRandom(),
            background: ManualExecutor()
        )
        let report: FolderRecovery.Report
        do {
            report = try FolderRecovery.run(
                environment,
                root: folder,
                systemSchema: QueryProcessor.systemSchema,
                adoptsOrphans: orphans,
                isDryRun: dryRun
            ) { schema in
                CollectionTables.missingTables(in: schema) { UUID(random: environment.random.next(), environment.random.next()) }
            }
        } catch {
            let errors = ReportOutput(descriptor: 2)
            errors.line("tholos sstable: \(error)")
            errors.flush()
            throw ExitCode(1)
        }
        let output = ReportOutput(descriptor: 1)
        show(report, output)
        output.flush()
    }

    private func show(_ report: FolderRecovery.Report, _ output: ReportOutput) {
        let sections = [
            (key: "damage", title: "Damage:", lines: report.damage),
            (key: "changes", title: "Changes:", lines: report.changes),
            (key: "caveats", title: "What cannot be known:", lines: report.caveats),
        ]
        if json {
            return output.line(.object([("dryRun", .boolean(dryRun))] + sections.map { ($0.key, .array($0.lines.map(JSON.text))) }))
        }
        let verdict =
            switch (report.damage.isEmpty && report.changes.isEmpty, dryRun) {
            case (true, _): "The manifest and the schema of \(folder) are intact."
            case (false, true): "Dry run: nothing was changed."
            case (false, false): "Recovered \(folder)."
            }
        let lines = sections.flatMap { $0.lines.isEmpty ? [] : [$0.title] + $0.lines.map { "  " + $0 } }
        for line in lines + [verdict] { output.line(line) }
    }
}
