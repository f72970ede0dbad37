// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Storage
import Synchronization

/// The hybrid logical clock of tracked keyspaces, in microseconds since 1970: at least the wall clock, and at least every
/// timestamp that the node has accepted and every time that it has closed.
///
///     DATA/clock: a bound that the clock starts from
///
/// Nobody may rely on a time of this clock before `covers` holds for it. Other tables never use the clock, so a fast wall clock
/// spreads only to the versions of tracked documents.
package final class HybridClock: Sendable {
    /// How far the bound is put ahead. At half of that, it is renewed in the background.
    private static let margin: Int64 = 1_000_000

    private typealias Waiter = (time: Int64, done: @Sendable (String?) -> Void)

    private let wall: any Clock
    private let background: any Executor
    private let file: CheckedFile
    private let latest: Atomic<Int64>
    private let bound: Atomic<Int64>
    private let renewal: Mutex<(isRunning: Bool, waiting: [Waiter])> = Mutex((false, []))
    /// Held while the file is written.
    private let isClosed: Mutex<Bool> = Mutex(false)

    init(_ environment: Environment, dataDirectory: String) throws(StorageError) {
        let path: String = "\(dataDirectory)/clock"
        (wall, background, file) = (environment.clock, environment.background, CheckedFile(path, environment.fileSystem))
        var stored: Int64 = 0
        let failure: String? = file.read { (reader: inout ByteReader) throws(MalformedBytes) in stored = try reader.readBigEndian()
        }
        latest = Atomic(stored)
        bound = Atomic(stored)
        guard let failure else { return }
        let advice: String = "check the disk; if no node's wall clock has been ahead of the present, the file can be removed"
        throw .corruption(
            CorruptionError(path: path, offset: 0, expected: "the bound of the clock", found: "\"\(failure)\"", advice: advice)
        )
    }

    package func now() -> Int64 { max(wall.microsecondsSinceEpoch(), latest.load(ordering: .sequentiallyConsistent)) }

    package func raise(to time: Int64) { latest.max(min(time, .max / 2), ordering: .sequentiallyConsistent) }

    /// Whether the clock will be at least at `time` after a restart. Renews the bound before it is reached.
    func covers(_ time: Int64) -> Bool {
        let (time, bound): (Int64, Int64) = (min(time, .max / 2), bound.load(ordering: .acquiring))
        if time + Self.margin / 2 > bound { renew(for: nil) }
        return time <= bound
    }

    /// Raises the clock, and calls back on any thread once `covers` holds, or with the reason why it does not.
    func raise(to time: Int64, done: @escaping @Sendable (String?) -> Void) {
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
