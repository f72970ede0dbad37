// SPDX-License-Identifier: Apache-2.0

import Bytes
import Testing

@testable import Storage

@Suite struct LogBufferTests {
    @Test func recordsThatAreCopiedLaterGiveTheSameBytes() {
        var direct = RecordBuffer()
        var deferred = RecordBuffer()
        for (index, size) in [10, 300_000, 7, 900_000, 400_000, 2_000_000, 3].enumerated() {
            let payload = [UInt8](repeating: UInt8(index), count: size)
            payload.withView { view in
                direct.append(view, salt: 5, offset: direct.count, durable: 0)
                deferred.append(view, owner: payload, salt: 5, offset: deferred.count, durable: 0)
            }
            if index == 4 { deferred.complete() }
        }
        deferred.complete()
        let isSame = deferred.view.equals(direct.view)
        #expect(isSame)
    }
}
