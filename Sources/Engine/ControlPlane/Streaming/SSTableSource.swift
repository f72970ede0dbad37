// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage
import Synchronization

/// Gives other nodes the SSTables that they take over (`SSTableFetch`).
///
/// The files of an offer stay as they were, also when they are compacted meanwhile, until they aren't needed any more or
/// nothing of them has been asked for in a minute.
final class SSTableSource: Sendable {
    private struct Session {
        let files: [SharedSSTable]
        /// In the monotonic clock's nanoseconds.
        var usedAt: UInt64
    }

    private struct State {
        var sessions: [UInt64: Session] = [:]
        /// Whether there is a timer for those that nobody asks for any more.
        var isLookDue = false
    }

    /// What the shards have, by the files' numbers.
    private final class Found: Sendable {
        let files = Mutex<[UInt64: SharedSSTable]>([:])

        func add(_ shared: [SharedSSTable]) {
            files.withLock { files in
                for file in shared { files[file.number] = files[file.number]?.joined(with: file) ?? file }
            }
        }
    }

    private static let idleMax: UInt64 = 60_000_000_000
    private static let sessionsMax = 64

    private let node: Node
    private let state = Mutex(State())

    init(_ node: Node) { self.node = node }

    private var now: UInt64 { node.environment.clock.monotonicNanoseconds() }

    /// Does what a message asks for and answers it.
    func handle(_ message: InternodeMessage, answer: @escaping ReplicaService.Answer) {
        do throws(MalformedBytes) {
            switch try StreamRequest(decoding: message.body) {
            case .offer(let table, let ranges, let timeout): offer(table, ranges, until: deadline(timeout), answer)
            case .read(let session, let file, let offset, let count, let timeout):
                read(session, file, offset..<offset + count, until: deadline(timeout), answer)
            case .end(let session):
                state.withLock { $0.sessions[session] = nil }
                answer(.streamAnswer, [])
            }
        } catch {
            answer(.failure, RequestFailure(.unknown, error.description).bytes)
        }
    }

    /// When the answer to what has come now isn't waited for any more.
    private func deadline(_ timeout: UInt64) -> UInt64 { now + min(timeout, 1 << 50) * 1000 }

    private func offer(
        _ table: UUID,
        _ ranges: [TokenRange],
        until deadline: UInt64,
        _ answer: @escaping ReplicaService.Answer
    ) {
        let found = Found()
        node.onEachShard({ [self] shard, finish in
            guard now < deadline, let table = shard.store.table(storageID: table) else { return finish(nil) }
            shard.store.share(table, ranges) { result in
                switch result {
                case .success(let shared):
                    found.add(shared)
                    finish(nil)
                case .failure(let error): finish(error)
                }
            }
        }, done: { [self] error in
            // It has been asked for anew, and nobody would end this session.
            guard now < deadline else { return }
            if let error { return answer(.failure, RequestFailure(error).bytes) }
            // Damaged ones first: of tokens for which they have lost something, nothing else has to come.
            let files = found.files.withLock { files in
                files.values.sorted { ($0.isDamaged ? 0 : 1, $0.number) < ($1.isDamaged ? 0 : 1, $1.number) }
            }
            // Of nothing there is nothing to keep.
            guard let session = files.isEmpty ? 0 : open(files) else {
                let text = "\(Self.sessionsMax) SSTable transfers are in progress; try again later"
                return answer(.failure, RequestFailure(.overloaded, text).bytes)
            }
            let offer = StreamOffer(
                session: session,
                files: files.map {
                    .init(number: $0.number, size: $0.size, isDamaged: $0.isDamaged, ranges: $0.ranges)
                }
            )
            answer(.streamAnswer, offer.bytes)
        })
    }

    /// Keeps files for whoever has asked for them; nil if too many do.
    private func open(_ files: [SharedSSTable]) -> UInt64? {
        // Not a count: after a restart, who asks for a file of before must not get another.
        let id = node.environment.random.next()
        let (isFull, isLookDue) = state.withLock { state in
            guard state.sessions.count < Self.sessionsMax else { return (true, true) }
            state.sessions[id] = Session(files: files, usedAt: now)
            defer { state.isLookDue = true }
            return (false, state.isLookDue)
        }
        if !isLookDue { forgetLater() }
        return isFull ? nil : id
    }

    /// Looks for what nobody asks for any more, as long as there is anything.
    private func forgetLater() {
        node.shards[0].executor.schedule(after: Self.idleMax) { [self] in
            let isAnyLeft = state.withLock { state in
                state.sessions = state.sessions.filter { now - $0.value.usedAt < Self.idleMax }
                state.isLookDue = !state.sessions.isEmpty
                return state.isLookDue
            }
            if isAnyLeft { forgetLater() }
        }
    }

    private func read(
        _ session: UInt64,
        _ number: Int,
        _ part: Range<Int>,
        until deadline: UInt64,
        _ answer: @escaping ReplicaService.Answer
    ) {
        let file = state.withLock { state -> SharedSSTable? in
            guard let files = state.sessions[session]?.files, number < files.count else { return nil }
            state.sessions[session]?.usedAt = now
            return files[number]
        }
        guard let file, part.upperBound <= file.size else {
            let text = "the SSTable is not part of a transfer; request the file list again"
            return answer(.failure, RequestFailure(.unknown, text).bytes)
        }
        node.environment.compacting.execute { [self] in
            // Compactions may have kept it waiting until it was asked for anew.
            guard now < deadline else { return }
            do throws(StorageError) {
                answer(.streamAnswer, try file.bytes(at: part.lowerBound, count: part.count))
            } catch {
                // Also what the disk doesn't give: the other files can be had.
                answer(.failure, RequestFailure(.corruption, error.description).bytes)
            }
        }
    }
}
