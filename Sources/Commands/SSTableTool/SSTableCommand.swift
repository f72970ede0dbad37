// SPDX-License-Identifier: Apache-2.0

package import Arguments
internal import Bytes
internal import ClientOptions
internal import Environment

/// `tholos sstable`: looks into SSTables, with or without a node that runs.
package struct SSTableCommand: ParsableCommand {
    package static let configuration = CommandConfiguration(
        commandName: "sstable",
        abstract: "Inspect, query, verify and salvage SSTables.",
        discussion: """
            Each PATH is an SSTable, or a folder that is searched for *.sst files: a table's folder, a keyspace's, or a \
            node's data folder, which names of tables may follow. \
            Files are only read, so the node may be running. The exception is 'recover', which \
            repairs the data folder of a stopped node. 'dump' and 'info' also read the SSTables of Cassandra.

            EXAMPLES
              tholos sstable ls ./data
              tholos sstable dump --key JFK --limit 10 ./data demo.flights
              tholos sstable query "SELECT count(*) FROM demo.flights" ./data
              tholos sstable top ./data
              tholos sstable why-kept ./data/data/demo
              tholos sstable verify ./data && echo ok
              tholos sstable salvage --output saved.sst 0000000001.sst

            EXIT CODES
              0  success
              1  a file is damaged or unreadable
              2  wrong arguments
            """,
        subcommands: [
            List.self, Info.self, DumpCommand.self, QueryCommand.self, TopCommand.self, WhyKeptCommand.self,
            DiagramCommand.self, SchemaCommand.self, Verify.self, Salvage.self, RecoverCommand.self,
        ]
    )

    package init() {}

    /// What every subcommand takes.
    struct Common: ParsableArguments {
        @Argument(help: "SSTables, or folders to search for them. Names of tables may follow a data folder.", transform: LocalPath.parse)
        var paths: [String]

        @Flag(help: "Print one JSON object per line.")
        var json = false

        /// The folders of the named collections' hidden tables.
        var hiddenPaths: [String] = []

        var allPaths: [String] { paths + hiddenPaths }

        /// The paths for a listing. Scripts count and add up the lines of JSON, so that only names the hidden tables.
        func listedPaths() -> [String] { json ? pathsNamingHidden() : allPaths }

        func pathsNamingHidden() -> [String] {
            let note = "note: unique indexes and other hidden tables are left out; to see them, add "
            let folders = hiddenPaths.map { "'\($0)'" }.joined(separator: " ")
            if !hiddenPaths.isEmpty { ReportOutput(descriptor: 2).note(note + folders) }
            return paths
        }

        mutating func validate() throws {
            let found = try TableArguments.paths(paths, POSIXFileSystem())
            paths = found.paths
            hiddenPaths += found.hidden
        }

        /// Does `body` with the files that are meant; ends the process when a path means none, or can't be read.
        func run(
            on paths: [String],
            withSnapshots: Bool = true,
            allowsNone: Bool = false,
            _ body: (_ files: [String], any FileSystem, ReportOutput) -> Bool
        ) throws {
            let fileSystem = POSIXFileSystem()
            let files = try TableRun.reportingErrors {
                try SSTableLocator.files(paths, fileSystem: fileSystem, withSnapshots: withSnapshots, allowsNone: allowsNone)
            }
            let output = ReportOutput(descriptor: 1)
            let isSound = body(files, fileSystem, output)
            output.flush()
            if !isSound { throw ExitCode(1) }
        }
    }

    struct Info: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Show the statistics of each file: key range, sizes, timestamps and tombstones.",
            discussion: """
                EXAMPLES
                  tholos sstable info 0000000001.sst
                  tholos sstable info --json ./data | jq '{file, rows, tombstones}'
                """
        )
        @OptionGroup var common: Common

        func run() throws {
            if let report = try CassandraReport(common) { return try report.info() }
            try common.run(on: common.listedPaths()) { files, fileSystem, output in
                InfoReport(fileSystem: fileSystem, output: output, isJSON: common.json).run(files)
            }
        }
    }

    struct List: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "ls",
            abstract: "List files with their sizes, rows and tombstones.",
            discussion: """
                Snapshots are skipped, because they share files with the tables. To list a snapshot, name its folder.

                EXAMPLES
                  tholos sstable ls ./data
                  tholos sstable ls --json ./data | jq -r 'select(.tombstones > 1000) | .file'
                """
        )
        @OptionGroup var common: Common

        func run() throws {
            try common.run(on: common.listedPaths(), withSnapshots: false) { files, fileSystem, output in
                ListReport(fileSystem: fileSystem, output: output, isJSON: common.json).run(files)
            }
        }
    }

    struct Verify: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Check the checksums, key order, index, filter and statistics of files.",
            discussion: """
                In a data folder or a snapshot, a missing SSTable is damage too.

                EXAMPLES
                  tholos sstable verify ./data && echo ok
                  tholos sstable verify --json ./data | jq -c 'select(.sound | not)'
                """
        )
        @OptionGroup var common: Common

        func run() throws {
            let missing = try TableRun.reportingErrors { try MissingFiles(below: common.allPaths, POSIXFileSystem()).problems }
            try common.run(on: common.allPaths, allowsNone: !missing.isEmpty) { files, fileSystem, output in
                var report = VerifyReport(
                    fileSystem: fileSystem,
                    output: output,
                    isJSON: common.json,
                    clock: SystemClock()
                )
                report.missing = missing
                return report.run(files)
            }
        }
    }

    struct Salvage: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Copy the readable rows of a damaged file, and list the lost keys.",
            discussion: """
                Without --output it only reports. The damaged file is never changed. On a running node, use \
                'tholos admin scrub' instead.

                Only damaged data blocks lose rows; a damaged index, filter or footer loses none. A truncated file \
                has lost its schema, which is then taken from an intact SSTable in the same folder.

                To use the new file, stop the node, move the damaged file out of the data folder, and move the new \
                one to its path. In a cluster, run 'tholos admin repair --full' afterwards. Without other replicas, \
                older versions of the lost rows may reappear.

                EXAMPLES
                  tholos sstable salvage 0000000001.sst
                  tholos sstable salvage --output saved.sst 0000000001.sst
                  tholos sstable salvage --schema-from good.sst --output new.sst cut.sst
                  tholos sstable salvage --json ./data | jq -c 'select(.sound | not) | .lost[]'
                """
        )
        @OptionGroup var common: Common

        @Option(help: ArgumentHelp("Write the readable rows to this new file.", valueName: "path"), transform: LocalPath.parse)
        var output: String?

        @Option(
            help: ArgumentHelp(
                "An intact SSTable of the same table, or a folder of them, for a file that has lost its schema.",
                valueName: "path"
            ),
            transform: LocalPath.parse
        )
        var schemaFrom: String?

        func run() throws {
            let donor = try TableRun.reportingErrors { try schemaFrom.map { try SchemaSearch.at($0, POSIXFileSystem()) } }
            try common.run(on: common.allPaths) { files, fileSystem, report in
                SalvageReport(
                    fileSystem: fileSystem,
                    output: report,
                    isJSON: common.json,
                    target: output,
                    identity: SystemRandom().next(),
                    donor: donor
                ).run(files)
            }
        }

        func validate() throws {
            guard let output else { return }
            guard common.paths.count == 1 else {
                throw ValidationError("--output needs exactly one input file, got \(common.paths.count)")
            }
            let fileSystem = POSIXFileSystem()
            // What can't be read isn't a wrong argument: `run` says so.
            guard (try? fileSystem.kind(common.paths[0])) != .directory else {
                throw ValidationError("--output needs one input file, not a folder")
            }
            guard try fileSystem.kind(output) == nil else {
                throw ValidationError("\(TerminalText.escaped(output)) already exists; name a new file")
            }
        }
    }
}
