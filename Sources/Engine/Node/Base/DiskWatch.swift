// SPDX-License-Identifier: Apache-2.0

package import Cluster
internal import Environment
internal import Storage
import Synchronization

/// Notices when the node cannot store writes or metadata, so that clients can be sent to other nodes.
///
/// It runs on the shards, because any thread that touches the disk may hang.
package final class DiskWatch: Sendable {
    package enum Metadata: String, Sendable {
        case clusterLog = "the cluster log"
        case schema = "the schema"
    }

    /// What a shard has seen at its last check.
    private struct Observation {
        /// Why it cannot store writes, apart from waiting.
        var error: String?
        /// For how many nanoseconds its commit log has waited.
        var delay: UInt64 = 0
        var isFull: Bool = false
    }

    private static let pace: UInt64 = 1_000_000_000

    private let observations: Mutex<[Int: Observation]> = Mutex([:])
    private let health: Mutex<DiskHealth> = Mutex(DiskHealth())
    /// The checks since the control executor last ended a job. It syncs the cluster log, hints and the journal.
    private let controlSilence: Atomic<Int> = Atomic(0)
    private let controlJobCount: Atomic<Int> = Atomic(0)
    /// How often each has failed to be stored since its last success.
    private let metadataFailures: Mutex<[Metadata: Int]> = Mutex([:])
    private let hasStarted: Atomic<Bool> = Atomic(false)

    package var isRunning: Bool { hasStarted.load(ordering: .relaxed) }

    package var fitness: Fitness {
        isFailing ? .diskFailing : observations.withLock { $0.values.contains(where: \.isFull) } ? .diskFull : .fit
    }

    package var isFailing: Bool { health.withLock { $0.isFailing } }

    /// See `DiskHealth.delay`.
    package var delay: UInt64 { health.withLock { $0.delay } }

    package var isControlStalled: Bool { controlDelay > DiskHealth.delayMax }

    /// The first check only sends the executor a job.
    private var controlDelay: UInt64 { UInt64(max(controlSilence.load(ordering: .relaxed) - 1, 0)) * Self.pace }

    package func start(_ node: NodeContext, notice: @escaping @Sendable (String) -> Void) {
        guard !hasStarted.exchange(true, ordering: .relaxed) else { return }
        for shard in node.shards { watch(shard, of: node, notice) }
    }

    package func note(_ metadata: Metadata, isStored: Bool) {
        metadataFailures.withLock { $0[metadata] = isStored ? nil : $0[metadata, default: 0] + 1 }
    }

    /// Why metadata cannot be stored; nil if it can.
    package var controlFault: String? {
        isControlStalled ? "the thread that writes the cluster log and hints hangs" : metadataError
    }

    /// A single failure does not count, since its retry follows within a second.
    private var metadataError: String? {
        metadataFailures.withLock { $0.filter { $1 > 1 }.keys.map { "\($0.rawValue) cannot be written" }.min() }
    }

    private func watch(_ shard: Shard, of node: NodeContext, _ notice: @escaping @Sendable (String) -> Void) {
        let due = node.environment.clock.monotonicNanoseconds() + Self.pace
        shard.executor.schedule(after: Self.pace) { [self] in
            let store = shard.store
            // A late check means that the process has not run, as in a paused container.
            if case let now = node.environment.clock.monotonicNanoseconds(), now > due + Self.pace {
                store.discount(pause: now - due)
            }
            let seen = Observation(
                error: store.logFault(patience: .max) ?? store.flushFault,
                delay: store.logDelay,
                isFull: store.isDiskFull
            )
            observations.withLock { $0[shard.index] = seen }
            if shard.index == 0 {
                if let member = node.control { probe(member.control) }
                judge(notice)
                node.control?.note(.diskChecked)
            }
            watch(shard, of: node, notice)
        }
    }

    /// A long queue of short syncs is no hanging disk, so any job that ends counts as an answer.
    private func probe(_ control: any Executor) {
        let count = (control as? ThreadExecutor)?.completedJobCount ?? 0
        if controlJobCount.exchange(count, ordering: .relaxed) != count { controlSilence.store(0, ordering: .relaxed) }
        guard controlSilence.add(1, ordering: .relaxed).oldValue == 0 else { return }
        control.execute { [self] in controlSilence.store(0, ordering: .relaxed) }
    }

    private func judge(_ notice: @escaping @Sendable (String) -> Void) {
        let seen = observations.withLock { Array($0.values) }
        let error = seen.compactMap(\.error).min() ?? metadataError
        let delay = seen.reduce(controlDelay) { max($0, $1.delay) }
        let wasFailing = isFailing
        health.withLock { $0.check(hasError: error != nil, delay: delay) }
        guard isFailing != wasFailing else { return }
        guard isFailing else { return LogLevel.info.write("This node stores writes again", to: notice) }
        let fault = error ?? controlFault ?? "a write has waited \(delay / 1_000_000_000) s for the disk"
        LogLevel.error.write("This node cannot store writes; check its disk: \(fault)", to: notice)
    }
}
