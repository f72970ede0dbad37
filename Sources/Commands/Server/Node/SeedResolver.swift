// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import ControlPlane
internal import Environment
internal import Node

/// Resolves the seeds' names again while a node has no cluster or misses peers.
///
/// It has its own thread, because a name server may take many seconds to answer.
final class SeedResolver: Sendable {
    private static let interval: UInt64 = 1_000_000_000

    private let thread: ThreadExecutor = ThreadExecutor(name: "seeds")
    private let member: ClusterMember
    private let resolve: @Sendable () -> SeedList?

    /// Starts at once; `resolve` returns nil to keep the previous seeds.
    init(_ member: ClusterMember, resolve: @escaping @Sendable () -> SeedList?) {
        self.member = member
        self.resolve = resolve
        checkLater()
    }

    private func checkLater() {
        thread.schedule(after: Self.interval) { [self] in
            member.missesPeers { [self] isMissing in
                thread.execute { [self] in
                    if isMissing, let seeds = resolve() { member.note(seeds: seeds) }
                    checkLater()
                }
            }
        }
    }

    /// Waits for a lookup that is under way.
    func stop() { thread.stop() }
}
