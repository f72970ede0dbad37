// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Storage
import Synchronization

/// The hybrid logical clock of tracked keyspaces, in microseconds since 1970: at least every timestamp that the node has accepted and
/// every time that it has closed. It also follows the wall clock, unless that is far ahead of the other nodes' (`ClockMonitor`).
///
///     DATA/clock: a bound that the clock starts from
///
/// Nobody may rely on a time of this clock before `covers` holds for it. The cells of CQL tables never use the clock, so its
/// times spread only to history and versions.
package final class HybridClock: Sendable {
    /// How far a wall clock may be ahead of the other nodes' and still be followed, in microseconds.
    package static let offsetMax: Int64 = 500_000

    /// How far the bound is put ahead. At half of that, it is renewed in the background.
    private static let margin: Int64 = 1_000_000

    private typealias Waiter = (time: Int64, done: @Sendable (String?) -> Void)

    /// The bound at the start, which no transaction of an earlier process has passed; 0 if there was none.
    package let boundAtStart: Int64
    private let wall: any Clock
    private let expiry: ExpiryClock
    private let background: any Executor
    private let file: CheckedFile
    private let latest: Atomic<Int64>
    private let bound: Atomic<Int64>
    /// `ClockSamples.Limits`, as offsets from the monotonic clock; `.max` for no limit. While `reached` is `.min`, none is known.
    private let reached: Atomic<Int64> = Atomic(.max)
    private let unpassed: Atomic<Int64> = Atomic(.max)
    private let renewal: Mutex<(isRunning: Bool, waiting: [Waiter])> = Mutex((false, []))
    /// Held while the file is written.
    private let isClosed: Mutex<Bool> = Mutex(false)

    init(_ environment: Environment, dataDirectory: String) throws(StorageError) {
        let path: String = "\(dataDirectory)/clock"
        (wall, background, file) = (environment.clock, environment.background, CheckedFile(path, environment.fileSystem))
        expiry = environment.expiryClock
        var stored: Int64 = 0
        let failure: String? = file.read { (reader: inout ByteReader) throws(MalformedBytes) in stored = try reader.readBigEndian()
        }
        boundAtStart = stored
        latest = Atomic(stored)
        bound = Atomic(stored)
        guard let failure else { return }
        let advice: String = "check the disk; if no node's wall clock has been ahead of the present, the file can be removed"
        throw .corruption(
            CorruptionError(path: path, offset: 0, expected: "the bound of the clock", found: "\"\(failure)\"", advice: advice)
        )
    }

    package func now() -> Int64 { max(physicalTime, raisedTime) }

    /// The latest time that the clock was raised to.
    var raisedTime: Int64 { latest.load(ordering: .sequentiallyConsistent) }

    /// The wall clock, as far as a majority of the nodes confirms it. Closed times do not depend on it, so it may lag or go back.
    var physicalTime: Int64 {
        let offset: Int64 = reached.load(ordering: .relaxed)
        return offset == .min ? 0 : limiting(wall.microsecondsSinceEpoch(), to: offset)
    }

    /// A time of some wall clock, or the majority's time if it is known to be too far ahead of that.
    func limiting(_ time: Int64) -> Int64 { limiting(time, to: unpassed.load(ordering: .relaxed)) }

    private func limiting(_ time: Int64, to offset: Int64) -> Int64 {
        guard offset != .max else { return time }
        let reference: Int64 = Int64(wall.monotonicNanoseconds() / 1000) + offset
        return time > reference + Self.offsetMax ? reference : time
    }

    /// Ignores the wall clock until `adopt`, since a node may start with a wrong one.
    package func distrustWallClock() { adopt(ClockSamples.Limits(reached: .min, unpassed: .max)) }

    package func adopt(_ limits: ClockSamples.Limits) {
        reached.store(limits.reached, ordering: .relaxed)
        unpassed.store(limits.unpassed, ordering: .relaxed)
        expiry.limit(toOffset: limits.reached)
    }

    package func raise(to time: Int64) {
        // Most calls change nothing, and must not take the cache line from the other shards.
        if time > raisedTime { latest.max(min(time, .max / 2), ordering: .sequentiallyConsistent) }
    }

    /// Whether the clock will be at least at `time` after a restart. Renews the bound before it is reached.
    func covers(_ time: Int64) -> Bool {
        let (time, bound): (Int64, Int64) = (min(time, .max / 2), bound.load(ordering: .acquiring))
        if time + Self.margin / 2 > bound { renew(for: nil) }
        return time <= bound
    }

    /// Raises the clock, and calls back on any thread once `covers` holds, or with the reason why it does not.
    package func raise(to time: Int64, done: @escaping @Sendable (String?) -> Void) {
        raise(to: time)
        if covers(time) { done(nil) } else { renew(for: (min(time, .max / 2), done)) }
    }

    private func renew(for waiter: Waiter?) {
        let begins: Bool = renewal.withLock { state in
            if let waiter { state.waiting.append(waiter) }
            return !exchange(&state.isRunning, with: true)
        }
        if begins { background.execute { [self] in write() } }
    }

    private func write() {
        let failure: String? = isClosed.withLock { (isClosed) -> String? in
            guard !isClosed else { return "the node is closed" }
            let next: Int64 = max(now() + Self.margin, bound.load(ordering: .relaxed))
            var contents: ByteWriter = ByteWriter(capacity: 8)
            contents.appendBigEndian(next)
            if let failure = file.write(contents.view) { return failure }
            bound.store(next, ordering: .releasing)
            return nil
        }
        for waiter in renewal.withLock({ exchange(&$0, with: (false, [])).waiting }) {
            if waiter.time <= bound.load(ordering: .acquiring) {
                waiter.done(nil)
            } else if let failure {
                waiter.done(failure)
            } else {
                renew(for: waiter)
            }
        }
    }

    /// Leaves the file to the next process.
    func close() { isClosed.withLock { $0 = true } }
}
