// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model
import Synchronization

/// What a node knows as the coordinator of tracked writes, groups and closes.
final class TransactionRegistry: Sendable {
    private struct Commit {
        let keyspaces: Set<String>
        /// The storage ids of the tables that it writes; nil if they are not known.
        let tables: Set<UUID>?
        var readers: [@Sendable () -> Void] = []
    }

    /// A close that serves all who have asked so far.
    typealias SharedClose = (time: Int64, number: UInt64)

    private struct State {
        var lastNumber: UInt64 = 0
        /// When each running write or group began, on the wall clock.
        var starts: [UInt64: Int64] = [:]
        /// The groups that may be partly applied.
        var commits: [UInt64: Commit] = [:]
        /// The latest closed time, by the id of a keyspace's `$locks`.
        var closed: [UUID: Int64] = [:]
        /// The last shared close that has picked its own time.
        var presents: [UUID: SharedClose] = [:]
        /// The latest time that somebody wants closed, and the close that others wait for.
        var wanted: [UUID: Int64] = [:]
        var closes: [UUID: (number: UInt64, waiters: [UnsafeContinuation<SharedClose?, Never>])] = [:]
    }

    /// The groups of so many nanoseconds share their last step, unless a drain waits for it.
    static let finishDelay: UInt64 = 250_000_000

    private let state: Mutex<State> = Mutex(State())
    /// When the last drain began, on the monotonic clock. It may be waiting for the groups that began before.
    let drainTime: Atomic<UInt64> = Atomic(0)
    private let stopped: Atomic<Bool> = Atomic(false)

    var isStopped: Bool { stopped.load(ordering: .relaxed) }

    func stop() { stopped.store(true, ordering: .relaxed) }

    /// Replicas leave alone what this node has promised or locked since then; `.max` if nothing runs.
    var oldestStart: Int64 { state.withLock { $0.starts.values.min() ?? .max } }

    /// Returns a number for `end`.
    func begin(at start: Int64) -> UInt64 {
        state.withLock { state in
            state.lastNumber += 1
            state.starts[state.lastNumber] = start
            return state.lastNumber
        }
    }

    func beginApplying(_ number: UInt64, in keyspaces: Set<String>, tables: Set<UUID>? = nil) {
        state.withLock { if $0.commits[number] == nil { $0.commits[number] = Commit(keyspaces: keyspaces, tables: tables) } }
    }

    func endApplying(_ number: UInt64) {
        for reader in state.withLock({ $0.commits.removeValue(forKey: number)?.readers ?? [] }) { reader() }
    }

    func end(_ number: UInt64) { state.withLock { $0.starts[number] = nil } }

    /// Returns when the groups that are being applied in a keyspace now have ended.
    ///
    /// - Parameter table: the storage id of the only table that matters.
    func awaitCommits(in keyspace: String, to table: UUID?) async {
        func matters(_ commit: Commit) -> Bool {
            commit.keyspaces.contains(keyspace) && table.flatMap { commit.tables?.contains($0) } != false
        }
        for number in state.withLock({ $0.commits.filter { matters($0.value) }.keys.sorted() }) {
            await withUnsafeContinuation { (continuation: UnsafeContinuation<Void, Never>) in
                if state.withLock({ $0.commits[number]?.readers.append { continuation.resume() } }) == nil { continuation.resume() }
            }
        }
    }

    func closedTime(of keyspace: TrackedKeyspace) -> Int64 { state.withLock { $0.closed[keyspace.locks.id] ?? 0 } }

    /// Begins a shared close. If one is running, returns nil after its `endClose`.
    func beginClose(_ time: Int64, of keyspace: TrackedKeyspace) async -> SharedClose? {
        let id: UUID = keyspace.locks.id
        return await withUnsafeContinuation { continuation in
            let own: SharedClose? = state.withLock { state in
                let wanted: Int64 = max(state.wanted[id] ?? 0, time)
                state.wanted[id] = wanted
                guard state.closes[id]?.waiters.append(continuation) == nil else { return nil }
                state.lastNumber += 1
                (state.closes[id], state.wanted[id]) = ((state.lastNumber, []), nil)
                return (wanted, state.lastNumber)
            }
            if let own { continuation.resume(returning: own) }
        }
    }

    /// It may be called more than once.
    func endClose(_ close: SharedClose, of keyspace: TrackedKeyspace) {
        let id: UUID = keyspace.locks.id
        let ended = state.withLock { $0.closes[id]?.number == close.number ? $0.closes.removeValue(forKey: id) : nil }
        for waiter in ended?.waiters ?? [] { waiter.resume(returning: nil) }
    }

    /// Closes that begin later get greater numbers.
    var lastNumber: UInt64 { state.withLock { $0.lastNumber } }

    func notePresent(_ close: SharedClose, of keyspace: TrackedKeyspace) {
        state.withLock { $0.presents[keyspace.locks.id] = close }
    }

    func present(of keyspace: TrackedKeyspace, closedAfter number: UInt64) -> Int64? {
        state.withLock { $0.presents[keyspace.locks.id].flatMap { $0.number > number ? $0.time : nil } }
    }

    func noteClosed(_ time: Int64, of keyspace: TrackedKeyspace) {
        state.withLock { $0.closed[keyspace.locks.id] = max($0.closed[keyspace.locks.id] ?? 0, time) }
    }
}
