// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Cluster
internal import Environment
package import Model
internal import Storage
import Synchronization

/// Stores a member's `Absences`: the times from which it keeps tombstones, because peers may have missed them.
///
/// After a restart, the node keeps the tombstones from each peer's last saved heartbeat on. A deletion from a slow clock may have
/// arrived later, and yet have an earlier time. A start finds it in the commit log, but only until a flush. The file *covers* a
/// deletion if a start would keep it without the log. The member *takes* the times of new deletions from the shards each second.
///
/// Invariants:
/// 1. Before a flush, an existing file covers the deletions that no save has accounted for. If it cannot, the flush gets the error.
/// 2. A save keeps covering the deletions that were flushed but not yet taken, since its caller cannot know of them.
///
/// The format is in docs/internals/formats/node.md.
package final class AbsenceFile: Sendable {
    private struct Contents {
        var absences: Absences
        /// The encoded `MissedPurges`.
        let purges: [UInt8]
    }

    /// Times are those of deletions, in seconds since 1970.
    private struct State {
        /// Without what flushes have added.
        var contents: Contents?
        /// The earliest that was taken since the last save.
        var taken: Int64 = .max
        /// The earliest that a flush has seen, and that is not taken yet.
        var flushed: Int64 = .max
        /// The file is known to cover those from this one on.
        var covered: Int64 = .max
    }

    private let environment: Environment
    private let path: String
    private let state: Mutex<State> = Mutex(State())

    init(_ files: TableFiles) {
        environment = files.environment
        path = "\(files.root)/cluster/absences"
        files.beforeFlush.change { $0 = { self.coverArrivals(untaken: $0) } }
    }

    private var file: CheckedFile { CheckedFile(path, environment.fileSystem) }

    /// Like `CheckedFile.read`. `body` gets the absences without this run's flushes, and a reader of the rest.
    package func read(_ body: (Absences, inout ByteReader) throws(MalformedBytes) -> Void) -> String? {
        let (failure, contents) = state.withLock { (load(&$0), $0.contents) }
        guard let contents else { return failure }
        do throws(MalformedBytes) {
            try contents.purges.withView { (view) throws(MalformedBytes) in
                var reader = ByteReader(view)
                try body(contents.absences, &reader)
            }
            return nil
        } catch {
            return "\(path) can't be used (\(error))"
        }
    }

    /// The times of the deletions that have arrived since the last call, for which the next `save` must account.
    package func takeArrivals(of shards: [Shard]) -> DeletionTimes {
        state.withLock { state in
            let times = shards.reduce(into: DeletionTimes()) { $0.formUnion($1.store.takeArrivals()) }
            state.taken = min(state.taken, times.earliest)
            state.flushed = .max
            return times
        }
    }

    /// Returns whether it has succeeded.
    package func save(_ absences: Absences, purges: [UInt8]) -> Bool {
        let contents = Contents(absences: absences, purges: purges)
        return state.withLock { state in
            guard (try? write(widened(contents, to: state.flushed) ?? contents)) != nil else { return false }
            state = State(contents: contents, flushed: state.flushed, covered: state.flushed)
            return true
        }
    }

    /// Makes the file cover the deletions that were taken, and those from `untaken` on. It seldom needs to write for that.
    private func coverArrivals(untaken: Int64) -> FileError? {
        state.withLock { state in
            state.flushed = min(state.flushed, untaken)
            let earliest = min(state.flushed, state.taken)
            guard earliest < state.covered else { return nil }
            _ = load(&state)
            do throws(FileError) {
                if let contents = state.contents, let wider = widened(contents, to: earliest) { try write(wider) }
            } catch {
                return error
            }
            state.covered = earliest
            return nil
        }
    }

    /// Nil if a start would keep a deletion of that time anyway.
    private func widened(_ contents: Contents, to seconds: Int64) -> Contents? {
        let start = min(max(seconds, 0), .max / 1_000_000) * 1_000_000
        var wider = contents
        return wider.absences.coverAfterRestart(deletedAt: start, now: environment.clock.microsecondsSinceEpoch()) ? wider : nil
    }

    private func load(_ state: inout State) -> String? {
        guard state.contents == nil else { return nil }
        return file.read { (reader: inout ByteReader) throws(MalformedBytes) in
            guard try reader.readByte() == 1 else { throw MalformedBytes(offset: 0, expected: "format 1") }
            state.contents = try Contents(absences: Absences(from: &reader), purges: reader.readView(reader.remaining).array)
        }
    }

    private func write(_ contents: Contents) throws(FileError) {
        var writer = ByteWriter(capacity: 256)
        writer.append(UInt8(1))
        contents.absences.encode(to: &writer)
        contents.purges.withView { writer.append($0) }
        try file.store(writer.view)
    }
}
