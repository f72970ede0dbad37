// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model
import Synchronization

/// The partitions in which writes have lately met each other. It is only advice, and may name others too. Use it on any thread.
///
/// A latch lasts for a sync, whereas many compare-and-sets of one partition share a sync. So these are better written without latches.
final class Contention: Sendable {
    private static let slotCount: Int = 4096
    /// For how many nanoseconds a partition is remembered.
    private static let duration: UInt64 = 1_000_000_000

    private let endTimes: Mutex<[UInt64]> = Mutex(Array(repeating: 0, count: Contention.slotCount))
    private let clock: any Clock

    init(clock: any Clock) { self.clock = clock }

    func note(_ key: [UInt8]) {
        let end = clock.monotonicNanoseconds() + Self.duration
        endTimes.withLock { $0[Self.slot(of: key)] = end }
    }

    func covers(_ key: [UInt8]) -> Bool { endTimes.withLock { $0[Self.slot(of: key)] } > clock.monotonicNanoseconds() }

    private static func slot(of key: [UInt8]) -> Int { Int(key.withView { Key.token(of: $0) }.biased % UInt64(slotCount)) }
}
