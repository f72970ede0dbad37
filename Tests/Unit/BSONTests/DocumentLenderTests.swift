// SPDX-License-Identifier: Apache-2.0

import BSON
import Bytes
import Testing

@Suite struct DocumentLenderTests {
    private final class Page {
        var bytes: ByteWriter = ByteWriter()
    }

    @Test func aLentDocumentKeepsItsPageAndAnUnlentOneDoesNot() {
        let original: Document = ["a": 1]
        var page: Page? = Page()
        weak let kept: Page? = page
        page?.bytes.append(original.array)
        // What follows a lent document may look like its record key.
        if let page { RecordKey.append(7, to: &page.bytes) }
        var lent: Document? = page.map { DocumentLender(keeping: $0).lend($0.bytes.view.prefix(original.size)) }
        #expect(page.map { DocumentLender(keeping: $0).lend($0.bytes.view).recordID } == 7)
        page = nil
        #expect(lent?.bytes.base == kept?.bytes.view.base && lent == original && lent?.recordID == nil)
        let copy: Document? = lent?.unlent
        lent = nil
        #expect(kept == nil && copy == original)
    }
}
