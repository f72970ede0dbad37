// SPDX-License-Identifier: Apache-2.0

import Bytes
import Testing

@testable import Storage

@Suite struct WordPostingTests {
    /// Near the end of a list, fewer bytes can be loaded at once.
    @Test(arguments: [0, 8]) func partsOfEverySizeAreReadAsWritten(paddingSize: Int) throws {
        for gap in [1, 63, 64, 65, 8191, 8192, 1 << 21] {
            for frequency in [1, 2, 127, 128, 1 << 14] {
                for code: UInt8 in [0, 0x7F, 0x80, 0xFF] {
                    var bytes: [UInt8] = []
                    WordPosting(ordinal: gap - 1, frequency: frequency, lengthCode: code).encode(after: -1) { bytes.append($0) }
                    try (bytes + repeatElement(0xFF, count: paddingSize)).withView { view in
                        var (posting, reader): (WordPosting, ByteReader) = (WordPosting(), ByteReader(view))
                        try posting.readNext(from: &reader)
                        let found: [Int] = [posting.ordinal, posting.frequency, Int(posting.lengthCode), reader.offset]
                        #expect(found == [gap - 1, frequency, Int(code), bytes.count])
                    }
                    #expect(throws: MalformedBytes.self) {
                        try Array(bytes.dropLast()).withView { view in
                            var (posting, reader): (WordPosting, ByteReader) = (WordPosting(), ByteReader(view))
                            try posting.readNext(from: &reader)
                        }
                    }
                }
            }
        }
    }
}
