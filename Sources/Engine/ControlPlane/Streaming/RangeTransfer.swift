// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage
import Synchronization

/// Brings the rows of ranges of tokens to this node, from those who own them; or makes the owners' rows the same.
///
///     files (`FileCopy`) ── digests of what is here ── rows where digests differ, or no files have come
///
/// One owner's files may lack acknowledged writes, so each unit is compared with a quorum of the owners when it is live.
/// It goes on where it was after a failure or a restart (`TransferNotes`), and counts what it has done for the tools.
final class RangeTransfer: Sendable {
    /// Each piece counts in `open` from its creation until `close`, wherever it waits.
    struct State {
        var progress: TransferProgress = TransferProgress()
        /// The pieces to read by rows and to compare by digests, the next one last.
        var stretches: [TransferPiece] = []
        var spans: [TransferPiece] = []
        /// How many stretches are on their way or wait for a retry, and how many batches of digests.
        var readCount: Int = 0
        var batchCount: Int = 0
        /// By part, the tokens that wait for their files. They count as one piece.
        var awaited: [Int: [TokenRange]] = [:]
        var isCopying: Bool = false
        var isTimed: Bool = false
        /// How many pieces of each part aren't done, and how many parts of each table and of each repair target.
        var open: [Int] = []
        var openParts: [TransferRecord.Subject: Int] = [:]
        var openTargets: [Int: Int] = [:]
        /// How many reads have failed that wanted the answer of a node that loses its range.
        var failures: [NodeID: Int] = [:]
        var failure: String?
        /// Why the first piece failed that needed what is damaged on a replica: the others go on.
        var damage: String?
        /// Whether it was waited in vain for a damaged file to be mended.
        var hasMetDamage: Bool = false
        var pauses: PauseTime = PauseTime()
        /// When nothing was left to be done.
        var endedAt: UInt64?
        var done: (@Sendable (String?) -> Void)?
    }

    /// Pieces that wait for a retry have no place in a window, so their number has a bound of its own.
    static let readsMax: Int = 512
    /// No more digests are compared while so many differences wait to be read.
    private static let stretchesMax: Int = 4096

    let member: any TransferContext
    let purpose: TransferPlan.Purpose
    let plan: TransferPlan
    let notes: TaskNotes?
    let isRepair: Bool
    /// Whether it rests four times as long as it works, on one thing after the other.
    let isGentle: Bool
    /// By keyspace, since their replicas may be at different distances.
    let flows: [String: BulkFlow]
    let state: Mutex<State>
    private let partsBySubject: [TransferRecord.Subject: [Int]]
    private let onTargetDone: @Sendable (Int) -> Void
    private let begunAt: UInt64
    private let cancelled: Atomic<Bool> = Atomic(false)

    var coordinator: Coordinator { member.coordinator }
    var now: UInt64 { member.node.environment.clock.monotonicNanoseconds() }

    /// - Parameters:
    ///   - notes: what was done of it before, and where that is noted; nil for a repair.
    ///   - hasMetDamage: whether the caller has waited in vain for a damaged file already.
    ///   - onTargetDone: called with the index of each target of a repair whose replicas are equal now.
    init(
        _ purpose: TransferPlan.Purpose,
        _ member: any TransferContext,
        notes: TaskNotes? = nil,
        isGentle: Bool = false,
        hasMetDamage: Bool = false,
        onTargetDone: @escaping @Sendable (Int) -> Void = { _ in }
    ) {
        let plan = TransferPlan(purpose, member, notes)
        self.member = member
        self.purpose = purpose
        self.plan = plan
        self.notes = notes
        self.isGentle = isGentle
        self.onTargetDone = onTargetDone
        if case .repair = purpose { isRepair = true } else { isRepair = false }
        begunAt = member.node.environment.clock.monotonicNanoseconds()
        partsBySubject = Dictionary(grouping: plan.parts.indices) { plan.parts[$0].subject }
        flows = Dictionary(
            uniqueKeysWithValues: Set(plan.parts.map(\.subject.keyspace)).map {
                ($0, BulkFlow(in: member.coordinator.messenger.bulk, windowMin: 4 * Self.stretchCost))
            }
        )
        state = Mutex(State(hasMetDamage: hasMetDamage))
        state.withLock { fill(&$0) }
    }

    private func fill(_ state: inout State) {
        state.open = plan.parts.map { _ in 0 }
        for (index, part) in plan.parts.enumerated().reversed() {
            let rest = notes?.rest(of: part.range, part.subject) ?? [part.range]
            for range in TokenRange.subtract(rest, part.awaited).reversed() {
                let isHere = part.isOwned || notes?.isCopied(range, part.subject) == true
                add(TransferPiece(range, of: index, isHere: isHere, proof: part.target?.proof), to: &state)
            }
            if !part.awaited.isEmpty {
                state.awaited[index] = part.awaited
                state.open[index] += 1
            }
            state.openParts[part.subject, default: 0] += rest.isEmpty ? 0 : 1
            if let target = part.target { state.openTargets[target.index, default: 0] += 1 }
        }
        state.isCopying = !plan.copies.isEmpty
        state.progress.rangesTotal = plan.parts.count
        state.progress.rangesBefore = state.open.count { $0 == 0 }
        state.progress.rangesDone = state.progress.rangesBefore
        state.progress.tablesTotal = state.openParts.count
        state.progress.tablesDone = state.openParts.values.count { $0 == 0 }
    }

    /// Queues a new piece, for digests if this node has rows to compare.
    private func add(_ piece: TransferPiece, to state: inout State) {
        state.open[piece.part] += 1
        if piece.isHere || isRepair {
            state.spans.append(piece)
        } else {
            state.stretches.append(piece)
        }
    }

    /// The keyspaces of which a lost node had rows that nobody else has.
    var lost: Set<String> { plan.lost }

    var progress: TransferProgress {
        let now = now
        return state.withLock { state in
            var progress = state.progress
            // It is asked for as long as others fetch.
            let end = state.endedAt ?? now
            progress.duration = max(Int(end - begunAt) - Int(state.pauses.total(at: end)), 0)
            return progress
        }
    }

    /// Makes it end at its next stretches, as failed.
    func cancel() { cancelled.store(true, ordering: .relaxed) }

    var isCancelled: Bool { cancelled.load(ordering: .relaxed) }

    /// Whether nothing has failed but what needs damaged files.
    var isOnlyDamaged: Bool { state.withLock { $0.failure == nil && $0.damage != nil } }

    /// Begins; `done` is called with nil when all is where it should be and on the disk, or with what stands against it.
    func start(done: @escaping @Sendable (String?) -> Void) {
        state.withLock { $0.done = done }
        guard !plan.tracked.isEmpty || !plan.drained.isEmpty else { return begin() }
        Task(executorPreference: member.node.shards[0].executor) { [self] in
            let lost: [NodeID] = purpose.lost(coordinator.view.nodes)
            var failure: String? = await member.drainVotes(in: plan.drained, lost: lost)
            if failure == nil { failure = await member.adoptClocks(of: plan.tracked, lost: lost) }
            guard let failure else { return begin() }
            finishCopy(failure: failure)
        }
    }

    private func begin() {
        if !plan.copies.isEmpty { FileCopy(plan.copies, coordinator, for: self, notice: member.notice).start() }
        proceed()
    }

    // MARK: Pieces

    /// Begins what waits, as much as may be at a time; ends when nothing is left.
    func proceed() {
        while let (piece, ticket) = takeStretch() { read(piece, ticket) }
        while beginsBatch() { Task(executorPreference: member.node.shards[0].executor) { [self] in await compareBatch() } }
        let now = now
        let done = state.withLock { state -> (@Sendable (String?) -> Void)? in
            guard state.readCount == 0, state.batchCount == 0, !state.isCopying, state.stretches.isEmpty, state.spans.isEmpty,
                let done = state.done.take()
            else { return nil }
            state.endedAt = now
            return done
        }
        guard let done else { return }
        if !plan.tracked.isEmpty { member.node.reloadOpenWrites() }
        if let failure = state.withLock({ $0.failure }) { return done(failure) }
        guard !isCancelled else { return done("it was aborted") }
        if let damage = state.withLock({ $0.damage }) { return done(damage) }
        member.node.onEachShard { shard, finish in
            shard.store.whenDurable(finish)
        } done: { error in
            done(error.map { "\($0)" })
        }
    }

    private func takeStretch() -> (TransferPiece, BulkFlow.Ticket)? {
        state.withLock { state in
            if state.failure != nil || isCancelled { (state.stretches, state.spans) = ([], []) }
            let mayRead = isGentle ? state.readCount + state.batchCount == 0 : state.readCount < Self.readsMax
            guard mayRead, let piece = state.stretches.last else { return nil }
            if let delay = coordinator.messenger.bulk.delay {
                if !exchange(&state.isTimed, with: true) { proceed(after: min(delay, 1_000_000_000)) }
                return nil
            }
            guard let ticket = flow(of: piece)?.admit(Self.cost(of: piece)) else { return nil }
            state.readCount += 1
            return (state.stretches.removeLast(), ticket)
        }
    }

    private func proceed(after delay: UInt64) {
        member.node.shards[0].executor.schedule(after: delay) { [self] in
            state.withLock { $0.isTimed = false }
            proceed()
        }
    }

    private func beginsBatch() -> Bool {
        state.withLock { state in
            let mayBegin =
                isGentle
                ? state.readCount + state.batchCount + state.stretches.count == 0
                : state.batchCount < batchesMax
                    && (state.stretches.count < Self.stretchesMax || state.batchCount == 0 && state.readCount == 0)
            guard mayBegin, !state.spans.isEmpty else { return false }
            state.batchCount += 1
            return true
        }
    }

    /// The level at which a piece is read now, and the owners that are left out.
    func sources(of piece: TransferPiece, in view: ClusterView) -> (level: Consistency, omitted: [NodeID]) {
        let part = plan.parts[piece.part]
        // Another may have been given up since this was planned.
        let lost = purpose.lost(view.nodes) + part.unsure
        guard case .gain = purpose, part.level == .eachQuorum, let placement = view.placement(of: part.subject.keyspace) else {
            return (part.level, lost)
        }
        let owners = placement.map.replicas(of: piece.range.first).owners(in: view, coordinator.peers)
        guard case .allBut(let down) = TransferSources(of: owners, lost: lost, placement.factors, dataCenter: view.localDataCenter)
        else { return (part.level, lost) }
        return (.all, lost + down)
    }

    func flow(of piece: TransferPiece) -> BulkFlow? { flows[plan.parts[piece.part].subject.keyspace] }

    /// Notes that some tokens of a piece are done.
    func noteDone(_ range: TokenRange, of piece: TransferPiece) {
        for own in piece.own(range) { notes?.noteDone(own, of: plan.parts[piece.part].subject) }
    }

    /// Counts a piece of a part as done.
    func close(part index: Int) {
        let part = plan.parts[index]
        let (isPartDone, isTargetDone) = state.withLock { state -> (Bool, Bool) in
            state.open[index] -= 1
            guard state.open[index] == 0 else { return (false, false) }
            state.progress.rangesDone += 1
            state.openParts[part.subject, default: 1] -= 1
            if state.openParts[part.subject] == 0 { state.progress.tablesDone += 1 }
            guard let target = part.target else { return (true, false) }
            state.openTargets[target.index, default: 1] -= 1
            return (true, state.openTargets[target.index] == 0)
        }
        // This covers the tokens that several pieces have shared.
        if isPartDone { notes?.noteDone(part.range, of: part.subject) }
        if isTargetDone, let target = part.target { onTargetDone(target.index) }
    }

    /// Those tables whose rows or states a piece is of, without what was dropped or truncated since.
    func tables(of piece: TransferPiece) -> [TableSchema] {
        let part = plan.parts[piece.part]
        let schema = member.node.schema
        let tables = part.paxosTables.isEmpty ? [part.table] : part.paxosTables
        return tables.filter { schema.table(storageID: $0.storageID) != nil }
    }
}

extension RangeTransfer: FileCopy.Delegate {
    var isStopping: Bool { isCancelled || state.withLock { $0.failure != nil } }

    func change(progress: (inout TransferProgress) -> Void) {
        let now = now
        state.withLock { state in
            progress(&state.progress)
            let isPaused = state.progress.pause != nil
            state.pauses.note(isPaused: isPaused, at: now)
        }
    }

    func release(_ ranges: [TokenRange], of job: FileCopy.Job, areCopied: Bool) {
        let subject = TransferRecord.Subject(table: job.table.storageID, keyspace: job.keyspace)
        if areCopied { notes?.noteCopied(ranges, of: subject) }
        let complete = state.withLock { state -> [Int] in
            partsBySubject[subject, default: []].filter { index in
                guard let awaited = state.awaited[index] else { return false }
                for range in awaited.common(with: ranges).reversed() {
                    add(TransferPiece(range, of: index, isHere: areCopied), to: &state)
                }
                let left = awaited.flatMap { $0.without(ranges) }
                state.awaited[index] = left.isEmpty ? nil : left
                return left.isEmpty
            }
        }
        for index in complete { close(part: index) }
        proceed()
    }

    func finishCopy(failure: String?) {
        state.withLock { state in
            state.isCopying = false
            state.failure = state.failure ?? failure
        }
        proceed()
    }
}

extension ReplicaSet {
    /// The present owners. One that refuses connections counts as down.
    func owners(in view: ClusterView, _ peers: PeerHealth) -> [Replica] {
        natural.map { Replica($0, dataCenter: view.dataCenter(of: $0) ?? "", isAlive: peers.isReachable($0)) }
    }
}
