// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model
internal import Storage

/// A metadata log, manifest, cluster log or commit-log segment of a data folder.
struct LogFile {
    /// In the order of their codes in a stop record.
    private static let kinds: [RecordLogFormat.Kind] = [.metadata, .manifest, .cluster, .commitLog]

    let kind: RecordLogFormat.Kind
    /// The shard of a commit log; 0 for the others.
    var shard = 0
    let number: UInt64

    private var naming: (folder: String, prefix: String, suffix: String) {
        switch kind {
        case .metadata: ("metadata", "metadata-", ".log")
        case .manifest: ("manifest", "MANIFEST-", "")
        case .cluster: ("cluster", "cluster-", ".log")
        case .commitLog: ("commitlog/\(shard)", "commitlog-", ".log")
        case .hints: invariantFailure("hints are not among a folder's logs")
        }
    }

    func folder(in root: String) -> String { "\(root)/\(naming.folder)" }

    func path(in root: String) -> String { "\(folder(in: root))/\(naming.prefix)\(number)\(naming.suffix)" }

    /// The log of a kind with the highest number; nil if there is none.
    static func newest(_ kind: RecordLogFormat.Kind, _ fileSystem: any FileSystem, root: String) throws(FileError) -> LogFile? {
        let (folder, prefix, suffix) = LogFile(kind: kind, number: 0).naming
        let numbers = try fileSystem.names(in: "\(root)/\(folder)").compactMap { name in
            name.hasPrefix(prefix) && name.hasSuffix(suffix) ? UInt64(name.dropFirst(prefix.count).dropLast(suffix.count)) : nil
        }
        return numbers.max().map { LogFile(kind: kind, number: $0) }
    }

    /// The segments of all shards.
    static func commitLogs(_ fileSystem: any FileSystem, root: String) throws(FileError) -> [LogFile] {
        var logs: [LogFile] = []
        for name in try fileSystem.names(in: "\(root)/commitlog") {
            let folder = "\(root)/commitlog/\(name)"
            guard let shard = Int(name), shard >= 0, String(shard) == name, try fileSystem.kind(folder) == .directory else {
                continue
            }
            logs += try CommitLog.segments(fileSystem, directory: folder).map {
                LogFile(kind: .commitLog, shard: shard, number: $0)
            }
        }
        return logs
    }
}

extension LogFile {
    init(from reader: inout ByteReader) throws(MalformedBytes) {
        let kind = Self.kinds[try reader.readCount(max: Self.kinds.count - 1)]
        self.init(kind: kind, shard: try reader.readCount(), number: try reader.readVarint())
    }

    func encode(to writer: inout ByteWriter) {
        writer.appendVarint(Self.kinds.prefix { $0 != kind }.count)
        writer.appendVarint(shard)
        writer.appendVarint(number)
    }
}

/// A folder `DATA/data/KEYSPACE/TABLE-STORAGEID`.
struct TableFolder {
    let path: String

    /// The storage id in the folder's name; nil if it has none.
    var storageID: UUID? {
        let digits = path.suffix(32)
        guard let high = UInt64(digits.prefix(16), radix: 16), let low = UInt64(digits.suffix(16), radix: 16) else { return nil }
        return UUID(high: high, low: low)
    }

    static func all(_ fileSystem: any FileSystem, root: String) throws(FileError) -> [TableFolder] {
        var folders: [TableFolder] = []
        for keyspace in try fileSystem.names(in: "\(root)/data") {
            for name in try fileSystem.names(in: "\(root)/data/\(keyspace)") {
                let path = "\(root)/data/\(keyspace)/\(name)"
                if try fileSystem.kind(path) == .directory { folders.append(TableFolder(path: path)) }
            }
        }
        return folders
    }
}

extension FileSystem {
    /// The names in a folder; none if `path` is not a folder.
    func names(in path: String) throws(FileError) -> [String] { try kind(path) == .directory ? list(path) : [] }

    /// The first of the paths `PATH.1.SUFFIX`, `PATH.2.SUFFIX`, … that is free.
    func freePath(_ path: String, suffix: String) throws(FileError) -> String {
        var number = 1
        while try kind("\(path).\(number)\(suffix)") != nil { number += 1 }
        return "\(path).\(number)\(suffix)"
    }
}
