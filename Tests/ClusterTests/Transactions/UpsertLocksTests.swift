// SPDX-License-Identifier: Apache-2.0

import Cluster
import Model
import Testing

@Suite struct UpsertLocksTests {
    @Test func aLockEndsWithItsReleaseItsLeaseOrItsNode() {
        var locks = UpsertLocks()
        let owners = [1, 2].map { UpsertLocks.Owner(node: NodeID(UUID(high: 0, low: $0)), ticket: 1) }
        func lock(_ keys: [UInt64], for owner: Int, at time: UInt64, isAlive: Bool = true) -> [UInt64] {
            locks.lock(keys, for: owners[owner], lease: 100, now: time) { _ in isAlive }
        }
        #expect(lock([1, 2, 3], for: 0, at: 0) == [.max, .max, .max])
        locks.unlock([1], of: owners[0], now: 10)
        locks.unlock([2], of: owners[1], now: 10)
        #expect(lock([1, 2, 4], for: 1, at: 15) == [5])
        #expect(lock([2], for: 1, at: 20, isAlive: false) == [0])
        #expect(lock([3], for: 1, at: 99) == [])
        #expect(lock([3], for: 1, at: 100) == [0])
    }
}
