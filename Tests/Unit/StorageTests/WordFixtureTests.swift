// SPDX-License-Identifier: Apache-2.0

import Environment
import Foundation
import Testing

@testable import Storage

/// The first layout of a word index stays readable. The fixture has 150 rows with "oak", of which 100 have "elm", and seven other words.
@Suite struct WordFixtureTests {
    private static let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent().appendingPathComponent("fixtures")

    @Test func itsListsAgreeWithItsRows() throws {
        let fileSystem = MemoryFileSystem()
        for (name, fixture) in [("1.sst", "words-1.sst"), ("1-1.idx", "words-1.idx")] {
            try fileSystem.setContents(name, [UInt8](Data(contentsOf: Self.folder.appendingPathComponent(fixture))))
        }
        let report = Companion.verify(ofFile: "1.sst", index: 1, fileSystem)
        #expect(report.problems.isEmpty)
        // The row count, five chunks of rows with their directory, two chunks each for the field and "oak", and eight short lists.
        #expect(report.entryCount == 1 + 2 * 5 + 2 * 2 + 8)
    }
}
