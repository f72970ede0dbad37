// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol

/// Detects that the Node.js driver keeps sending a statement id that it can never prepare again.
///
/// A statement gets a new id when a marker's type changes. After an Unprepared error, that driver prepares the text, ignores the
/// id in the answer, and repeats the request without a limit. Running the old id instead could store values of the old type.
/// A restarted node does not know the old id's text, so this goes by the order of requests on one connection.
struct PrepareLoop {
    /// The driver prepares an unknown id at once, and one text only once at a time. So an id that can be prepared has been, before
    /// any text was prepared this often.
    private static let rounds: Int = 4
    private static let countMax: Int = 10_000
    /// An id is tried again after so many nanoseconds, since a column may have its former type again.
    private static let refusalTime: UInt64 = 1_000_000_000

    /// Numbers the preparations.
    private var count: Int = 0
    private var unknown: [StatementID: (count: Int, refusedAt: UInt64?)] = [:]
    private var preparations: [StatementID: [Int]] = [:]
    /// One text was prepared `rounds` times from this preparation on.
    private var loopStart: Int = 0

    /// - Parameter id: nil if the preparation has failed, which may be why an id is still unknown.
    mutating func notePrepared(_ id: StatementID?) {
        guard let id, !unknown.isEmpty, preparations.count < Self.countMax else {
            self = PrepareLoop()
            return
        }
        count += 1
        unknown[id] = nil
        let latest = Array((preparations[id, default: []] + [count]).suffix(Self.rounds))
        preparations[id] = latest
        if latest.count == Self.rounds { loopStart = max(loopStart, latest[0]) }
    }

    /// Notes a request with an unknown id, and returns whether preparing it has been in vain.
    mutating func isReplaced(_ id: StatementID, now: UInt64) -> Bool {
        guard let entry = unknown[id], now < (entry.refusedAt ?? now) + Self.refusalTime else {
            if unknown.count >= Self.countMax { self = PrepareLoop() }
            unknown[id] = (count, nil)
            return false
        }
        guard entry.count < loopStart else { return false }
        unknown[id] = (entry.count, entry.refusedAt ?? now)
        return true
    }
}
