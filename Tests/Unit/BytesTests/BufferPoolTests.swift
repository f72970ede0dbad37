// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Bytes

@Suite struct BufferPoolTests {
    private let pool: BufferPool = BufferPool()

    @Test func aBufferServesTheSameRequestAgainAndWastesAnEighthAtMost() {
        pool.setLimit(1 << 30)
        for base in (16...24).map({ 1 << $0 }) {
            for count in [base, base + 1, base + base / 8, base + base / 3, 2 * base - 1] {
                let first: UnsafeMutableRawBufferPointer = pool.take(atLeast: count)
                #expect((count...count + count / 8).contains(first.count))
                pool.give(first)
                #expect(pool.byteCount == first.count)
                let second: UnsafeMutableRawBufferPointer = pool.take(atLeast: count)
                #expect(second.baseAddress == first.baseAddress && second.count == first.count && pool.byteCount == 0)
                second.deallocate()
            }
        }
    }

    @Test func aBufferOfAnOddSizeServesOnlySmallerRequests() {
        pool.setLimit(1 << 20)
        pool.give(.allocate(byteCount: 100_000, alignment: 16))
        #expect(pool.takeKept(atLeast: 100_001) == nil)
        let kept: UnsafeMutableRawBufferPointer? = pool.takeKept(atLeast: 98_000)
        #expect((98_000...100_000).contains(kept?.count ?? 0))
        kept?.deallocate()
    }

    @Test func itKeepsNoMoreThanItsLimit() {
        pool.give(pool.take(atLeast: 1 << 20))
        #expect(pool.byteCount == 0)
        pool.setLimit(3 << 20)
        for buffer in (0..<5).map({ _ in pool.take(atLeast: 1 << 20) }) { pool.give(buffer) }
        #expect(pool.byteCount == 3 << 20)
        pool.setLimit(3 << 19)
        #expect(pool.byteCount == 1 << 20)
    }

    @Test func itFreesWhatNobodyTakes() {
        pool.setLimit(8 << 20)
        for buffer in (0..<3).map({ _ in pool.take(atLeast: 1 << 20) }) { pool.give(buffer) }
        pool.giveBackIdle()
        #expect(pool.byteCount == 3 << 20)
        pool.give(pool.take(atLeast: 1 << 20))
        pool.giveBackIdle()
        #expect(pool.byteCount == 1 << 20)
        pool.giveBackIdle()
        #expect(pool.byteCount == 0)
    }
}
