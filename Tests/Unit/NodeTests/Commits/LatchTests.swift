// SPDX-License-Identifier: Apache-2.0

import Environment
import Model
import Testing

@testable import Node

@Suite struct LatchTests {
    @Test(arguments: [20, 20_000]) func latchesAgreeWithADictionary(nameCount: Int) {
        var (latches, model, random) = (Latches(), [Int: UInt64](), SplitMix64(seed: 1))
        for step in 0..<4 * nameCount + 2000 {
            let (index, number) = (Int(random.next() % UInt64(nameCount)), random.next() % 2)
            let name = Latches.Name(table: UUID(high: 1, low: 2), token: Token(Int64(index) &* 0x1234_5678_9ABC_DEF1))
            if random.next() % 3 == 0 || step > 3 * nameCount + 1000 {
                latches.release(name, of: (0, number))
                if model[index] == number { model[index] = nil }
            } else {
                #expect(latches.take(name, for: (0, number))?.number == model[index])
                model[index] = model[index] ?? number
            }
            #expect(latches.count == model.count)
        }
    }
}
