// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Synchronization

/// The rows that one scan has given at their first posting, without extracting their terms.
///
/// That posting may be stale, so it suits only a scan whose predicate decides alone and whose order does not matter.
/// Once it is closed, it takes no more rows, and those are judged by their terms. Any thread may use it.
package final class SeenRows: Sendable {
    private static let countMax: Int = 16_384

    private struct State {
        var rows: Set<UInt64> = []
        /// Those of the last page, whose end may have been cut off.
        var recent: [(row: UInt64, position: [UInt8])] = []
        var isOpen: Bool = true
    }

    private let state: Mutex<State> = Mutex(State())

    package init() {}

    var isOpen: Bool { state.withLock { $0.isOpen } }

    package func contains(_ key: ByteView) -> Bool { state.withLock { !$0.rows.isEmpty && $0.rows.contains(FirstTerms.hash(key)) } }

    /// False if it is closed.
    func insert(_ key: ByteView, at position: ByteView) -> Bool {
        state.withLock { state in
            state.isOpen = state.isOpen && state.rows.count < Self.countMax && position.count <= 1024
            guard state.isOpen else { return false }
            let row: UInt64 = FirstTerms.hash(key)
            state.rows.insert(row)
            state.recent.append((row, position.array))
            return true
        }
    }

    /// Forgets the rows behind the position at which a scan resumes.
    ///
    /// Call it before each page.
    ///
    /// - Parameter closes: whether other nodes read the page, which do not report their rows here.
    package func rewind(to scan: OrderedScan, closes: Bool = false) {
        state.withLock { state in
            for (row, position) in state.recent
            where scan.after?.withView({ after in position.withView { scan.precedes(after, $0) } }) ?? true {
                state.rows.remove(row)
            }
            (state.recent, state.isOpen) = ([], state.isOpen && !closes)
        }
    }
}
