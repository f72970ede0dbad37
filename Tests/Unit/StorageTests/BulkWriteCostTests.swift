// SPDX-License-Identifier: Apache-2.0

import Bytes
import Environment
import FaultInjection
import Foundation
import Testing

@testable import Storage

/// What large writes and their merges cost the disk.
@Suite struct BulkWriteCostTests {
    @Test func onlySmallSyncsGetZerosWrittenAhead() throws {
        let folder: String = "/tmp/tholos-bulk-\(SystemRandom().next())"
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let files: POSIXFileSystem = POSIXFileSystem()
        var options: CommitLogOptions = CommitLogOptions(segmentSize: 2 << 20)
        options.firstSegmentSyncsMax = 8
        let bench: LogBench = try LogBench(files, options: options, directory: folder)
        func write(_ count: Int, of size: Int) throws {
            for _ in 0..<count {
                try bench.append(size: size)
                bench.run()
            }
            // A crash may come now.
            #expect(try LogBench.replay(files, directory: folder).0 == Array(0..<bench.appended))
        }
        func kind(_ name: String) throws -> FileKind? { try files.kind("\(folder)/commitlog-\(name)") }
        try write(3, of: 600_000)
        #expect(try kind("2.log.next") == .file(size: 0))
        try write(1, of: 600_000)
        try write(10, of: 100)
        #expect(try kind("3.log") == .file(size: 2 << 20))
        #expect(bench.close() == .some(nil) && bench.failed.value.isEmpty)
        #expect(try LogBench.replay(files, directory: folder).0 == Array(0..<14))
    }

    @Test func aScanReadsEachWindowOfAFileOnce() throws {
        let files: FaultInjectingFileSystem = FaultInjectingFileSystem(wrapping: MemoryFileSystem())
        var options: SSTableWriterOptions = SSTableWriterOptions()
        (options.codec, options.blockCount) = (.none, 64)
        let partition: [UInt8] = [0, 0, 0, 0, 0, 0, 0, 1, 1, 0]
        let entries: [TestEntry] = (0..<1500).map {
            TestEntry(key: TestEntries.row(partition, $0), value: TestEntries.value(Array(repeating: 1, count: 100)))
        }
        let summary: SSTableSummary = try writeSSTable(files, "1", entries, options: options)
        let reader: SSTableReader = try SSTableReader.open(fileSystem: files, path: "1")
        let cursor: SSTableCursor = SSTableCursor(reader, source: SequentialBlocks(windowCount: 8192))
        let before: Int = files.operations
        try cursor.seekToFirst()
        for entry in entries {
            #expect(current(cursor) == entry)
            try cursor.next()
        }
        let indexCount: Int = summary.statistics.indexBlockCount
        #expect(indexCount > 5 && files.operations - before <= summary.count / 8000 + indexCount + 2)
    }

    /// Only the padded keys shrink enough for their runs to be compressed.
    @Test(arguments: [0, 200]) func spilledPostingsKeepTheirPlacesAndAddresses(padding: Int) throws {
        func posting(_ number: Int) -> (key: [UInt8], address: RowAddress) {
            let key: [UInt8] = [UInt8(number >> 8), UInt8(number & 255)] + Array(repeating: 0, count: padding)
            return (key, RowAddress(blockOffset: (number % 5) << 33, entryOffset: number))
        }
        let sorter: PostingSorter = PostingSorter(fileSystem: MemoryFileSystem(), path: "1", memoryMax: 20_000)
        for step in 0..<1009 {
            let number: Int = step * 389 % 1009
            try posting(number).key.withView { try sorter.add($0, placeOffset: number % 3, address: posting(number).address) }
        }
        var number: Int = 0
        let isDone: Bool = try sorter.drain(budget: .max) { key, placeOffset, address in
            #expect((key.array, address) == posting(number) && placeOffset == number % 3)
            number += 1
        }
        #expect(isDone && number == 1009)
    }
}
