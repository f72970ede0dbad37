// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model
internal import ToolSupport

/// Writes the file of `--save-keys`, which gets its name only at the end of the run. So a run can replace the file that it reads.
///
/// docs/internals/formats/tools.md has the format.
final class KeyFileWriter {
    let path: String
    private(set) var keyCount: Int = 0
    /// The lines of `DeletedKeys`.
    private(set) var deletedCount: Int = 0
    private let clusterLines: [String]
    private let fileSystem: any FileSystem
    private var file: (any AppendableFile)?

    var partialPath: String { Self.partialPath(of: path) }

    static func partialPath(of path: String) -> String { path + ".partial" }

    init(_ path: String, source: Set<NodeID>, target: Set<NodeID>, _ fileSystem: any FileSystem) throws {
        self.path = path
        self.fileSystem = fileSystem
        clusterLines = [("source", source), ("target", target)].filter { !$1.isEmpty }.map { side, nodes in
            ([side] + nodes.sorted().map(\.description)).joined(separator: " ")
        }
        guard let kind = try fileSystem.kind(path), kind != .file(size: 0) else { return }
        let title = try SmallFile(path: path, fileSystem: fileSystem).read(limit: KeyFile.title.utf8.count) ?? []
        guard KeyFile.titles.contains(String(decoding: title, as: UTF8.self)) else {
            throw ImportError.usage("--save-keys would replace \(path), which is not a file of keys; name another one")
        }
    }

    deinit { file?.close() }

    func begin(runOf startTime: Int64, after undos: PastUndos, keeping deleted: DeletedKeys) throws {
        try replacePartial {
            try append([Self.runLine(startTime)] + clusterLines + undos.lines)
            try deleted.forEachLine { try append([$0]) }
        }
    }

    /// Takes over the first bytes of an interrupted run's file, and returns whether it has them.
    func resume(runOf startTime: Int64, byteCount: Int) throws -> Bool {
        guard case .file(let size)? = try fileSystem.kind(partialPath), size >= byteCount else { return false }
        var lines = KeyFile.Lines(file: try fileSystem.open(partialPath))
        guard KeyFile.titles.contains(try lines.next() ?? ""), try lines.next() == Self.runLine(startTime) else { return false }
        // The first bytes keep their length, since the state describes this file too until the next checkpoint.
        try replacePartial {
            try append([Self.runLine(startTime)])
            var missing = clusterLines
            while lines.offset < byteCount, let line = try lines.next() {
                try append([line])
                missing.removeAll { $0 == line }
            }
            try append(missing)
            // The rows that were repaired after the checkpoint no longer differ, so the scan would not name them again.
            while let line = try lines.nextComplete() {
                if line.hasPrefix(DeletedKeys.word) { try append([line]) }
            }
        }
        return true
    }

    func begin(_ table: TableName) throws { try append(["table \(TerminalText.escaped(table.description))"]) }

    func add(_ keys: [ComparedTable.RowKey], of table: ComparedTable) throws { try append(keys.map { Self.line($0, of: table) }) }

    /// Durably notes the keys at which a repair is about to delete something.
    func add(deleted keys: [ComparedTable.RowKey], of table: ComparedTable) throws {
        guard !keys.isEmpty else { return }
        let prefix = DeletedKeys.prefix(of: table)
        try append(keys.map { prefix + Self.line($0, of: table) })
        _ = try sync()
    }

    /// Says that the table's keys are complete.
    func endTable(fingerprint: Int64, survey: SourceSurvey?) throws {
        if let survey { try append(["scanned \(survey.rowCount)" + (survey.latestWrite.map { " \($0)" } ?? "")]) }
        try append(["end \(fingerprint)"])
    }

    /// Returns the size of the file.
    func sync() throws -> Int {
        try file?.sync()
        return file?.size ?? 0
    }

    /// - Parameter keepsDeleted: false after the last run, which has checked those keys.
    func finish(keepsDeleted: Bool) throws {
        if !keepsDeleted, deletedCount > 0 {
            var lines = KeyFile.Lines(file: try fileSystem.open(partialPath))
            _ = try lines.next()
            try replacePartial {
                while let line = try lines.next() {
                    if !line.hasPrefix(DeletedKeys.word) { try append([line]) }
                }
            }
        }
        _ = try sync()
        try rename(partialPath, to: path)
    }

    /// Starts the unfinished file again with its title and what `fill` appends. A crash leaves the old or the new one.
    private func replacePartial(_ fill: () throws -> Void) throws {
        file?.close()
        file = nil
        file = try fileSystem.create(partialPath + ".new")
        (keyCount, deletedCount) = (0, 0)
        try append([KeyFile.title])
        try fill()
        _ = try sync()
        try rename(partialPath + ".new", to: partialPath)
    }

    private func rename(_ old: String, to new: String) throws {
        try fileSystem.rename(old, to: new)
        try fileSystem.syncDirectory(FilePath.parent(of: path) ?? ".")
    }

    private static func runLine(_ startTime: Int64) -> String { "# written by the run of \(CatchUp.text(startTime))" }

    private static func line(_ key: ComparedTable.RowKey, of table: ComparedTable) -> String {
        key.map { "0x" + TextDigits.hexadecimal($0) }.joined(separator: " ") + " # " + TerminalText.escaped(table.text(of: key))
    }

    private func append(_ lines: [String]) throws {
        guard !lines.isEmpty else { return }
        keyCount += lines.count { $0.hasPrefix("0x") }
        deletedCount += lines.count { $0.hasPrefix(DeletedKeys.word) }
        try Array((lines.joined(separator: "\n") + "\n").utf8).withView { try file?.append($0) }
    }
}
