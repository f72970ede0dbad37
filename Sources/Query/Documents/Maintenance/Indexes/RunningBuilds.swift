// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// The collections whose unique indexes this node is building, so that `IndexMaintenance` does not take them for interrupted.
final class RunningBuilds: Sendable {
    private let counts: Mutex<[Namespace: Int]> = Mutex([:])

    /// Call it before the schema change that adds the index.
    func begin(in namespace: Namespace) { counts.withLock { $0[namespace, default: 0] += 1 } }

    func end(in namespace: Namespace) {
        counts.withLock { counts in counts[namespace] = counts[namespace].flatMap { $0 > 1 ? $0 - 1 : nil } }
    }

    func contains(_ namespace: Namespace) -> Bool { counts.withLock { $0[namespace] != nil } }
}
