// SPDX-License-Identifier: Apache-2.0

internal import Model
internal import Synchronization

/// The hashes of the filters for which this node's upserts are inserting a document. A lock lasts until its holder releases it.
final class UpsertLocks: Sendable {
    private struct State {
        var held: Set<UInt64> = []
        /// Keys share slots, which bounds the memory. So a time may be too late, and is never too early.
        var releaseTimes: [UInt64: Int] = [:]
        /// By table, when a lock last ended while its insert could still appear.
        var doubtTimes: [UUID: Int] = [:]
        var settleTime: Int = 0
    }

    private static let slotCount: UInt64 = 1 << 14

    private let state: Mutex<State> = Mutex(State())
    private let counter: Atomic<Int> = Atomic(0)

    /// A logical time, which advances whenever an insert may have appeared.
    var now: Int { counter.load(ordering: .acquiring) }

    private func advance() -> Int { counter.add(1, ordering: .releasing).newValue }

    /// Locks the keys up to the first that is held, and returns for each of those whether a rival may have inserted since `start`.
    func lock(_ keys: [UInt64], in table: UUID, lookedUpAt start: Int) -> (isStale: [Bool], doubtTime: Int?) {
        state.withLock { state in
            var isStale: [Bool] = []
            for key in keys {
                guard state.held.insert(key).inserted else { break }
                isStale.append(max(state.releaseTimes[key % Self.slotCount] ?? 0, state.settleTime) > start)
            }
            return (isStale, state.doubtTimes[table])
        }
    }

    /// - Parameter table: set if an insert may still appear in it.
    func unlock(_ keys: [UInt64], doubting table: UUID?) {
        state.withLock { state in
            let time = advance()
            if let table { state.doubtTimes[table] = time }
            for key in keys {
                state.held.remove(key)
                state.releaseTimes[key % Self.slotCount] = time
            }
        }
    }

    func noteSettled(_ table: UUID, upTo time: Int) {
        state.withLock { state in
            state.settleTime = advance()
            if state.doubtTimes[table] == time { state.doubtTimes[table] = nil }
        }
    }
}
