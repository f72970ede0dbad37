// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Storage
internal import TextFormat

/// The logs of a data folder as a clean stop left them, kept in `DATA/stopped` until the next start.
///
/// A log cannot prove that it was not cut short: the rest looks like a crash. This record can.
/// The format is specified in docs/internals/formats/node.md.
struct StopRecord {
    /// A log that is not as the stop left it.
    struct Damage {
        let kind: RecordLogFormat.Kind
        let error: CorruptionError
    }

    private struct Entry {
        let log: LogFile
        /// The length and the checksum of the part that the log itself states to be durable.
        let length: Int
        let checksum: UInt64
    }

    private static let version: UInt8 = 1

    private let fileSystem: any FileSystem
    private let root: String
    private let file: CheckedFile

    init(_ fileSystem: any FileSystem, root: String) {
        self.fileSystem = fileSystem
        self.root = root
        file = CheckedFile("\(root)/stopped", fileSystem)
    }

    /// Records the logs, which must be closed.
    ///
    /// Only durable bytes and names are recorded, so a power loss after the stop cannot contradict the record.
    /// - Returns: why there is no record, or nil. The next start then recovers as after a crash.
    func write() -> String? {
        var writer = ByteWriter()
        writer.append(Self.version)
        do throws(StorageError) {
            for log in try currentLogs() {
                let contents = try FileContents(fileSystem, path: log.path(in: root))
                let reader = RecordLogReader(path: log.path(in: root), kind: log.kind, segment: log.number, mayBeTorn: true)
                let length = try reader.read(contents.view) { _, _ in }.durable
                guard length > RecordLogFormat.headerSize else { continue }
                log.encode(to: &writer)
                writer.appendVarint(length)
                writer.appendBigEndian(withExtendedLifetime(contents) { Checksum.xxh3(contents.view.prefix(length)) })
            }
        } catch {
            return error.description
        }
        return file.write(writer.view)
    }

    /// The logs that are missing, shortened or changed.
    ///
    /// Empty without a record, as after a crash.
    ///
    /// - Throws: `.corruption` if the record itself is damaged.
    func damagedLogs() throws(StorageError) -> [Damage] {
        let entries = try read()
        // A release that knows no record may have run on the folder since. It has then replayed the commit logs too.
        let replaced = try storing { () throws(FileError) in try replacedKinds(entries) }
        var found: [Damage] = []
        for entry in entries where !replaced.contains(entry.log.kind == .commitLog ? .metadata : entry.log.kind) {
            guard let finding = try compare(entry) else { continue }
            let error = CorruptionError(
                path: entry.log.path(in: root),
                offset: 0,
                expected: "the \(entry.length) bytes that were durable when the node stopped cleanly",
                found: finding,
                advice: advice(entry.log.kind)
            )
            found.append(Damage(kind: entry.log.kind, error: error))
        }
        return found
    }

    var exists: Bool { (try? fileSystem.kind("\(root)/stopped")) != nil }

    /// Removes the record, before the logs change.
    func remove() throws(StorageError) { try storing { () throws(FileError) in try file.remove() } }

    private func currentLogs() throws(StorageError) -> [LogFile] {
        try storing { () throws(FileError) in
            var logs = try LogFile.commitLogs(fileSystem, root: root)
            for kind in [RecordLogFormat.Kind.metadata, .manifest, .cluster] {
                if let newest = try LogFile.newest(kind, fileSystem, root: root) { logs.append(newest) }
            }
            for log in logs { try fileSystem.syncDirectory(log.folder(in: root)) }
            return logs
        }
    }

    private func replacedKinds(_ entries: [Entry]) throws(FileError) -> [RecordLogFormat.Kind] {
        var kinds: [RecordLogFormat.Kind] = []
        for log in entries.map(\.log) where log.kind != .commitLog {
            if let newest = try LogFile.newest(log.kind, fileSystem, root: root), newest.number > log.number {
                kinds.append(log.kind)
            }
        }
        return kinds
    }

    private func read() throws(StorageError) -> [Entry] {
        var entries: [Entry] = []
        var version = Self.version
        let failure = file.read { (reader: inout ByteReader) throws(MalformedBytes) in
            version = try reader.readByte()
            while version == Self.version, !reader.isAtEnd {
                let (log, length) = (try LogFile(from: &reader), try reader.readCount())
                entries.append(Entry(log: log, length: length, checksum: try reader.readBigEndian()))
            }
        }
        let path = "\(root)/stopped"
        if let failure {
            let expected = "the record of a clean stop"
            throw .corruption(
                CorruptionError(path: path, offset: 0, expected: expected, found: "\"\(failure)\"", advice: advice(.manifest))
            )
        }
        guard version == Self.version else {
            throw .unsupported(
                UnsupportedFormatError(path: path, feature: "version \(version)", supported: "version \(Self.version)")
            )
        }
        return entries
    }

    /// What is there instead of the recorded bytes; nil if they are there.
    private func compare(_ entry: Entry) throws(StorageError) -> String? {
        let path = entry.log.path(in: root)
        guard case .file(let size)? = try storing({ () throws(FileError) in try fileSystem.kind(path) }) else { return "no file" }
        guard size >= entry.length else { return "only \(size)" }
        let contents = try FileContents(fileSystem, path: path, prefix: entry.length)
        return withExtendedLifetime(contents) { Checksum.xxh3(contents.view) } == entry.checksum ? nil : "other bytes"
    }

    private func advice(_ kind: RecordLogFormat.Kind) -> String {
        let recover = "'tholos sstable recover \(ShellWords.joined([root]))'"
        let other =
            switch kind {
            case .cluster: "replace the node; if it is its cluster's only node, move \(root)/cluster away and run \(recover)"
            case .commitLog: "run \(recover) to start without the lost writes; in a cluster, replace the node instead"
            default: "run \(recover) to rebuild the manifest and the schema from the SSTables"
            }
        return "nothing was changed; if this folder is an incomplete copy, copy it again, or else \(other); "
            + CorruptionError.oldCopyAdvice
    }
}

/// Runs file operations where storage errors are thrown.
func storing<Value>(_ body: () throws(FileError) -> Value) throws(StorageError) -> Value {
    do throws(FileError) {
        return try body()
    } catch {
        throw .file(error)
    }
}
