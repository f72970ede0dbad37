// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Counts refusals by role, client host, limit and table, in bounded memory.
///
/// Safe to use from any thread.
package final class RefusalCounts: Sendable {
    package struct Key: Hashable, Sendable {
        package let role: String?
        package let host: String
        package let limit: Refusal.Limit
        package let table: String?
    }

    package struct Count: Sendable {
        package var count: Int = 0
        /// On the monotonic clock.
        package var last: UInt64 = 0
    }

    /// At this many keys, the half that was refused longest ago is dropped.
    package static let keysMax: Int = 1024

    private let counts: Mutex<[Key: Count]> = Mutex([:])
    private let totalsByLimit: Mutex<[Refusal.Limit: Int]> = Mutex([:])

    /// All refusals since the start, including those of dropped keys.
    package var totals: [Refusal.Limit: Int] { totalsByLimit.withLock { $0 } }

    package var all: [Key: Count] { counts.withLock { $0 } }

    package func record(_ refusal: Refusal, of requester: Requester, now: UInt64) {
        let client: String = requester.client
        let host: String = client.utf8.lastIndex(of: UInt8(ascii: ":")).map { String(client[..<$0]) } ?? client
        let key: Key = Key(role: requester.role, host: host, limit: refusal.limit, table: refusal.table)
        totalsByLimit.withLock { $0[refusal.limit, default: 0] += 1 }
        counts.withLock { counts in
            if counts.count >= Self.keysMax {
                for (key, _) in counts.sorted(by: { $0.value.last < $1.value.last }).prefix(Self.keysMax / 2) { counts[key] = nil }
            }
            counts[key, default: Count()].add(at: now)
        }
    }
}

extension RefusalCounts.Count {
    fileprivate mutating func add(at now: UInt64) {
        count += 1
        last = now
    }
}
