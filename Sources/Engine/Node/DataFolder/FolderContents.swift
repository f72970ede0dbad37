// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Environment
package import Model
package import Storage

/// The schema and the live SSTables of a data folder, for tools.
///
/// Reading takes no lock and changes nothing, so a node may be running.
package struct FolderContents {
    package let root: String
    package let schema: Schema
    package let liveFiles: [LiveFile]
    /// Whether the folder belongs to a cluster member.
    package let isMember: Bool
    /// Whether writes may be waiting in a commit log: the node is running, or did not stop cleanly.
    package let hasCommitLog: Bool

    /// Reads the folder `root`; nil if it has no manifest or no metadata log.
    ///
    /// A running node may replace a log meanwhile. That throws `.file` with `.notFound`; try again then.
    package init?(_ fileSystem: any FileSystem, root: String, systemSchema: Schema) throws {
        guard try fileSystem.kind("\(root)/manifest/CURRENT") != nil,
            let log = try LogFile.newest(.metadata, fileSystem, root: root)
        else { return nil }
        self.root = root
        liveFiles = try ManifestContents(fileSystem, directory: "\(root)/manifest").liveFiles
        var metadata: MetadataLog.Contents = MetadataLog.Contents(schema: systemSchema)
        try MetadataLog.read(fileSystem, log.folder(in: root), log.number, into: &metadata)
        schema = metadata.schema
        isMember = try fileSystem.kind("\(root)/cluster") != nil
        hasCommitLog = try !LogFile.commitLogs(fileSystem, root: root).isEmpty
    }

    /// The smallest write timestamp in the commit logs, by the storage id of the table.
    ///
    /// A tombstone that is not older than this is kept, because a replay could bring the write back.
    package func oldestLoggedWrites(_ fileSystem: any FileSystem) throws -> [UUID: Int64] {
        var oldest: [UUID: Int64] = [:]
        for folder in Set(try LogFile.commitLogs(fileSystem, root: root).map { $0.folder(in: root) }).sorted() {
            _ = try CommitLog.replay(directory: folder, fileSystem: fileSystem) { _, record in
                let mutation: [UInt8] = record.array
                var tables: Set<UUID> = []
                try? MutationReader.forEachEntry(of: mutation) { table, _, _ in tables.insert(table) }
                for table in tables {
                    let timestamp: Int64? = try? MutationReader.oldestTimestamp(
                        in: MutationReader.entries(of: mutation, for: table)
                    )
                    oldest[table] = min(oldest[table] ?? .max, timestamp ?? .max)
                }
            }
        }
        return oldest
    }

    /// Writes the logs of a new data folder at `root`, so that a node can open the SSTables that `edits` make live.
    package static func create(
        _ environment: Environment,
        root: String,
        schema: Schema,
        systemSchema: Schema,
        edits: [ManifestEdit]
    ) throws(FileError) {
        let log: LogFile = LogFile(kind: .metadata, number: 1)
        let hostID: UUID = UUID(random: environment.random.next(), environment.random.next())
        try environment.fileSystem.createDirectoryDurably(log.folder(in: root))
        try MetadataLog.write(schema, hostID, systemSchema, log.path(in: root), log.number, environment).close()
        try ManifestContents.replace(with: edits, directory: "\(root)/manifest", environment)
    }
}
