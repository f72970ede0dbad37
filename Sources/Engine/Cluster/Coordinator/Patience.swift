// SPDX-License-Identifier: Apache-2.0

/// How long to wait for one node's answer before going on as if the node hung. Times are monotonic nanoseconds.
///
/// Gossip takes 20 s to mark a node down. Going on earlier is safe, but it aborts the node's running transactions. So a node that
/// was lately taken for silent, and then answered after all, gets more time.
package struct Patience: Sendable {
    private static let usual: UInt64 = 800_000_000
    /// For a node that has let another request time out already.
    private static let short: UInt64 = 100_000_000
    /// A longer silence was an outage, and says nothing about how slow the node is.
    private static let latenessMax: UInt64 = 3_000_000_000
    private static let memory: UInt64 = 30_000_000_000

    private var silentSince: UInt64?
    private var lateness: UInt64 = 0
    private var forgetAt: UInt64 = 0

    package init() {}

    package mutating func noteSilence(at now: UInt64) { silentSince = silentSince ?? now }

    package mutating func noteMessage(at now: UInt64) {
        guard let since = silentSince.take(), now - since <= Self.latenessMax else { return }
        lateness = max(now - since, now < forgetAt ? lateness : 0)
        forgetAt = now + Self.memory
    }

    /// 0 once the node has been silent for as long as any other would be waited for.
    package func timeout(at now: UInt64) -> UInt64 {
        let extra: UInt64 = now < forgetAt ? 2 * lateness : 0
        guard let silentSince else { return Self.usual + extra }
        let silence: UInt64 = now - silentSince
        return silence > Self.usual + extra ? 0 : Self.short + extra - min(extra, silence)
    }
}
