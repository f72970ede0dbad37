// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import CQL
internal import CassandraSSTable
internal import Environment
internal import Model

/// What a Cassandra snapshot says beside its SSTables: which files belong to it, when it was taken, and the table's definition.
struct SnapshotFolder {
    let path: String
    let schema: SnapshotSchema?
    /// When it was taken, in microseconds since 1970; nil without a manifest that says so.
    let time: Int64?
    /// When columns were dropped, in microseconds since 1970.
    private(set) var dropTimes: [String: Int64] = [:]

    init(_ path: String, _ fileSystem: any FileSystem) throws(ImportError) {
        self.path = path
        let manifest = try Self.read(FilePath.join(path, "manifest.json"), fileSystem)
        let created = (try? ExtendedJSON.parse(manifest))?.asDocument?["created_at"]?.asString
        time = created.flatMap { TimestampText.parse(Array($0.utf8)[...]) }.map { $0 &* 1000 }
        let text = try Self.read(FilePath.join(path, "schema.cql"), fileSystem)
        schema = SnapshotSchema(text)
        // Cassandra writes each `ALTER TABLE … DROP column USING TIMESTAMP …` on a line of its own.
        for line in text.split(whereSeparator: \.isNewline) where line.hasPrefix("ALTER TABLE") {
            guard case .alterTable(let alter)? = try? CQLParser.parse(String(line)).statement,
                case .dropColumns(let columns, _, let timestamp?) = alter.change, let time = Int64(timestamp.text)
            else { continue }
            dropTimes.merge(columns.map { ($0.name, time) }, uniquingKeysWith: max)
        }
    }

    /// The id in a path `TABLE-ID/backups` or `TABLE-ID/snapshots/TAG`. A table that is created again gets another folder.
    static func tableID(in path: String) -> String? {
        InputStore.resolved(path).firstMatch(of: #/-([0-9a-f]{32})/(?:backups|snapshots/[^/]+)$/#).map { String($0.1) }
    }

    /// Refuses a partial copy, which lacks rows and may show deleted ones.
    static func checkManifest(in folder: String, _ fileSystem: any FileSystem) throws(ImportError) {
        let manifest = FilePath.join(folder, "manifest.json")
        let text = try read(manifest, fileSystem)
        guard let files = (try? ExtendedJSON.parse(text))?.asDocument?["files"]?.asArray else { return }
        // The files in subfolders belong to secondary indexes.
        for name in files.compactMap(\.asString) where !name.contains("/") {
            let path = FilePath.join(folder, name)
            guard (try? fileSystem.kind(path)) == nil else { continue }
            throw .failure("\(path) is missing; copy the snapshot again, or remove \(manifest) to load the rest")
        }
    }

    /// Refuses a table that has a key column at another position, since SSTables have only the types of their keys.
    ///
    /// - Returns: a warning if the table only has other names for them.
    func compareKey(with table: TableSchema) throws(ImportError) -> String? {
        guard let schema, case .createTable(let created)? = try? CQLParser.parse(schema.createTable).statement,
            let key = created.primaryKeys.first
        else { return nil }
        let source = (key.partitionKey + key.clusteringColumns).map(\.name)
        let target = (table.partitionKey + table.clustering).map(\.name)
        let differing = zip(source, target).filter { $0 != $1 }
        guard !differing.isEmpty else { return nil }
        let difference =
            "the primary key is (\(FieldName.list(source))) in schema.cql, but (\(FieldName.list(target))) in the table"
        guard differing.contains(where: { target.contains($0.0) }) else { return "\(difference); they are matched by position" }
        throw .usage("\(path): \(difference), so their values would be swapped; create the table with Cassandra's key")
    }

    /// A missing file reads as empty.
    static func read(_ path: String, _ fileSystem: any FileSystem) throws(ImportError) -> String {
        do throws(FileError) {
            return String(decoding: try SmallFile(path: path, fileSystem: fileSystem).read(limit: 16 << 20) ?? [], as: UTF8.self)
        } catch {
            throw .failure("\(error)")
        }
    }
}
