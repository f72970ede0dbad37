// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import ToolSupport

/// The keys at which earlier repairs have deleted something, from the lines `deleted` in files of keys.
///
/// A write can reach the source long after its timestamp, as when a queue retries it. In the target, the repair's tombstone then
/// hides it. So these keys pass from file to file, and from a killed run to the next, until the writes have stopped.
struct DeletedKeys {
    /// One table's lines in one file.
    struct Cursor {
        fileprivate var lines: KeyFile.Lines
        fileprivate var count: Int = 0

        mutating func next(of table: ComparedTable) throws -> ComparedTable.RowKey? {
            let prefix = DeletedKeys.prefix(of: table)
            while count > 0, let line = try lines.next() {
                guard line.hasPrefix(prefix) else { continue }
                count -= 1
                return try lines.key(in: Array(KeyFile.Lines.words(of: line).dropFirst(2)), of: table)
            }
            return nil
        }
    }

    static let word: String = "deleted"

    private var files: [any ReadableFile] = []
    /// By the beginning of their lines.
    private var tables: [String: [Cursor]] = [:]

    /// Opens those of the files that exist, and their unfinished successors. It can still read them once they are replaced.
    init(in paths: [String], _ fileSystem: any FileSystem) throws {
        for path in Set(paths).sorted().flatMap({ [$0, KeyFileWriter.partialPath(of: $0)] }) {
            guard case .file? = try fileSystem.kind(path) else { continue }
            let file = try fileSystem.open(path)
            var cursors: [String: Cursor] = [:]
            var lines = KeyFile.Lines(file: file)
            var start = lines
            while let line = try lines.nextComplete() {
                if line.hasPrefix(Self.word) {
                    let prefix = line.split(separator: " ", maxSplits: 2).prefix(2).map { $0 + " " }.joined()
                    cursors[prefix, default: Cursor(lines: start)].count += 1
                }
                start = lines
            }
            if !cursors.isEmpty { files.append(file) }
            for (prefix, cursor) in cursors { tables[prefix, default: []].append(cursor) }
        }
    }

    /// How a table's lines begin. Only the name and the primary key count, so the keys outlast an added column.
    static func prefix(of table: ComparedTable) -> String {
        "\(word) \(CassandraVerification.hash([[table.name.description], table.keys.map(\.definition)])) "
    }

    func cursors(of table: ComparedTable) -> [Cursor] { tables[Self.prefix(of: table)] ?? [] }

    func forEachLine(_ body: (String) throws -> Void) throws {
        var seen = SeenValues()
        for file in files {
            var lines = KeyFile.Lines(file: file)
            while let line = try lines.nextComplete() {
                if line.hasPrefix(Self.word), seen.insert(line) { try body(line) }
            }
        }
    }
}

/// Drops repeated values in bounded memory. Beyond the first million, it lets repetitions pass.
struct SeenValues {
    private var hashes: Set<Int> = []

    /// Returns whether the value is new.
    mutating func insert(_ value: some Hashable) -> Bool {
        hashes.count < 1_000_000 ? hashes.insert(value.hashValue).inserted : !hashes.contains(value.hashValue)
    }
}

/// The keys that a run with `--keys` checks in one table.
struct ListedKeys {
    let survey: SourceSurvey?
    private var saved: KeyFile.Lines?
    private var deleted: [DeletedKeys.Cursor]
    /// Nil if no key can be in both lists.
    private var seen: SeenValues?

    init(_ table: KeyFile.Table, deleted: [DeletedKeys.Cursor]) {
        (survey, saved, self.deleted) = (table.survey, table.lines, deleted)
        seen = deleted.isEmpty ? nil : SeenValues()
    }

    /// Returns nil at the end.
    @inline(never)  // The optimizer of Swift 6.3 crashes when it inlines this loop into an asynchronous caller.
    mutating func nextBatch(of table: ComparedTable, atMost count: Int) throws -> [ComparedTable.RowKey]? {
        var batch: [ComparedTable.RowKey] = []
        while batch.count < count, let key = try nextOfAnyList(of: table) {
            if seen?.insert(key) != false { batch.append(key) }
        }
        return batch.isEmpty ? nil : batch
    }

    private mutating func nextOfAnyList(of table: ComparedTable) throws -> ComparedTable.RowKey? {
        if let key = try saved?.nextKey(of: table) { return key }
        saved = nil
        while !deleted.isEmpty {
            if let key = try deleted[0].next(of: table) { return key }
            deleted.removeFirst()
        }
        return nil
    }
}
