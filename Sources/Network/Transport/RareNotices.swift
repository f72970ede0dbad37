// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Synchronization

/// Tells an operator of what may happen each second, or to thousands: the same sentence once in ten minutes, lest it fill the log.
final class RareNotices: Sendable {
    private static let tellAgain: UInt64 = 600_000_000_000
    /// Of those who may say anything.
    private static let toldMax = 1000

    private let notice: @Sendable (String) -> Void
    /// What was told of late, and until when it isn't told again.
    private let told = Mutex<[String: UInt64]>([:])

    init(_ notice: @escaping @Sendable (String) -> Void) { self.notice = notice }

    func tell(_ sentence: String) {
        let now = SystemClock().monotonicNanoseconds()
        let isNew = told.withLock { told in
            if let end = told[sentence], end > now { return false }
            told = told.filter { $0.value > now }
            guard told.count < Self.toldMax else { return false }
            told[sentence] = now + Self.tellAgain
            return true
        }
        if isNew { notice(sentence) }
    }
}
