// SPDX-License-Identifier: Apache-2.0

package import Environment
internal import Model
internal import Synchronization

/// The free space that a node keeps beyond `StoreOptions.diskReserve`, so that `compact` can free a full disk.
///
/// Compactions on a nearly full disk run one at a time, so it is what the neediest table of any shard takes.
/// A folder gets it only once its disk has had ample room for it. So an upgrade makes no working node refuse writes.
package final class CompactionReserve: Sendable {
    private let sizeMax: Int
    /// By shard; nil until it has told.
    private let needs: Mutex<[Int?]>
    private let isGranted: Atomic<Bool>
    /// An empty file that exists once the reserve is granted.
    private let marker: (path: String, fileSystem: any FileSystem)?
    /// The bytes that running compactions have written and not freed yet.
    private let borrowed: Atomic<Int> = Atomic(0)
    private let isTaken: Atomic<Bool> = Atomic(false)

    /// One that stays empty.
    package init() {
        (sizeMax, marker) = (0, nil)
        needs = Mutex([])
        isGranted = Atomic(false)
    }

    package init(sizeMax: Int, shardCount: Int, _ fileSystem: any FileSystem, root: String) {
        let path = "\(root)/compaction-reserve"
        self.sizeMax = sizeMax
        marker = (path, fileSystem)
        needs = Mutex(Array(repeating: nil, count: shardCount))
        isGranted = Atomic(sizeMax > 0 && (try? fileSystem.kind(path)) != nil)
    }

    var canGrow: Bool { sizeMax > 0 }

    /// The bytes that the node would like to keep.
    package var wanted: Int { min(needs.withLock { $0.reduce(0) { max($0, $1 ?? 0) } }, sizeMax) }

    /// Whether the disk has never had room for it.
    package var isPending: Bool { canGrow && !isGranted.load(ordering: .relaxed) }

    /// The bytes to keep free now. What compactions have borrowed comes back, so it must not stop writes.
    package var size: Int { canGrow && !isPending ? max(wanted - borrowed.load(ordering: .relaxed), 0) : 0 }

    /// Notes what a shard needs. It may wait for the disk.
    ///
    /// - Parameter spare: the free bytes beyond twice `StoreOptions.diskReserve`.
    func note(need: Int, of shard: Int, spare: Int) {
        let isLastToTell = needs.withLock { needs in
            needs[shard] = need
            return !needs.contains(nil)
        }
        guard isPending, isLastToTell, spare >= 2 * wanted, !isGranted.exchange(true, ordering: .relaxed) else { return }
        // Without the marker, the next start decides anew.
        if let marker { try? SmallFile(path: marker.path, fileSystem: marker.fileSystem).write([]) }
    }

    func borrow(_ count: Int) { borrowed.add(count, ordering: .relaxed) }

    /// Whether a compaction has all the free space to itself.
    var isInUse: Bool { isTaken.load(ordering: .relaxed) }

    /// Returns whether the caller has become that compaction, until `release`.
    func tryAcquire() -> Bool { !isTaken.exchange(true, ordering: .acquiring) }

    func release() { isTaken.store(false, ordering: .releasing) }
}

extension TokenSpace {
    /// About the most bytes that a merge of some files holds twice, if it drops nothing: an input is deleted only at its end.
    func peak(ofMerging files: [SSTableFacts]) -> Int {
        var waiting = files.sorted { $0.tokens.first > $1.tokens.first }
        var open: [SSTableFacts] = []
        var peak = 0.0
        for end in files.map(\.tokens.last).sorted() {
            while let next = waiting.last, next.tokens.first <= end { open.append(waiting.removeLast()) }
            open.removeAll { $0.tokens.last < end }
            let passed = open.reduce(0.0) { sum, file in
                sum + Double(file.size) * share(of: TokenRange(file.tokens.first, end)) / max(share(of: file.tokens), 0x1p-64)
            }
            peak = max(peak, passed)
        }
        return Int(peak)
    }
}
