// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Environment

@Suite struct ExpiryClockTests {
    private let wall = ManualClock(microsecondsSinceEpoch: 1_000_000_000)

    @Test func aForwardJumpCountsOnlyAfterItsDelay() {
        let clock = ExpiryClock(wall)
        wall.set(microsecondsSinceEpoch: 9_000_000_000)
        #expect(clock.seconds(.short) == 1000)
        wall.advance(nanoseconds: 31_000_000_000)
        #expect(clock.seconds(.short) == 9031)
        #expect(clock.seconds(.long) == 1031)
        wall.advance(nanoseconds: 86_400_000_000_000)
        #expect(clock.seconds(.long) == wall.secondsSinceEpoch())
    }

    @Test func aBackwardJumpCountsAtOnce() {
        let clock = ExpiryClock(wall)
        wall.set(microsecondsSinceEpoch: 500_000_000)
        #expect(clock.seconds(.short) == 500)
        #expect(clock.seconds(.long) == 500)
    }

    @Test func itStaysWithTheOtherNodes() {
        let clock = ExpiryClock(wall)
        clock.limit(toOffset: 400_000_000)
        wall.advance(nanoseconds: 100_000_000_000)
        #expect(clock.seconds(.short) == 500)
        clock.limit(toOffset: .min)
        #expect(clock.seconds(.short) == 0)
    }
}
