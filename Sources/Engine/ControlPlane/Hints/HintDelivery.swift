// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// A write that a node has missed, as it is read from a file.
struct KeptHint: Sendable {
    /// When it was made, or missed first, in seconds since 1970.
    let since: Int64
    let mutation: [UInt8]
    /// How many are before it in its file.
    let place: Int

    /// The hints of a file; if it is damaged, those before that.
    static func read(
        _ files: any FileSystem,
        _ path: String,
        _ number: UInt64
    ) -> (hints: [KeptHint], damage: StorageError?) {
        var hints: [KeptHint] = []
        do throws(StorageError) {
            let contents = try FileContents(files, path: path)
            let reader = RecordLogReader(path: path, kind: .hints, segment: number, mayBeTorn: true)
            _ = try reader.read(contents.view) { (_, payload) in
                guard payload.count > 8 else { return }
                let since = payload.loadBigEndian(0, as: Int64.self)
                hints.append(KeptHint(since: since, mutation: payload.dropFirst(8).array, place: hints.count))
            }
            return (hints, nil)
        } catch {
            return (hints, error)
        }
    }
}

/// What has become of the hints of a file.
struct HintProgress: Sendable {
    /// How many are delivered.
    let count: Int
    /// The places of those that aren't.
    let left: Set<Int>
    /// Whether the first one isn't.
    let isFirstLeft: Bool
    /// Whether all were tried, and the node has taken what it can for now.
    let isThrough: Bool
    /// Why one isn't delivered; nil if all are.
    let failure: String?
}

/// Sends hints to a node, some at a time.
final class HintDelivery: @unchecked Sendable {  // Owner: the first shard's executor.
    /// So much earlier than they may some go, in nanoseconds: not each is worth a timer.
    private static let haste: UInt64 = 10_000_000
    /// Requests of clients get a turn after so many hints.
    private static let hintsInTurn: Int = 128
    private static let burstTime: UInt64 = 100_000_000
    /// The memory that a hint takes on its way, beside its mutation.
    private static let overhead: Int = 512

    private let hints: [KeptHint]
    private let flow: BulkFlow
    /// Of the hints that are on their way, by their indices.
    @ShardOwned private var tickets: [Int: BulkFlow.Ticket] = [:]
    private let node: NodeID
    /// Keeps what others are to have who are down.
    private let store: HintStore
    private let coordinator: Coordinator
    private let inFlightMax: Int
    private let notice: @Sendable (String) -> Void
    /// In bytes a second; 0 for no bound.
    private let throughput: Int
    private let acceptsAnyOwner: Bool
    private let done: @Sendable (HintProgress) -> Void
    @ShardOwned private var next = 0
    /// Why no more are sent.
    @ShardOwned private var failure: String?
    /// Why one was passed over that is to be tried again later.
    @ShardOwned private var refusal: String?
    /// Those that were sent and aren't delivered.
    @ShardOwned private var missing: Set<Int> = []
    @ShardOwned private var isSending = false
    /// When the next may be sent, in the monotonic clock's nanoseconds, and whether there is a timer for it.
    @ShardOwned private var freeAt: UInt64 = 0
    @ShardOwned private var isTimed = false
    @ShardOwned private var isOver = false

    /// - Parameters:
    ///   - notice: told of hints that are passed over, since they can never be applied.
    ///   - done: is called when nothing is on its way any more.
    init(
        _ hints: [KeptHint],
        to node: NodeID,
        of store: HintStore,
        _ coordinator: Coordinator,
        inFlightMax: Int,
        throughput: Int,
        acceptsAnyOwner: Bool,
        notice: @escaping @Sendable (String) -> Void,
        done: @escaping @Sendable (HintProgress) -> Void
    ) {
        flow = BulkFlow(in: coordinator.messenger.bulk, windowMin: 64 << 10, initialWindow: 512 << 10)
        self.throughput = throughput
        self.acceptsAnyOwner = acceptsAnyOwner
        self.hints = hints
        self.node = node
        self.store = store
        self.coordinator = coordinator
        self.inFlightMax = inFlightMax
        self.notice = notice
        self.done = done
    }

    func start() { coordinator.node.shards[0].run { [self] shard in send(shard) } }

    private func send(_ shard: Shard) {
        // A hint that nobody needs any more, as of a table that was dropped, is done within the call that sends it.
        guard !isSending else { return }
        isSending = true
        let turnEnd = next + Self.hintsInTurn
        while failure == nil, next < min(hints.count, turnEnd), tickets.count < inFlightMax, let ticket = admit(hints[next], shard) {
            let index = next
            next += 1
            tickets[index] = ticket
            missing.insert(index)
            deliver(index, shard)
        }
        isSending = false
        if next == turnEnd, next < hints.count { shard.executor.yield { [self] in send(shard) } }
        guard tickets.isEmpty, !isOver, failure != nil || next == hints.count else { return }
        isOver = true
        let left = Set(hints[next...].map(\.place)).union(missing.map { hints[$0].place })
        done(
            HintProgress(
                count: hints.count - left.count,
                left: left,
                isFirstLeft: missing.contains(0),
                isThrough: failure == nil,
                failure: failure ?? refusal
            )
        )
    }

    /// - Parameter restarts: how often it was begun anew since rows had moved.
    private func deliver(_ index: Int, _ shard: Shard, restarts: Int = 0) {
        let since = hints[index].since
        let view = coordinator.view
        let (mutation, owners) =
            Self.rest(
                ofHint: hints[index].mutation, keptSince: since, for: node, toAllOwners: acceptsAnyOwner, in: view,
                on: coordinator.node)
        // Whoever has the range now may be down for days: the node's other hints must not wait for that.
        let away = owners.filter { ($0 != node || acceptsAnyOwner) && !coordinator.peers.isAlive($0) }
        let others = owners.filter { !away.contains($0) }
        // Whoever has missed it may not be an owner any more, or not for long: if it got it all the same, nobody else would.
        let again = { @Sendable [self] in
            guard restarts < Coordinator.restartsMax else { return finish(index, "the replicas of its rows keep changing", shard) }
            deliver(index, shard, restarts: restarts + 1)
        }
        coordinator.deliver(mutation, to: others, owner: shard, in: view, onMoved: again, flow: flow) { [self] count, failure in
            // A hint that nobody needs has made no round trip.
            if failure == nil, others == [node], let ticket = tickets[index] { flow.noteAnswer(to: ticket) }
            // If all owners are given up, so are their rows.
            if acceptsAnyOwner, count > 0 || owners.allSatisfy({ view.node($0)?.isLost == true }) { return finish(index, nil, shard) }
            if let failure {
                guard mayBeTaken(mutation, after: failure) else { return finish(index, nil, shard) }
                // Rows that can't be read stay so until somebody mends their file, and other hints don't need them.
                guard failure.reason == .corruption, !acceptsAnyOwner else { return finish(index, failure.text, shard) }
                refusal = refusal ?? failure.text
                release(index)
                return send(shard)
            }
            guard !away.isEmpty else { return finish(index, nil, shard) }
            keep(mutation, since: since, for: away[...], holders: count) { [self] failure in
                shard.run { [self] shard in finish(index, failure, shard) }
            }
        }
    }

    /// Keeps a write for owners who are down, one after the other.
    ///
    /// As with any write, who is away for too long needs a repair; but somebody has to have it, or get it. If a hint for one were
    /// no use where another gets none, each try would leave one more.
    ///
    /// - Parameter holders: how many have the write, or a hint for it.
    private func keep(
        _ mutation: [UInt8],
        since: Int64,
        for away: ArraySlice<NodeID>,
        holders: Int,
        done: @escaping @Sendable (String?) -> Void
    ) {
        guard let id = away.first else { return done(nil) }
        store.keep(mutation, for: id, since: since) { [self] outcome in
            switch outcome {
            case .failed: done("node \(id) is down, and hints for it cannot be stored right now")
            case .refused where holders == 0 && away.count == 1: done("node \(id) is down, and no more hints are stored for it")
            case .kept, .refused:
                let count = outcome == .kept ? holders + 1 : holders
                keep(mutation, since: since, for: away.dropFirst(), holders: count, done: done)
            }
        }
    }

    /// A hint is done with, or has failed and may be taken another time.
    private func finish(_ index: Int, _ failure: String?, _ shard: Shard) {
        release(index)
        if let failure {
            self.failure = self.failure ?? failure
        } else {
            missing.remove(index)
        }
        send(shard)
    }

    private func release(_ index: Int) { if let ticket = tickets.removeValue(forKey: index) { flow.release(ticket) } }

    /// Nil if a hint must wait: for the window, or for the throttle, for which there is a timer then.
    private func admit(_ hint: KeptHint, _ shard: Shard) -> BulkFlow.Ticket? {
        let now = coordinator.node.environment.clock.monotonicNanoseconds()
        guard throughput > 0, now + Self.haste < freeAt else {
            guard let ticket = flow.admit(hint.mutation.count + Self.overhead) else { return nil }
            // Answers come in bursts, a round trip apart, so the time between them is made up for.
            let start = max(freeAt, now - min(now, tickets.isEmpty ? 0 : Self.burstTime))
            if throughput > 0 { freeAt = start + UInt64(Double(hint.mutation.count) / Double(throughput) * 1e9) }
            return ticket
        }
        if !isTimed {
            isTimed = true
            shard.executor.schedule(after: freeAt - now) { [self] in
                isTimed = false
                send(shard)
            }
        }
        return nil
    }

    /// Whether a hint that has failed may be taken another time. One that is too large, or malformed by this node's own
    /// judgement, would keep back all that come after it.
    private func mayBeTaken(_ mutation: [UInt8], after failure: RequestFailure) -> Bool {
        var reason = failure.text
        do throws(MalformedBytes) {
            try MutationReader.check(mutation)
            guard failure.reason == .invalid else { return true }
        } catch {
            reason = error.description
        }
        let place = Coordinator.place(of: mutation)
        let table = place.flatMap { coordinator.node.schema.table(storageID: $0.table) }
        let name = table.map { "\($0.keyspace).\($0.name)" } ?? "an unknown table"
        notice(
            "A write of \(mutation.count) bytes to \(name), token \(place?.token.value ?? 0), that node \(node) has"
                + " missed cannot be applied there and was dropped; run a repair of the table: \(reason)"
        )
        return false
    }
}
