// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// The rows of a memtable as they were before the writes that a `TableSnapshot` must not see. Use it on the shard's executor only.
final class UndoLog {
    struct Version {
        /// The newest snapshot that sees this version.
        let serial: Int
        /// Empty if the memtable lacked the row.
        let row: [UInt8]

        var byteCount: Int { 96 + row.count }
    }

    /// The snapshots that read the memtable, ascending.
    var serials: [Int] = []
    private(set) var byteCount: Int = 0
    /// By the hash of the row's key, oldest first.
    private var versions: [UInt64: [Version]] = [:]
    /// The bytes that the last pruning has left.
    private var prunedSize: Int = 0

    /// Call it before each write.
    func save(_ key: ByteView, of memtable: Memtable) {
        let hash = FirstTerms.hash(key)
        guard let serial = serials.last, versions[hash]?.last?.serial ?? 0 < serial else { return }
        let version = Version(serial: serial, row: memtable.row(key)?.array ?? [])
        versions[hash, default: []].append(version)
        byteCount += version.byteCount
    }

    /// The row that a snapshot sees; nil if it has not been written since.
    func row(_ key: ByteView, at serial: Int) -> [UInt8]? { versions[FirstTerms.hash(key)]?.first { $0.serial >= serial }?.row }

    /// The earlier versions of a row that any snapshot sees.
    func rows(_ key: ByteView) -> [[UInt8]] { visible(among: versions[FirstTerms.hash(key)] ?? []).map(\.row) }

    /// Drops the versions that no snapshot sees. It waits until the log has doubled, so that the work stays linear.
    func prune() {
        guard byteCount > 2 * prunedSize else { return }
        versions = versions.compactMapValues { all in
            let kept = visible(among: all)
            return kept.isEmpty ? nil : kept
        }
        byteCount = versions.values.joined().reduce(0) { $0 + $1.byteCount }
        prunedSize = byteCount
    }

    private func visible(among all: [Version]) -> [Version] {
        var servedCount = 0
        return all.filter { version in
            let count = serials.prefixCount { $0 <= version.serial }
            return exchange(&servedCount, with: count) < count
        }
    }
}
