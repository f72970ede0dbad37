// SPDX-License-Identifier: Apache-2.0

internal import Environment

extension Node {
    /// Calls `answer` once the millisecond of a timestamp is over, at once or on a shard.
    ///
    /// Some drivers stamp their writes with whole milliseconds. One that heard of the write earlier could stamp its next below it.
    /// A timestamp far ahead of the clock is not waited for.
    package func commitWait(for timestamp: Int64?, then answer: @escaping @Sendable () -> Void) {
        guard let timestamp, options.servesDrivers, !environment.planted.contains(.skipCommitWait) else { return answer() }
        let now = environment.clock.microsecondsSinceEpoch()
        // The write clock can be ahead of the wall clock, and a ballot ahead of the write clock.
        guard timestamp / 1000 >= now / 1000, timestamp <= now + 2 * WriteClock.leadMax else { return answer() }
        let shard = homeShard
        shard.executor.schedule(after: UInt64(timestamp / 1000 * 1000 + 1000 - now) * 1000, answer)
    }
}
