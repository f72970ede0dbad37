// SPDX-License-Identifier: Apache-2.0

internal import CQL
internal import CassandraSSTable
internal import Environment

/// The schema.cql of a Cassandra snapshot.
///
/// SSTables do not say that a column was dropped; this file does.
enum SnapshotSchema {
    /// Notes each `ALTER TABLE … DROP column USING TIMESTAMP …`, which Cassandra writes on a line of its own.
    static func readDrops(
        in folder: String,
        _ fileSystem: any FileSystem,
        into destination: inout LoadDestination
    ) throws(ImportError) {
        let bytes: [UInt8]?
        do throws(FileError) {
            bytes = try SmallFile(path: FilePath.join(folder, "schema.cql"), fileSystem: fileSystem).read(limit: 16 << 20)
        } catch {
            throw .failure("\(error)")
        }
        for line in String(decoding: bytes ?? [], as: UTF8.self).split(whereSeparator: \.isNewline)
        where line.hasPrefix("ALTER TABLE") {
            guard case .alterTable(let alter)? = try? CQLParser.parse(String(line)).statement,
                case .dropColumns(let columns, _, let timestamp?) = alter.change, let time = Int64(timestamp.text)
            else { continue }
            for column in columns { destination.noteDrop(of: column.name, at: time) }
        }
    }
}
