// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import CQL
internal import CassandraSSTable
internal import Environment

/// What a Cassandra snapshot says beside its SSTables: which files belong to it, and which columns were dropped.
enum SnapshotFolder {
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

    /// Notes each `ALTER TABLE … DROP column USING TIMESTAMP …`, which Cassandra writes on a line of its own.
    static func readDrops(
        in folder: String,
        _ fileSystem: any FileSystem,
        into destination: inout LoadDestination
    ) throws(ImportError) {
        for line in try read(FilePath.join(folder, "schema.cql"), fileSystem).split(whereSeparator: \.isNewline)
        where line.hasPrefix("ALTER TABLE") {
            guard case .alterTable(let alter)? = try? CQLParser.parse(String(line)).statement,
                case .dropColumns(let columns, _, let timestamp?) = alter.change, let time = Int64(timestamp.text)
            else { continue }
            for column in columns { destination.noteDrop(of: column.name, at: time) }
        }
    }

    /// A missing file reads as empty.
    private static func read(_ path: String, _ fileSystem: any FileSystem) throws(ImportError) -> String {
        do throws(FileError) {
            return String(decoding: try SmallFile(path: path, fileSystem: fileSystem).read(limit: 16 << 20) ?? [], as: UTF8.self)
        } catch {
            throw .failure("\(error)")
        }
    }
}
