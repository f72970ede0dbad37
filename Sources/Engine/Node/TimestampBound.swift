// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Storage
import Synchronization

/// Keeps the timestamps of a lone node's conditional writes in order across restarts, even if the wall clock is set back.
///
///     DATA/timestamps: the bound, in microseconds since 1970
///
/// No conditional write is made with a timestamp above the bound before a higher one is durable. To wait with the
/// acknowledgement wouldn't do: a crash may leave a write that nobody was told of, and the next one builds on it. So none
/// that a restart finds is later than the bound, nor, of course, than the latest write that there is.
package final class TimestampBound: Sendable {
    private struct State {
        var isMoving = false
        var waiting: [@Sendable (String?) -> Void] = []
    }

    /// How far the bound is put ahead, in microseconds; at half of it, it is moved on in the background.
    private static let margin: Int64 = 60_000_000

    /// No conditional write from before the start has a later timestamp.
    package let latestBeforeStart: Int64
    /// The latest of what there was before the start, or has come back since, counted on until the wall clock is past it.
    private let lastAhead: Atomic<Int64>
    private let durable: Atomic<Int64>
    private let state = Mutex(State())
    private let file: CheckedFile
    private let background: any Executor
    /// Held while the file is written.
    private let isClosed = Mutex(false)

    /// - Parameter latest: the latest timestamp of all that the node has.
    init(_ environment: Environment, dataDirectory: String, latest: Int64) throws(StorageError) {
        let path = "\(dataDirectory)/timestamps"
        file = CheckedFile(path, environment.fileSystem)
        background = environment.background
        var bound: Int64 = 0
        let failure = file.read { (reader: inout ByteReader) throws(MalformedBytes) in
            bound = try reader.readBigEndian()
        }
        durable = Atomic(bound)
        // Clients may write with timestamps from the far future, which conditional writes are not to follow.
        let before = min(bound, latest)
        latestBeforeStart = before
        lastAhead = Atomic(before)
        guard let failure else { return }
        throw .corruption(
            CorruptionError(
                path: path,
                offset: 0,
                expected: "the bound of conditional writes' timestamps",
                found: "\"\(failure)\"",
                advice: "check the disk; if the wall clock wasn't set back, the file can be removed"
            )
        )
    }

    /// The timestamp for a conditional write that would have `timestamp` by the clock: later than all that there was before.
    package func next(_ timestamp: Int64) -> Int64 {
        guard timestamp <= lastAhead.load(ordering: .relaxed) else { return timestamp }
        return lastAhead.wrappingAdd(1, ordering: .relaxed).newValue
    }

    /// Rows of before are about to come back, the latest of them with `timestamp`. They may have been written before the start,
    /// which hasn't seen them, and before the clock was set back.
    func noteReturn(of timestamp: Int64) {
        let latest = min(timestamp, durable.load(ordering: .acquiring))
        var seen = lastAhead.load(ordering: .relaxed)
        while seen < latest {
            let (exchanged, original) = lastAhead.compareExchange(expected: seen, desired: latest, ordering: .relaxed)
            if exchanged { return }
            seen = original
        }
    }

    /// Whether something may be written with `timestamp` now. Moves the bound on before it is reached.
    package func covers(_ timestamp: Int64) -> Bool {
        if !isFarBelow(timestamp) { move(over: timestamp, nil) }
        return timestamp <= durable.load(ordering: .acquiring)
    }

    private func isFarBelow(_ timestamp: Int64) -> Bool {
        timestamp &+ TimestampBound.margin / 2 <= durable.load(ordering: .acquiring)
    }

    /// Calls back when the bound has been moved, which may have begun for an earlier timestamp, or with what stands
    /// against it.
    package func move(over timestamp: Int64, _ done: (@Sendable (String?) -> Void)?) {
        let begins = state.withLock { state in
            if let done { state.waiting.append(done) }
            let begins = !state.isMoving
            state.isMoving = true
            return begins
        }
        guard begins else { return }
        background.execute { [self] in
            let failure = write(over: timestamp)
            let waiting = state.withLock { state in
                let waiting = state.waiting
                state = State()
                return waiting
            }
            for done in waiting { done(failure) }
        }
    }

    private func write(over timestamp: Int64) -> String? {
        isClosed.withLock { (isClosed) -> String? in
            if isClosed { return "the node is closed" }
            // Moved by another, meanwhile.
            guard !isFarBelow(timestamp) else { return nil }
            let bound = timestamp &+ TimestampBound.margin
            var contents = ByteWriter(capacity: 8)
            contents.appendBigEndian(bound)
            if let failure = file.write(contents.view) { return failure }
            durable.store(bound, ordering: .releasing)
            return nil
        }
    }

    /// Leaves the file to the next process, when what is being written is there.
    func close() { isClosed.withLock { $0 = true } }
}
