// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model
internal import Storage

/// Finds a schema for an SSTable that has lost its own.
enum SchemaSearch {
    /// The newest schema of the intact SSTables in the file's folder if all are of one table, or else the data folder's.
    static func beside(_ path: String, _ fileSystem: any FileSystem) -> SchemaDonor? {
        let folder: String = FilePath.parent(of: path) ?? "."
        let names: [String] = ((try? fileSystem.list(folder)) ?? []).filter { $0.hasSuffix(".sst") }
        if let donor = try? newest(among: names.map { FilePath.join(folder, $0) }, in: folder, fileSystem) { return donor }
        let owner: (root: String, table: TableSchema)? = DataFolders(fileSystem, errors: ReportOutput()).owner(of: folder)
        return owner.map { SchemaDonor(source: FilePath.join($0.root, "metadata"), table: $0.table) }
    }

    /// The newest schema of an SSTable, or of those below a folder.
    static func at(_ path: String, _ fileSystem: any FileSystem) throws -> SchemaDonor {
        try newest(among: try SSTableLocator.files([path], fileSystem: fileSystem), in: path, fileSystem)
    }

    private static func newest(among paths: [String], in place: String, _ fileSystem: any FileSystem) throws -> SchemaDonor {
        var best: (path: String, table: TableSchema, revision: [Int64])?
        var dictionaries: [ZstdDictionary] = []
        for path in paths {
            guard let reader = try? SSTableReader.open(fileSystem: fileSystem, path: path), let table = KeyText(reader).table else {
                continue
            }
            if let other = best?.table, other.id != table.id {
                throw SSTableLocator.Failure(
                    description: "\(place) has SSTables of \(other.qualifiedName) and of \(table.qualifiedName); name one file"
                )
            }
            if let dictionary = reader.dictionary, !dictionaries.contains(where: { $0.id == dictionary.id }) {
                dictionaries.append(dictionary)
            }
            let revision: [Int64] = TableLocator.revision(of: table, in: reader)
            if best?.revision.lexicographicallyPrecedes(revision) ?? true { best = (path, table, revision) }
        }
        guard let best else { throw SSTableLocator.Failure(description: "no intact SSTable with a schema at \(place)") }
        return SchemaDonor(source: best.path, table: best.table, dictionaries: dictionaries)
    }
}
