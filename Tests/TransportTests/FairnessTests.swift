// SPDX-License-Identifier: Apache-2.0

import Environment
import Testing

@testable import Transport

/// Small requests pass large ones.
@Suite struct FairnessTests {
    @Test func smallerMessagesPassASlowLargeOneAndThoseThatWaitForIt() {
        let space: LargeMessageSpace = LargeMessageSpace(sizeMax: 100)
        let started: Collected<[UInt64]> = Collected([])
        func take(_ size: Int, _ connection: UInt64) -> Bool {
            space.take(size, for: connection) { started.change { $0.append(connection) } }
        }
        #expect([take(500, 1), take(500, 2), take(20, 3), take(20, 4)] == [true, false, true, false])
        space.leave(3, givingBack: 20)
        #expect(started.value.isEmpty)
        space.leave(1, givingBack: 500)
        #expect(started.value == [2, 4])
    }

    @Test func aShortJobRunsAndSendsItsResponseBeforeLongOnesThatWereHeldEarlier() async {
        let loops: ShardLoops = ShardLoops(count: 1)
        let shard: EventLoopExecutor = loops.executors[0]
        let order: Collected<[String]> = Collected([])
        await withCheckedContinuation { (continuation: CheckedContinuation<Void, Never>) in
            let countdown: Countdown<Never> = Countdown(4) { _ in continuation.resume() }
            let note: @Sendable (String) -> Void = { name in
                order.change { $0.append(name) }
                countdown.finish()
            }
            shard.execute {
                shard.slicer.hold(in: .tasks) { note("long") }
                shard.slicer.hold(in: .steps) { note("long") }
                shard.slicer.hold(in: .short) {
                    note("short")
                    shard.execute { note("response") }
                }
            }
        }
        #expect(order.value == ["short", "response", "long", "long"])
        await loops.shutdown()
    }
}
