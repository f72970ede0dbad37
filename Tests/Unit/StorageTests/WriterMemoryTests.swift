// SPDX-License-Identifier: Apache-2.0

import Bytes
import Environment
import Model
import Testing

@testable import Storage

/// What grows with the rows of an SSTable keeps within the memory that it is given.
@Suite struct WriterMemoryTests {
    private static let entries = (0..<30_000).map { ByteTerms.key("\($0)") }.sorted { $0.lexicographicallyPrecedes($1) }
        .map { TestEntry(key: $0, value: TestEntries.value([1])) }

    @Test func hashesThatDoNotFitGiveTheSameFile() throws {
        let fileSystem = MemoryFileSystem()
        try fileSystem.createDirectory("/t")
        try writeSSTable(fileSystem, "/t/whole", Self.entries)
        var options = SSTableWriterOptions()
        options.postingMemory = SSTableFormat.filterPageCount
        let writer = try SSTableWriter(fileSystem: fileSystem, path: "/t/spilled", options: options)
        for entry in Self.entries {
            try entry.key.withView { key in try entry.value.withView { try writer.add(key: key, value: $0) } }
        }
        #expect(try fileSystem.contents("/t/spilled.hashes.tmp").count > 8 * 28_000)
        _ = try writer.finish()
        #expect(try fileSystem.contents("/t/spilled") == fileSystem.contents("/t/whole"))
        #expect(try fileSystem.list("/t") == ["spilled", "whole"])
        let filter = try #require(try SSTableReader.open(fileSystem: fileSystem, path: "/t/spilled").filterShape)
        #expect(filter.count > 2 * options.postingMemory)
    }

    @Test func filtersBeyondTheBoundAreReadInPages() throws {
        let fileSystem = MemoryFileSystem()
        let entries = Array(Self.entries.prefix(2000))
        try writeSSTable(fileSystem, "1", entries)
        let size = try #require(try SSTableReader.open(fileSystem: fileSystem, path: "1").filterShape).count
        let filters = ResidentFilters(sizeMax: 2 * size)
        var readers = try (0..<3).map { _ in try SSTableReader.open(fileSystem: fileSystem, path: "1", filters: filters) }
        #expect(readers.map { $0.residentFilter != nil } == [true, true, false])
        for entry in entries.prefix(50) {
            #expect(
                try entry.key.withView { try readers[2].mayContain(partition: Key.partition(of: $0), through: UncachedBlocks()) }
            )
        }
        readers.removeFirst()
        #expect(filters.size == size)
    }

    @Test func rowsBeyondTheAddressTableGetNoAddress() {
        var table = AddressTable(rowCount: 1000, memory: 2400)
        let keys = Self.entries.prefix(1000).map(\.key)
        for (offset, key) in keys.enumerated() {
            key.withView { table.insert(RowAddress(blockOffset: 32, entryOffset: offset), of: $0) }
        }
        // A later row with the same token still takes the address from an earlier one.
        (keys[0] + [1]).withView { table.insert(RowAddress(blockOffset: 32, entryOffset: 7), of: $0) }
        let expected = keys.indices.map { (1..<100).contains($0) ? RowAddress(blockOffset: 32, entryOffset: $0) : .none }
        let found = keys.map { key in key.withView { table.address(of: $0) } }
        #expect(found == expected)
    }
}
