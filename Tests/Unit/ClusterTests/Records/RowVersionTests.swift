// SPDX-License-Identifier: Apache-2.0

import Bytes
import Cluster
import Model
import Testing

@Suite struct RowVersionTests {
    /// - Parameter origin: the timestamp of the cell that only an insert writes.
    private func version(document: Int64? = nil, origin: Int64? = nil, deletion: Int64? = nil) throws -> RowVersion {
        var writer: ByteWriter = ByteWriter()
        RowEncoder.begin(
            liveness: document.map { Liveness(timestamp: $0) },
            deletion: deletion.map { Deletion(timestamp: $0, localTime: 1) },
            to: &writer
        )
        if let document { RowEncoder.append(Cell(column: 2, flags: [], timestamp: document), base: document, to: &writer) }
        if let origin { RowEncoder.append(Cell(column: 3, flags: [], timestamp: origin), base: document ?? 0, to: &writer) }
        let fragment: [UInt8] = writer.array
        return try fragment.withView { try RowVersion($0) }
    }

    @Test func eachWriteIsAheadOfThoseBeforeIt() throws {
        let versions: [RowVersion] = try [
            RowVersion(nil), version(document: 1, origin: 1), version(document: 2, origin: 1), version(deletion: 3),
            version(document: 4, origin: 4, deletion: 3),
        ]
        #expect(versions[0] == RowVersion.absent)
        for one in versions.indices {
            let behind: [Int] = versions.indices.filter { versions[one].isAhead(of: versions[$0]) }
            #expect(behind == Array(0..<one))
        }
    }

    @Test func anUpdateWithoutItsInsertLacksWhatTheInsertHas() throws {
        let insert: RowVersion = try version(document: 1, origin: 1)
        let update: RowVersion = try version(document: 2)
        let both: RowVersion = try version(document: 2, origin: 1)
        #expect(insert.isAhead(of: update) && update.isAhead(of: insert))
        #expect(both.isAhead(of: update) && !update.isAhead(of: both))
    }

    @Test func aPartsTestsAreReadAsTheyWereWritten() throws {
        let key: [UInt8] = [1, 2, 3, 4, 5, 6, 7, 8, 9, 0, Key.clustered, Key.endRow]
        let table: UUID = UUID(high: 1, low: 2)
        let versions: [RowVersion] = [try version(document: 2, origin: 1), RowVersion.absent]
        var writer: ByteWriter = ByteWriter()
        RecordTests.beginPart(fence: .max, to: &writer)
        for version in versions { key.withView { RecordTests.append((table, $0, version), to: &writer) } }
        RecordTests.endPart(to: &writer)
        let bytes: [UInt8] = writer.array
        var fences: [UInt32] = []
        var found: [RowVersion] = []
        func read(_ view: ByteView) throws {
            var tests: RecordTests = RecordTests(view)
            while let fence = try tests.nextPart() {
                fences.append(fence)
                while let row = try tests.nextRow() {
                    if row.storageID == table, row.key.array == key { found.append(row.version) }
                }
            }
        }
        try bytes.withView { try read($0) }
        #expect(fences == [UInt32.max] && found == versions)
    }
}
