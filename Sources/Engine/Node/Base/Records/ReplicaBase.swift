// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
import Synchronization

/// The knowledge that this node has all rows of some tables of a keyspace, up to a time that follows its closes. On any thread.
///
/// It ends for good with anything that could break it. The next one then needs a repair (docs/internals/records.md).
final class ReplicaBase: Sendable {
    struct State {
        var progress: ReplicaProgress = ReplicaProgress()
        /// The tables that were repaired after the first close, as they were before that, by storage id.
        var repaired: [UUID: TableSchema] = [:]
        /// The schema's epoch for which `repaired` was last checked.
        var checkedEpoch: UInt64?
        /// The tables that snapshots would like to read.
        var wanted: [TableSchema] = []
        /// On the monotonic clock: the last snapshot, and the first close that `progress` has not reached.
        var useTime: UInt64
        var stallTime: UInt64?
        var waiters: [(time: Int64, done: Once<Void>)] = []

        /// A restore writes rows without records, and then raises its tables' `nextIndexID`.
        mutating func forgetChangedTables(on node: NodeContext) {
            guard case let epoch = node.schemaEpoch, exchange(&checkedEpoch, with: epoch) != epoch else { return }
            let schema: Schema = node.schema
            repaired = repaired.filter { schema.table(storageID: $0)?.nextIndexID == $1.nextIndexID }
        }
    }

    let keyspace: String
    /// It holds only for these replicas, and for this table of locks.
    let placementEpoch: UInt64
    let locksID: UUID
    let state: Mutex<State>
    private let ended: Atomic<Bool> = Atomic(false)

    init(_ tracked: TrackedKeyspace, placementEpoch: UInt64, now: UInt64) {
        keyspace = tracked.locks.keyspace
        locksID = tracked.locks.storageID
        self.placementEpoch = placementEpoch
        state = Mutex(State(useTime: now))
    }

    var isEnded: Bool { ended.load(ordering: .sequentiallyConsistent) }
    var span: (start: Int64, end: Int64)? { state.withLock { $0.progress.span } }

    func end() { ended.store(true, ordering: .sequentiallyConsistent) }

    func noteApplied(_ record: MissedRecords.Entry) { change { $0.progress.noteApplied(record) } }

    func noteClose(of time: Int64, missed: [UUID]?, after earlier: Int64, now: UInt64) {
        change { state in
            state.progress.noteClose(of: time, missed: missed, after: earlier)
            if state.stallTime == nil, state.progress.span?.end ?? .max < time { state.stallTime = now }
        }
    }

    private func change(_ body: (inout State) -> Void) {
        let reached: [Once<Void>] = state.withLock { state in
            let before: Int64? = state.progress.span?.end
            body(&state)
            if state.progress.isOverfull { end() }
            guard let end = state.progress.span?.end, end != before else { return [] }
            state.stallTime = nil
            defer { state.waiters.removeAll { $0.time <= end } }
            return state.waiters.compactMap { $0.time <= end ? $0.done : nil }
        }
        for done in reached { done.call(()) }
    }
}
