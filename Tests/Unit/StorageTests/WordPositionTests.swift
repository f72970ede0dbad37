// SPDX-License-Identifier: Apache-2.0

import Bytes
import Environment
import Foundation
import Model
import Testing
import Words

@testable import Storage

/// A file gives each word the positions that it has in the text, or says that they are unknown.
@Suite struct WordPositionTests {
    private static let fixture = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
        .appendingPathComponent("fixtures/words-2.sst")
    private static let table = TableSchema(
        id: UUID(high: 1, low: 2),
        keyspace: "k",
        name: "t",
        columns: [
            ColumnSchema(id: 1, name: "p", type: .text, kind: .partitionKey),
            ColumnSchema(id: 2, name: "c", type: .int, kind: .clustering),
            ColumnSchema(id: 3, name: "v", type: .text, kind: .regular),
        ],
        nextColumnID: 4,
        indexes: [
            IndexSchema(
                id: 1,
                name: "i",
                column: 3,
                part: .whole,
                implementation: IndexSchema.fulltextClass,
                options: [ColumnWords.positionsOption: "true", IndexSchema.analysisOption: "2"]
            )
        ],
        nextIndexID: 2
    )

    /// "oak" fills two chunks by its rows, and "elm" ends some by its positions. In one row "elm" is too frequent to have any.
    private static let fixtureTexts: [[String]] = (0..<150).map { row in
        let elmCount: Int = row == 3 ? 1025 : row < 5 ? 1024 : 0
        return Array(repeating: "elm", count: elmCount) + Array(repeating: "ash", count: row % 3) + ["oak"]
    }

    private static func write(_ texts: [[String]], memory: Int = 1 << 28, to fileSystem: MemoryFileSystem) throws {
        let entries: [TestEntry] = texts.enumerated().map { row, words in
            let key: [UInt8] = TestEntries.row(TestEntries.partition("p"), UInt32(row))
            return TestEntry(key: key, value: TestEntries.value(Array(words.joined(separator: " ").utf8)))
        }
        var schema = ByteWriter()
        var options = SSTableWriterOptions()
        table.encode(to: &schema)
        (options.schema, options.table, options.identity, options.postingMemory) = (schema.array, table, 7, memory)
        try fileSystem.createDirectory("/t")
        try writeSSTable(fileSystem, "/t/1", entries, options: options)
    }

    /// Compares the positions of a word in every `step`th row with the texts, and returns the rows where they are unknown.
    private static func unknownRows(of word: String, in texts: [[String]], step: Int = 1, _ files: MemoryFileSystem) throws -> [Int]
    {
        let section = try #require(
            PostingSectionCursor(try SSTableReader.open(fileSystem: files, path: "/t/1"), source: UncachedBlocks())
        )
        let term: [UInt8] = Array(word.utf8).withView { WordTerm.term($0, in: ColumnWords.field) }
        let cursor: WordCursor = try term.withView { try WordCursor(of: $0, in: 1, section) }
        var (found, unknown): ([Int32], [Int]) = (Array(repeating: 0, count: WordPositions.frequencyMax), [])
        for row in stride(from: 0, to: texts.count, by: step) {
            let expected: [Int32] = texts[row].indices.filter { texts[row][$0] == word }.map(Int32.init)
            try cursor.advance(to: row)
            #expect((cursor.posting.ordinal == row ? cursor.posting.frequency : 0) == expected.count)
            guard !expected.isEmpty else { continue }
            if cursor.readPositions(into: &found) { #expect(found.starts(with: expected)) } else { unknown.append(row) }
        }
        return unknown
    }

    /// With `FIXTURES=1` in the environment, a missing fixture is written.
    @Test func version2StaysReadable() throws {
        let fileSystem = MemoryFileSystem()
        try Self.write(Self.fixtureTexts, to: fileSystem)
        if ProcessInfo.processInfo.environment["FIXTURES"] == "1", !FileManager.default.fileExists(atPath: Self.fixture.path) {
            try Data(fileSystem.contents("/t/1")).write(to: Self.fixture)
        }
        for bytes in [try fileSystem.contents("/t/1"), [UInt8](try Data(contentsOf: Self.fixture))] {
            try fileSystem.setContents("/t/1", bytes)
            #expect(SSTableVerifier.verify(fileSystem: fileSystem, path: "/t/1").problems.isEmpty)
            for (word, unknown) in [("oak", []), ("ash", []), ("elm", [3])] {
                #expect(try Self.unknownRows(of: word, in: Self.fixtureTexts, fileSystem) == unknown)
            }
        }
    }

    /// Little memory passes the lists on in many pieces, and the row of many words in parts.
    @Test(arguments: 0..<3) func positionsAreThoseOfTheTexts(seed: UInt64) throws {
        var numbers = SeededNumbers(seed: seed)
        var texts: [[String]] = (0..<200).map { _ in
            let count: Int = Int.random(in: 0..<10, using: &numbers) == 0 ? 300 : 6
            return (0..<count).map { _ in "w\(Int.random(in: 0...Int.random(in: 0..<30, using: &numbers), using: &numbers))" }
        }
        if seed == 0 { texts[60] = ["w0"] + (0..<8000).map { "v\($0)" } + ["w0", "w29"] }
        let fileSystem = MemoryFileSystem()
        try Self.write(texts, memory: seed == 1 ? 1 << 28 : 8192, to: fileSystem)
        #expect(SSTableVerifier.verify(fileSystem: fileSystem, path: "/t/1").problems.isEmpty)
        for (word, step) in [("w0", 1), ("w0", 20), ("w29", 1), ("w29", 3)] {
            #expect(try Self.unknownRows(of: word, in: texts, step: step, fileSystem) == (seed == 0 ? [60] : []))
        }
    }

    /// A node of the first edition must be able to read a phrase, so that has no positions.
    @Test(arguments: [Analyzer.Edition.first, .second]) func aPhraseTravelsWithItsPositions(edition: Analyzer.Edition) throws {
        var query = WordQuery()
        var writer = ByteWriter()
        query.add(phrase: [([5], 1), ([6], 4)], slop: 2, in: [], of: edition)
        query.append(to: &writer)
        var reader = ByteReader(writer.view)
        let read = try WordQuery(from: &reader)
        #expect(read.clauses == query.clauses && reader.isAtEnd)
        #expect(read.leaves.map(\.position) == (edition == .first ? [0, 0] : [1, 4]))
    }
}
