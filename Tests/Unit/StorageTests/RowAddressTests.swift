// SPDX-License-Identifier: Apache-2.0

import Bytes
import Environment
import Model
import Testing

@testable import Storage

@Suite("Addresses of rows in postings")
struct RowAddressTests {
    enum Origin: CaseIterable {
        case memtable, sort, temporaryFiles
    }

    private static let entries: [TestEntry] = (100..<300).map {
        TestEntry(key: ByteTerms.key("\($0)"), value: TestEntries.value([UInt8($0 - 100)], timestamp: 5))
    }

    private let files: MemoryFileSystem = MemoryFileSystem()

    private func makeStore(_ sstables: [LiveSSTable] = [], cacheSize: Int = 1 << 20) -> TableStore {
        TableStore(
            schema: ByteTerms.table,
            sstables: sstables,
            blocks: ShardBlocks(cache: BlockCache(capacity: cacheSize)),
            memtableCapacity: 1 << 20,
            indexLimits: IndexLimits(),
            extractors: ByteTerms.factory,
            tokens: [.all]
        )
    }

    private func write(_ origin: Origin, writesAddresses: Bool = true) throws -> SSTableReader {
        var options = SSTableWriterOptions()
        options.schema = SSTableFixture.encoded(ByteTerms.table)
        options.table = ByteTerms.table
        options.termExtractors = ByteTerms.factory
        options.codec = .none
        options.blockCount = 256
        options.writesAddresses = writesAddresses
        if origin == .temporaryFiles { options.postingMemory = 4096 }
        let writer = try SSTableWriter(fileSystem: files, path: "1", options: options)
        let store = makeStore()
        defer { extendLifetime(store) }
        if origin == .memtable {
            for entry in Self.entries { try store.apply(entry) }
            writer.adopt(try #require(store.active?.postings), rowCount: Self.entries.count)
        }
        for entry in Self.entries.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
            try entry.key.withView { key in try entry.value.withView { try writer.add(key: key, value: $0) } }
        }
        _ = try writer.finish()
        #expect(SSTableVerifier.verify(fileSystem: files, path: "1").problems == [])
        return try SSTableReader.open(fileSystem: files, path: "1")
    }

    private func scan(_ store: TableStore) throws -> [TestEntry] {
        var scan = OrderedScan(index: 1)
        scan.rowsMax = 1000
        guard case .page(let page) = try OrderedIndexCursor(scan, tokens: [.all], now: 9).read(store) else { return [] }
        defer { extendLifetime(page) }
        return page.rows.map { TestEntry(key: $0.key.array, value: $0.fragment.array) }
    }

    @Test(arguments: Origin.allCases, [true, false])
    func aCachedRowNeedsNoIndexBlock(origin: Origin, writesAddresses: Bool) throws {
        let reader = try write(origin, writesAddresses: writesAddresses)
        #expect(reader.version.minor == (writesAddresses ? 5 : 4))
        let store = makeStore([LiveSSTable(number: 1, reader: reader)])
        #expect(try scan(store) == Self.entries)
        let before = store.blocks.seen.blocks
        #expect(try scan(store) == Self.entries)
        let blocksOfPostings = store.blocks.seen.blocks - before - Self.entries.count * (writesAddresses ? 1 : 2)
        #expect((1...4).contains(blocksOfPostings))
    }

    private func read(_ cursor: OrderedIndexCursor, _ store: TableStore) throws -> IndexPage {
        guard case .page(let page) = try cursor.read(store) else { return IndexPage() }
        return page
    }

    @Test func aMemtableIsSearchedOnlyForRowsThatWereWrittenAgain() throws {
        let store = makeStore()
        var expected = Self.entries
        func countAddressed() throws -> Int {
            #expect(try scan(store) == expected)
            let cursor = OrderedIndexCursor(OrderedScan(index: 1), tokens: [.all], now: 9)
            _ = try cursor.read(store)
            return cursor.addressedCount
        }
        for entry in expected.reversed() { try store.apply(entry) }
        #expect(try countAddressed() == expected.count)
        for number in [0, 15, 16, 100] {
            expected[number] = TestEntry(key: expected[number].key, value: TestEntries.value([UInt8(number)], timestamp: 6))
            try store.apply(expected[number])
        }
        #expect(try countAddressed() == expected.count - 4)
    }

    @Test(arguments: [(5, 1 << 20, 2048), (1000, 700, 2048), (1000, 1 << 20, 21)])
    func aPageOfDigestsEndsWhereThatOfRowsDoes(rowsMax: Int, bytesMax: Int, keysMax: Int) throws {
        let store = makeStore()
        for entry in Self.entries { try store.apply(entry) }
        var scan = OrderedScan(index: 1)
        (scan.rowsMax, scan.bytesMax, scan.keysMax) = (rowsMax, bytesMax, keysMax)
        let whole = try read(OrderedIndexCursor(scan, tokens: [.all], now: 9), store)
        let size = whole.rows[0].byteCount
        #expect(whole.rows.count == min(rowsMax, (bytesMax + size - 1) / size, keysMax))
        #expect(whole.next == whole.rows.last?.position.array && whole.keysExamined == whole.rows.count)
        let cursor = OrderedIndexCursor(scan, tokens: [.all], secondaryTokens: [.all], now: 9)
        cursor.digest = { fragment, digest in
            digest.append(fragment[fragment.count - 1])
            return true
        }
        let digests = try read(cursor, store)
        #expect(digests.next == whole.next && digests.rows.map(\.byteCount) == whole.rows.map(\.byteCount))
        #expect(digests.rows.map(\.fragment.array) == whole.rows.indices.map { [UInt8($0)] })
        #expect(cursor.buffer?.byteCount == whole.rows.reduce(0) { $0 + $1.position.count + $1.key.count + 1 })
    }

    @Test(arguments: [0, 6000])
    func rowsAreFoundWhileTheirBlocksLeaveTheCache(cacheSize: Int) throws {
        #expect(try scan(makeStore([LiveSSTable(number: 1, reader: try write(.sort))], cacheSize: cacheSize)) == Self.entries)
    }

    @Test func aWrongAddressIsDamage() throws {
        let sound = try write(.sort)
        let cursor = BlockCursor()
        var block = try #require(sound.postings).top
        var handle = sound.directory
        for _ in 0..<2 {
            try #require(cursor.attach(block) && cursor.seekToFirst())
            handle = try IndexEntry.handle(in: cursor.value)
            block = try UncachedBlocks().block(handle, of: sound)
        }
        try #require(cursor.attach(block) && cursor.seekToFirst())
        var file = SealedFile(bytes: try files.contents("1"))
        file.bytes[handle.offset + cursor.nextOffset - 1] ^= 1
        let seed = SSTableFormat.seed(salt: sound.salt, offset: handle.offset)
        file.put(file.bytes.withView { Checksum.xxh3($0[handle.offset..<handle.end - 8], seed: seed) }, at: handle.end - 8)
        try files.setContents("2", file.bytes)
        #expect("\(SSTableVerifier.verify(fileSystem: files, path: "2").problems)".contains("another address"))
        let store = makeStore([LiveSSTable(number: 2, reader: try SSTableReader.open(fileSystem: files, path: "2"))])
        // The first scan finds no block in the cache, and searches.
        #expect(try scan(store) == Self.entries)
        let error = #expect(throws: StorageError.self) { try scan(store) }
        #expect("\(try #require(error))".contains("another key"))
    }

    @Test func onlyItsOwnOffsetGivesARow() {
        var numbers = SeededNumbers(seed: 1)
        var builder = BlockBuilder(restartInterval: 8, capacity: 256)
        let rows = Self.entries.prefix(10).map { entry in
            let noise = (0..<20).map { _ in UInt8.random(in: 0...255, using: &numbers) }
            let offset = builder.nextOffset
            entry.key.withView { key in noise.withView { builder.append(key: key, shared: 2, value: $0) } }
            return (key: entry.key, value: noise, offset: offset)
        }
        builder.finish().array.withView { block in
            for row in rows {
                for offset in 0..<block.count + 2 {
                    let address = RowAddress(blockOffset: 32, entryOffset: offset)
                    let value = row.key.withView { address.value(of: $0, in: block)?.array }
                    #expect(value == (offset == row.offset ? row.value : nil))
                }
            }
        }
    }

    @Test func rowsWithEqualOrCrowdedTokensGetNoAddress() {
        var table = AddressTable(rowCount: 101)
        let keys = (0..<100).map { [UInt8($0), 0, 0, 0, 0, 0, 0, 0] }
        let addresses = keys.indices.map { RowAddress(blockOffset: 32, entryOffset: $0) }
        for (key, address) in zip(keys, addresses) { key.withView { table.insert(address, of: $0) } }
        (keys[1] + [1]).withView { table.insert(.none, of: $0) }
        let expected = keys.indices.map { (2...64).contains($0) ? addresses[$0] : .none }
        let found = keys.map { key in key.withView { table.address(of: $0) } }
        #expect(found == expected)
    }
}
