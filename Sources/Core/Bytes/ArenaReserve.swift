// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Keeps the memory of a large arena that is gone for the next one: what the system gives out it clears before, which takes
/// longer than to fill it.
///
/// It has the memory of one arena at most. Any thread may use it.
package final class ArenaReserve: Sendable {
    private struct Kept {
        let space: ArenaSpace
        /// Whether it was there already when idle memory was last given back.
        let isIdle: Bool
    }

    /// Arenas of fewer bytes leave nothing here.
    package static let byteCountMin = 4 << 20

    private let kept = Mutex<Kept?>(nil)

    package init() {}

    deinit { take(atLeast: 0)?.unmap() }

    /// The bytes of memory that it has.
    package var byteCount: Int { kept.withLock { $0?.space.touched ?? 0 } }

    /// Gives the system back what no arena has taken since the last call. To be called now and then.
    package func giveBackIdle() {
        let idle = kept.withLock { kept -> ArenaSpace? in
            guard let known = kept else { return nil }
            kept = known.isIdle ? nil : Kept(space: known.space, isIdle: true)
            return known.isIdle ? known.space : nil
        }
        idle?.unmap()
    }

    /// Takes out the space that it has, if that has at least `count` bytes.
    func take(atLeast count: Int) -> ArenaSpace? {
        kept.withLock { kept -> ArenaSpace? in
            guard let known = kept, known.space.count >= count else { return nil }
            kept = nil
            return known.space
        }
    }

    /// Keeps a space. Of two, the one stays of which more is memory.
    func keep(_ space: ArenaSpace) {
        let other = kept.withLock { kept -> ArenaSpace? in
            let known = kept?.space
            if let known, known.touched >= space.touched { return space }
            kept = Kept(space: space, isIdle: false)
            return known
        }
        other?.unmap()
    }
}
