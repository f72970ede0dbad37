// SPDX-License-Identifier: Apache-2.0

import Bytes
import Environment
import Foundation
import Model
@testable import Storage
import Testing

/// Logs of each version of their formats: they stay readable for good.
///
/// They were made by another program, after the pages in `docs/internals/formats`: so these are right, too.
@Suite("Logs of all versions")
struct LogFixtureTests {
    private static func bytes(_ name: String) throws -> [UInt8] {
        let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
        return [UInt8](try Data(contentsOf: folder.appendingPathComponent("fixtures/\(name)")))
    }

    @Test("A commit log reads, and is what is written today")
    func commitLog() throws {
        let bytes = try LogFixtureTests.bytes("commitlog-1.log")
        let files = MemoryFileSystem()
        try files.createDirectory("/log")
        try files.setContents("/log/commitlog-3.log", bytes)
        var payloads: [[UInt8]] = []
        let replay = try CommitLog.replay(directory: "/log", fileSystem: files) {
            (_, payload) throws(StorageError) in
            payloads.append(payload.array)
        }
        #expect(replay.segments == [3] && replay.tornTails == [])
        #expect(payloads.count == 2 && payloads.last == [UInt8](repeating: 0, count: 8))

        // The first is a mutation: the first row of the example in sstable.md.
        var entries: [String] = []
        let mutation = try #require(payloads.first)
        try MutationReader.forEachEntry(of: mutation) {
            (table, key, value) throws(MalformedBytes) in
            entries.append("\(table) \(CQLType.hex(key)) \(CQLType.hex(value))")
        }
        let key = "0x05555565f6597889610003400000000138"
        #expect(entries == ["00000000-0000-0001-0000-000000000002 \(key) 0x010a01080178"])

        var writer = ByteWriter()
        let header = RecordLogFormat.Header(kind: .commitLog, segment: 3, salt: 5, startsRun: true)
        RecordLogFormat.append(header, to: &writer)
        let start = writer.count
        // The seal says that all before it is durable.
        for payload in payloads + [[]] {
            let offset = writer.count
            payload.withView { view in
                RecordLogFormat.appendRecord(
                    view,
                    salt: 5,
                    offset: offset,
                    durable: view.isEmpty ? offset : start,
                    to: &writer
                )
            }
        }
        #expect(writer.array == bytes)
    }

    private static func manifest(_ name: String) throws -> Manifest {
        let files = MemoryFileSystem()
        try files.createDirectory("/manifest")
        try files.setContents("/manifest/CURRENT", try LogFixtureTests.bytes("\(name)-current.txt"))
        try files.setContents("/manifest/MANIFEST-4", try LogFixtureTests.bytes("\(name).log"))
        let environment = Environment(
            fileSystem: files,
            clock: ManualClock(),
            random: SeededRandom(seed: 1),
            background: ManualExecutor()
        )
        return try Manifest(directory: "/manifest", environment: environment)
    }

    @Test("The marks of repairs read")
    func repairMarks() throws {
        let marks = try LogFixtureTests.manifest("repair-marks-1").marks(of: UUID(high: 1, low: 2))
        #expect(marks.proofs == [RepairMarks.Proof(TokenRange(Token(5), Token(9)), repair: 73, watermark: 305, fullAt: 2000)])
        #expect([300, 309].map(marks.vintage) == [300, 290])
    }

    @Test("A manifest reads")
    func manifest() throws {
        let manifest = try LogFixtureTests.manifest("manifest-1")
        let live = manifest.allLiveFiles.map { "\($0.number) of \($0.table.low): \($0.ranges)" }
        #expect(live == ["300 of 2: [[5, 9]]", "301 of 2: [[0, 4]]"])
        #expect(manifest.takeFileNumber() == 302)
        #expect(manifest.tornTail == nil)
    }
}
