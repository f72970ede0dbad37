// SPDX-License-Identifier: Apache-2.0

import BSON
import Testing

struct DocumentBuilderTests {
    @Test(arguments: [0, 12, 40, 4096])
    func copiesOfABuilderAreIndependent(capacity: Int) {
        var first = DocumentBuilder(capacity: capacity)
        first.append("a", 1)
        var second = first
        let early = first.finish()
        first.append("b", "one")
        second.append("c", .binary(subtype: 0, []))
        #expect(early.map(\.name) == ["a"])
        #expect(first.finish().map(\.value) == [1, "one"])
        #expect(second.finish().map(\.name) == ["a", "c"])
    }
}
