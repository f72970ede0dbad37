// SPDX-License-Identifier: Apache-2.0

import Bytes
import ColumnCodec
import Environment
import Model
import TestEffort
import Testing

@testable import Storage

@Suite struct ColumnCodecTests {
    private let fileSystem = MemoryFileSystem()

    private func write(
        _ entries: [TestEntry],
        of table: TableSchema,
        to path: String,
        hasColumns: Bool = true
    ) throws -> SSTableReader {
        var options = SSTableWriterOptions()
        (options.table, options.schema) = (table, SSTableFixture.encoded(table))
        if hasColumns { options.columns = ColumnOptions(table, level: nil, isLasting: true) }
        try writeSSTable(fileSystem, path, entries, options: options)
        return try SSTableReader.open(fileSystem: fileSystem, path: path)
    }

    private func read(_ reader: SSTableReader) throws -> [TestEntry] {
        let cursor = SSTableCursor(reader, source: UncachedBlocks())
        var entries: [TestEntry] = []
        try cursor.seekToFirst()
        while cursor.isValid {
            entries.append(TestEntry(key: cursor.key.array, value: cursor.value.array))
            try cursor.next()
        }
        return entries
    }

    /// Each block is encoded here, also one that a file would leave to LZ4.
    @Test(arguments: 0..<UInt64(Effort.seeds(48))) func everyBlockDecodesToItself(seed: UInt64) throws {
        var samples = ColumnSamples(seed: seed, isCollection: seed % 4 == 3, oddness: [0, 60, 5][Int(seed / 4 % 3)])
        let entries = samples.entries(300)
        let plain = try write(entries, of: samples.table, to: "plain", hasColumns: false)
        let encoder = ColumnEncoder(TableLayout(samples.table))
        var stored = ByteWriter()
        var payload = ByteWriter()
        var splitCount = 0
        for handle in plain.sampleHandles(count: 1000) {
            let block = try plain.readBlock(handle, scratch: &stored)
            defer { extendLifetime(block) }
            guard encoder.split(block.view, arePostings: false) else { continue }
            splitCount += 1
            payload.removeAll()
            encoder.append(to: &payload, level: 1, dictionary: nil)
            #expect(encoder.decodes(payload.view, to: block.view, dictionary: nil))
            #expect(!encoder.decodes(payload.view.prefix(payload.count - 1), to: block.view, dictionary: nil))
        }
        #expect(splitCount > 0)
        let reader = try write(entries, of: samples.table, to: "columns")
        #expect(try read(reader) == entries)
        #expect(reader.statistics.columns.mismatchCount == 0)
        #expect(SSTableVerifier.verify(fileSystem: fileSystem, path: "columns").problems == [])
    }

    @Test(arguments: [false, true]) func regularRowsShrink(isCollection: Bool) throws {
        var samples = ColumnSamples(seed: 9, isCollection: isCollection, oddness: 0)
        let entries = samples.entries(4000)
        let plain = try write(entries, of: samples.table, to: "plain", hasColumns: false)
        let reader = try write(entries, of: samples.table, to: "columns")
        #expect(try read(reader) == entries)
        #expect(3 * reader.count < 2 * plain.count && reader.version.minor == 7 && plain.version.minor < 7)
        #expect((reader.dictionary != nil) == isCollection)
        // Compaction weighs a file as if it had no columns.
        #expect(abs(reader.count + reader.statistics.columns.savedSize - plain.count) < plain.count / 3)
        let survey = ColumnSurvey(reader, of: samples.table, blockCount: 20)
        #expect(survey.sections.reduce(0) { $0 + $1.size } == reader.count)
        #expect(abs(survey.columns.reduce(0) { $0 + $1.size } - reader.statistics.storedCount) < reader.statistics.storedCount / 50)
        #expect(ColumnSurvey(plain, of: samples.table, blockCount: 20).columnRatio < 0.7)
    }

    @Test func randomValuesKeepTheirCodec() throws {
        var random = SeededNumbers(seed: 1)
        let entries = (0..<300).map { number in
            let value = TestEntries.value((0..<900).map { _ in UInt8(truncatingIfNeeded: random.next()) })
            return TestEntry(key: ByteTerms.key("\(number)"), value: value)
        }
        let table = ColumnSamples(seed: 3, isCollection: true, oddness: 0).table
        let reader = try write(entries.sorted { $0.key.lexicographicallyPrecedes($1.key) }, of: table, to: "1")
        #expect(reader.statistics.columns == ColumnStatistics() && reader.dictionary == nil)
    }

    @Test(arguments: [false, true]) func theLossOfTheEndCostsOnlyItsRows(isCollection: Bool) throws {
        var samples = ColumnSamples(seed: 9, isCollection: isCollection, oddness: 0)
        let entries = samples.entries(4000)
        let reader = try write(entries, of: samples.table, to: "1")
        func salvage(_ bytes: [UInt8], to path: String) throws -> [TestEntry] {
            try fileSystem.setContents("damaged", bytes)
            _ = SSTableSalvager.salvage(fileSystem: fileSystem, path: "damaged", to: path, identity: 1)
            return try read(SSTableReader.open(fileSystem: fileSystem, path: path))
        }
        let bytes = try fileSystem.contents("1")
        let sections = reader.sections.filter { $0.id != SectionID.region.rawValue }.map(\.offset)
        for place in sections + [bytes.count - 20] {
            var damaged = bytes
            damaged[place + 2] ^= 1
            #expect(try salvage(damaged, to: "at \(place)") == entries)
        }
        let last = try #require(reader.sampleHandles(count: 1000).last)
        let saved = try salvage(Array(bytes[..<last.offset]), to: "cut")
        #expect(saved.count > entries.count * 9 / 10 && entries.starts(with: saved))
    }

    @Test func damageCostsOneBlock() throws {
        var samples = ColumnSamples(seed: 9, isCollection: false, oddness: 0)
        let entries = samples.entries(4000)
        let reader = try write(entries, of: samples.table, to: "1")
        var bytes = try fileSystem.contents("1")
        bytes[reader.sampleHandles(count: 1000)[3].offset + 20] ^= 1
        try fileSystem.setContents("damaged", bytes)
        #expect(throws: StorageError.self) { try read(SSTableReader.open(fileSystem: fileSystem, path: "damaged")) }
        _ = SSTableSalvager.salvage(fileSystem: fileSystem, path: "damaged", to: "saved", identity: 1)
        let saved = try read(SSTableReader.open(fileSystem: fileSystem, path: "saved"))
        #expect((1...2 * entries.count / reader.statistics.dataBlockCount).contains(entries.count - saved.count))
        #expect(Set(saved.map { $0.key + $0.value }).isSubset(of: entries.map { $0.key + $0.value }))
    }
}
