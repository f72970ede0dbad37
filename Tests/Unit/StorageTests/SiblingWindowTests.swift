// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Storage

@Suite struct SiblingWindowTests {
    private func window(steps: Int, siblings: Int, syncTime: UInt64 = 100_000) -> SiblingWindow {
        var window = SiblingWindow()
        window.syncTime = syncTime
        for step in 0..<steps { window.noteStep(siblingCount: siblings, now: UInt64(step)) }
        return window
    }

    @Test func aStepWaitsForItsSiblingsAsLongAsAFewSyncsTake() {
        #expect(window(steps: 2, siblings: 10).end(waiting: 2, now: 399_999) == 400_000)
        #expect(window(steps: 2, siblings: 10).end(waiting: 2, now: 400_000) == nil)
        #expect(window(steps: 1, siblings: 10, syncTime: 1_000_000_000).end(waiting: 1, now: 0) == CommitLogWindow.waitMax)
    }

    @Test func nobodyWaitsAmongFewCommitsOrInAFullBatch() {
        #expect(window(steps: 1, siblings: 2).end(waiting: 1, now: 0) == nil)
        #expect(window(steps: 10, siblings: 10).end(waiting: 10, now: 10) == nil)
    }

    @Test func anotherKindOfWriterIsNotHeld() { #expect(window(steps: 2, siblings: 10).end(waiting: 3, now: 2) == nil) }
}
