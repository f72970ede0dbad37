// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

/// Reads the file of `--keys`, without holding its keys in memory.
struct KeyFile {
    struct Lines {
        private static let lengthMax: Int = 4 << 20

        let file: any ReadableFile
        /// Where the next line begins.
        private(set) var offset: Int = 0
        private var number: Int = 0
        private var buffered: ArraySlice<UInt8> = []

        init(file: any ReadableFile) { self.file = file }

        /// Returns the next line without its ending.
        mutating func next() throws -> String? {
            number += 1
            while !buffered.contains(UInt8(ascii: "\n")) {
                guard buffered.count < Self.lengthMax else { throw malformed("a line of at most 4 MiB") }
                var chunk = [UInt8](repeating: 0, count: max(4096, buffered.count))
                let count = try chunk.withUnsafeMutableBytes { try file.read(at: offset + buffered.count, into: $0) }
                if count == 0 { break }
                buffered = ArraySlice(Array(buffered) + chunk[..<count])
            }
            guard !buffered.isEmpty else { return nil }
            let line = buffered.prefix { $0 != UInt8(ascii: "\n") }
            offset += line.count + 1
            buffered = buffered.dropFirst(line.count + 1)
            return String(decoding: line.last == UInt8(ascii: "\r") ? line.dropLast() : line, as: UTF8.self)
        }

        /// Like `next`, but it ends where a crash has cut the file.
        mutating func nextComplete() throws -> String? {
            do { return try next().flatMap { offset <= file.size ? $0 : nil } } catch is ImportError { return nil }
        }

        /// Returns the next key of a table; nil after its last.
        mutating func nextKey(of table: ComparedTable) throws -> ComparedTable.RowKey? {
            while let words = try nextWords(), words[0] != "end" {
                if words[0].hasPrefix("0x") { return try key(in: words, of: table) }
            }
            return nil
        }

        func key(in words: [Substring], of table: ComparedTable) throws -> ComparedTable.RowKey {
            let key = try key(in: words)
            guard table.isValid(key) else { throw malformed("a primary key of \(table.name)") }
            return key
        }

        static func words(of line: String) -> [Substring] { line.prefix { $0 != "#" }.split(whereSeparator: \.isWhitespace) }

        /// Skips comments and empty lines.
        fileprivate mutating func nextWords() throws -> [Substring]? {
            while let line = try next() {
                let words = Self.words(of: line)
                if !words.isEmpty { return words }
            }
            return nil
        }

        fileprivate func key(in words: [Substring]) throws -> ComparedTable.RowKey {
            try words.map { word in
                let digits = word.dropFirst(2).compactMap(\.hexDigitValue)
                guard word.hasPrefix("0x"), digits.count == word.utf8.count - 2, digits.count.isMultiple(of: 2) else {
                    throw malformed("a value such as 0x01ff, got \"\(word.prefix(40))\"")
                }
                return stride(from: 0, to: digits.count, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) }
            }
        }

        fileprivate func nodeIDs(in words: ArraySlice<Substring>) throws -> Set<NodeID> {
            let ids = words.compactMap { UUID(String($0)).map(NodeID.init) }
            guard !ids.isEmpty, ids.count == words.count else { throw malformed("the host ids of a cluster") }
            return Set(ids)
        }

        fileprivate func survey(in words: ArraySlice<Substring>) throws -> SourceSurvey {
            let numbers = words.compactMap { Int64($0) }
            guard (1...2).contains(words.count), numbers.count == words.count, numbers[0] >= 0 else {
                throw malformed("\"scanned\", a number of rows and a write time")
            }
            return SourceSurvey(rowCount: Int(numbers[0]), latestWrite: numbers.dropFirst().first)
        }

        fileprivate func malformed(_ expected: String) -> ImportError {
            .usage("\(file.path), line \(number): expected \(expected); --save-keys writes such a file")
        }
    }

    struct Table {
        /// At its first key.
        let lines: Lines
        var survey: SourceSurvey?
    }

    static let title: String = "tholos-verify-keys 2"
    static let titles: [String] = ["tholos-verify-keys 1", title]

    /// By their fingerprints, the tables whose keys are complete.
    var tables: [Int64: Table] = [:]
    /// The nodes of the compared clusters; empty if the file does not tell.
    private(set) var sourceIDs: Set<NodeID> = []
    private(set) var targetIDs: Set<NodeID> = []
    /// Those of the `PastUndos` when the keys were saved.
    private(set) var undoTimes: Set<Int64> = []

    init(_ path: String, _ fileSystem: any FileSystem) throws {
        guard case .file? = try fileSystem.kind(path) else { throw ImportError.usage("--keys: there is no file \(path)") }
        var lines = Lines(file: try fileSystem.open(path))
        guard let title = try lines.nextWords()?.joined(separator: " ").trimmingPrefix("\u{FEFF}"),
            Self.titles.contains(String(title))
        else {
            throw lines.malformed("\"\(Self.title)\"")
        }
        var start: Table?
        while let words = try lines.nextWords() {
            if words[0] == "table" {
                start = Table(lines: lines)
            } else if words[0] == "source" {
                sourceIDs.formUnion(try lines.nodeIDs(in: words.dropFirst()))
            } else if words[0] == "target" {
                targetIDs.formUnion(try lines.nodeIDs(in: words.dropFirst()))
            } else if words[0] == PastUndos.word {
                undoTimes.formUnion(words.dropFirst().compactMap { Int64($0) })
            } else if words[0] == DeletedKeys.word {
                _ = try lines.key(in: Array(words.dropFirst(2)))
            } else if start == nil {
                throw lines.malformed("\"table\" and its name")
            } else if words[0] == "scanned" {
                start?.survey = try lines.survey(in: words.dropFirst())
            } else if words[0] == "end" {
                guard words.count == 2, let fingerprint = Int64(words[1]), tables[fingerprint] == nil else {
                    throw lines.malformed("\"end\" and the fingerprint of a new table")
                }
                tables[fingerprint] = start.take()
            } else {
                _ = try lines.key(in: words)
            }
        }
    }
}
