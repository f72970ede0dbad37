// SPDX-License-Identifier: Apache-2.0

import Environment
@testable import ModelHarness
@testable import Node
import Testing

@Suite struct PendingRequestsTests {
    private let executor = ManualExecutor()
    private let timedOut = Box<[Int]>([])

    private func add(_ number: Int, timeout: UInt64, to requests: PendingRequests) -> UInt64 {
        requests.add(timeout: timeout) { [timedOut] event in
            if case .timeout = event { timedOut.value.append(number) }
        }
    }

    @Test func eachRequestEndsAtItsDeadline() {
        let requests = PendingRequests(shard: 0, executor: executor, clock: executor.clock, seed: 1)
        _ = add(1, timeout: 100_000_000, to: requests)
        _ = add(2, timeout: 50_000_000, to: requests)
        _ = add(3, timeout: 51_000_000, to: requests)
        executor.advance(nanoseconds: 49_000_000)
        #expect(timedOut.value == [])
        executor.advance(nanoseconds: 1_000_000)
        #expect(timedOut.value == [2])
        // Timers are some milliseconds apart.
        executor.advance(nanoseconds: 5_000_000)
        #expect(timedOut.value == [2, 3])
        executor.advance(nanoseconds: 45_000_000)
        #expect(timedOut.value == [2, 3, 1])
        #expect(requests.count == 0)
    }

    @Test func whenTooManyLingerTheOldestEnds() {
        let requests = PendingRequests(shard: 0, executor: executor, clock: executor.clock, seed: 1, lingeringMax: 4)
        let numbers = (1...8).map { add($0, timeout: 1_000_000_000, to: requests) }
        for number in numbers.prefix(4) { requests.linger(number) }
        #expect(requests.count == 4)
        requests.remove(numbers[0])
        for number in numbers.dropFirst(4) { requests.linger(number) }
        #expect(timedOut.value == [2, 3, 4])
        #expect(requests.count == 0)
        executor.advance(nanoseconds: 1_000_000_000)
        #expect(timedOut.value == [2, 3, 4, 5, 6, 7, 8])
    }

    @Test func whenThoseThatLingerHoldTooMuchTheOldestEnd() {
        let requests = PendingRequests(shard: 0, executor: executor, clock: executor.clock, seed: 1, lingeringSizeMax: 1000)
        let numbers = (1...6).map { add($0, timeout: 1_000_000_000, to: requests) }
        for number in numbers.prefix(3) { requests.linger(number, size: 300) }
        requests.remove(numbers[1])
        requests.linger(numbers[3], size: 400)
        #expect(timedOut.value.isEmpty)
        requests.linger(numbers[4], size: 300)
        #expect(timedOut.value == [1])
        requests.linger(numbers[5], size: 5000)
        #expect(timedOut.value == [1, 3, 4, 5])
    }

    /// Some wait long, as for a node that has stopped, while the numbers go around.
    @Test func manyRequestsHaveNumbersOfTheirOwn() {
        let requests = PendingRequests(shard: 3, executor: executor, clock: executor.clock, seed: 1)
        var waiting: [Int: UInt64] = [:]
        for number in 0..<1000 {
            let request = add(number, timeout: 1_000_000_000, to: requests)
            #expect(PendingRequests.shard(of: request) == 3)
            if number.isMultiple(of: 7) { waiting[number] = request } else { requests.remove(request) }
        }
        #expect(Set(waiting.values).count == waiting.count)
        #expect(requests.count == waiting.count)
        for number in waiting.keys.filter({ $0.isMultiple(of: 2) }) {
            if let request = waiting.removeValue(forKey: number) { requests.remove(request) }
        }
        executor.advance(nanoseconds: 1_000_000_000)
        #expect(timedOut.value == waiting.keys.sorted())
        #expect(requests.count == 0)
    }

    @Test func nothingTicksWhileNoDeadlineIsNear() {
        let requests = PendingRequests(shard: 0, executor: executor, clock: executor.clock, seed: 1)
        let answered = add(1, timeout: 1_000_000_000, to: requests)
        #expect(executor.nextDeadline == 1_000_000_000)
        requests.remove(answered)
        _ = add(2, timeout: 2_000_000_000, to: requests)
        executor.advance(nanoseconds: 1_000_000_000)
        #expect(timedOut.value == [])
        #expect(executor.nextDeadline == 2_000_000_000)
    }
}
