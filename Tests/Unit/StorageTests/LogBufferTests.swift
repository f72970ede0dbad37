// SPDX-License-Identifier: Apache-2.0

import Bytes
import Testing

@testable import Storage

@Suite struct LogBufferTests {
    @Test func recordsThatAreCopiedLaterGiveTheSameBytes() {
        var direct = RecordBuffer()
        var deferred = RecordBuffer()
        for (index, size) in [10, 300_000, 7, 900_000, 400_000, 2_000_000, 3].enumerated() {
            let payload: Block = [UInt8](repeating: UInt8(index), count: size).withView { Block(copying: $0) }
            direct.append(payload.view, salt: 5, offset: direct.count, durable: 0)
            deferred.append(payload.view, owner: payload.memory, salt: 5, offset: deferred.count, durable: 0)
            if index == 4 { deferred.complete() }
        }
        deferred.complete()
        let isSame = deferred.view.equals(direct.view)
        #expect(isSame)
    }

    /// A grown buffer sets a timer, so a simulation would otherwise depend on addresses.
    @Test func growthDoesNotDependOnTheAlignment() {
        let capacities = stride(from: 0, to: 4096, by: 256).map { offset in
            var buffer = RecordBuffer()
            for size in [40_000, 2000] {
                [UInt8](repeating: 1, count: size).withView {
                    buffer.append($0, salt: 5, offset: offset + buffer.count, durable: 0)
                }
            }
            return buffer.capacity
        }
        #expect(Set(capacities).count == 1)
    }
}
