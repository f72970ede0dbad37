// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Model

/// The SSTables of a backup of files, as its manifest lists them (docs/internals/formats/tools.md).
struct SavedFiles {
    private static let manifestName: String = "manifest.json"

    /// By path: the tokens whose rows belong to the backup.
    private(set) var ranges: [String: [TokenRange]] = [:]
    /// Whether writes were made during the backup. Only with them do its files show one moment.
    let hasLaterWrites: Bool
    /// The moment that it shows, in microseconds since 1970.
    let time: Int64?
    /// A time before any table was read.
    let start: Int64?

    /// Nil unless the folder is a complete backup of files.
    init?(in folder: String, _ fileSystem: any FileSystem) {
        let file: SmallFile = SmallFile(path: FilePath.join(folder, Self.manifestName), fileSystem: fileSystem)
        guard let bytes = try? file.read(limit: 256 << 20),
            let manifest = (try? ExtendedJSON.parse(String(decoding: bytes, as: UTF8.self)))?.asDocument,
            manifest["format"]?.asExactInt64 == 5
        else { return nil }
        let parent: String = FilePath.parent(of: DataFolders.resolved(folder)) ?? "/"
        let pool: String = manifest["pool"]?.asString.map { FilePath.join(parent, "sstables/" + FilePath.name(of: $0)) } ?? folder
        for table in manifest["tables"]?.asDocument ?? Document() {
            for entry in table.value.asDocument?["sstables"]?.asArray?.compactMap(\.asDocument) ?? [] {
                let pairs: [[Int64]] = entry["ranges"]?.asArray?.map { $0.asArray?.compactMap(\.asExactInt64) ?? [] } ?? [[]]
                guard let name = entry["name"]?.asString, pairs.allSatisfy({ $0.count == 2 && $0[0] <= $0[1] }) else { return nil }
                let path: String = FilePath.join(pool, FilePath.name(of: name))
                ranges[path] = (ranges[path, default: []] + pairs.map { TokenRange(Token($0[0]), Token($0[1])) }).sorted {
                    $0.first < $1.first
                }
            }
        }
        hasLaterWrites = manifest["changes"]?.asDocument?["bytes"]?.asExactInt64 ?? 0 > 0
        start = manifest["times"]?.asDocument?["start"]?.asExactInt64
        let created: Int64? = manifest["created"]?.asString.flatMap { TimestampText.parse(ArraySlice($0.utf8)) }
        time = manifest["times"]?.asDocument?["end"]?.asExactInt64 ?? created.map { $0 &* 1000 }
    }

    /// Whether the folder is a backup of any kind. It has a `schema.bin`, as a snapshot does.
    static func isBackup(_ folder: String, _ fileSystem: any FileSystem) -> Bool {
        [manifestName, "INCOMPLETE"].contains { (try? fileSystem.kind(FilePath.join(folder, $0))) != nil }
    }
}
