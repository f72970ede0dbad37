// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model
internal import Node

/// What one database's history takes on this node.
package struct HistoryUsage: Sendable {
    package let database: String
    /// In SSTables and memtables.
    package let bytes: Int
    /// In microseconds since 1970; nil while the history is being started.
    package let horizon: Int64?
}

extension DocumentService {
    /// By database name.
    var historyTables: [TableSchema] {
        let schema: Schema = node.schema
        return schema.keyspaceNames.compactMap { TrackedKeyspace($0, in: schema)?.history }
    }

    /// The most bytes of all histories on this node; nil if that is unknown.
    ///
    /// An embedded database does not know the size of its disk, and takes a tenth of the free space.
    package var historySpace: Int? {
        guard settings.historySpace == nil, node.options.isEmbedded else { return settings.historySpace }
        return (try? node.environment.fileSystem.freeSpace(node.options.dataDirectory)).flatMap { $0 > 0 ? $0 / 10 : nil }
    }

    package var changeStreamCount: Int { changeFeeds.streamCount }

    package func historyUsage() async -> [HistoryUsage] {
        let tables: [TableSchema] = historyTables
        guard !tables.isEmpty else { return [] }
        let usage: DiskUsage = await DiskUsage(of: node, only: tables)
        return tables.map {
            HistoryUsage(database: $0.keyspace, bytes: usage.size(of: $0), horizon: History($0.keyspace, in: node.schema)?.horizon)
        }
    }
}
