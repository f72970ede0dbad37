// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage
import Synchronization

/// Reads pieces from the replicas in *stretches*. Read repair gives each replica what it lacks, and rows that are not here yet are written.
extension RangeTransfer {
    /// Little at a time, so that requests of clients get their turns.
    static let stretchBytesMax: Int = 64 << 10
    /// The memory of a stretch: the answers of its replicas, and their merge.
    static let stretchCost: Int = 4 * stretchBytesMax
    private static let rowsMax: Int = 500
    /// Each read names the tables whose Paxos states it wants. A longer list would cost about as much as it saves.
    private static let selectedTablesMax: Int = 1024
    /// Such a read ends after skipping so many states, well within its timeout.
    private static let selectionWorkMax: Int = 16_384
    private static let retryDelay: UInt64 = 500_000_000
    private static let triesMax: Int = 20
    /// After so many failures a node that loses its range is read as any other, so that its disk holds nobody up.
    private static let failuresMax: Int = 5
    /// So a damaged block holds up some 64ths of a piece, and one of which nothing can be read costs some 100 questions.
    private static let halvingsMax: Int = 6

    /// Most partitions are far smaller than a stretch.
    static func cost(of piece: TransferPiece) -> Int { piece.range.first == piece.range.last ? stretchCost / 8 : stretchCost }

    /// Reads the next stretch of a piece.
    func read(_ piece: TransferPiece, _ ticket: BulkFlow.Ticket) {
        let (part, flow) = (plan.parts[piece.part], flow(of: piece))
        let request = request(for: piece)
        let token = piece.range.first
        // Of what this node knows to be decided from before it may have removed the rows since: they come with the states.
        let knowsMore = part.table.id == PaxosStore.table.id && piece.tries < Self.failuresMax
        let displaced = displaced(part)
        let shard = member.node.shard(of: token)
        // A turn of its own: many reads that end at once, one within the other, would take all of the stack.
        shard.executor.execute { [self] in
            guard !tables(of: piece).isEmpty else {
                flow?.release(ticket)
                return goOn(piece, behind: nil)
            }
            let sources = sources(of: piece, in: coordinator.view)
            coordinator.read(
                request,
                of: part.table,
                token: token,
                in: part.subject.keyspace,
                sources.level,
                owner: shard,
                among: part.among,
                needed: (piece.isHere || knowsMore ? [coordinator.view.local] : []) + part.needed + displaced,
                lost: sources.omitted,
                flow: flow
            ) { [self] result in
                switch result {
                case .success(let merged):
                    flow?.noteAnswer(to: ticket)
                    let next = { @Sendable [self] in take(merged, piece, request) { flow?.release(ticket) } }
                    // The way to another data center is nobody's work, and much longer than that.
                    isGentle ? shard.executor.schedule(after: 4 * merged.nearTime, next) : next()
                case .failure(let refusal):
                    flow?.release(ticket)
                    state.withLock { for id in displaced { $0.failures[id, default: 0] += 1 } }
                    retry(piece, coordinator.sentence(refusal, at: token, in: part.subject.keyspace), isDamage: refusal.isOfDamage)
                }
            }
        }
    }

    private func request(for piece: TransferPiece) -> ReadRequest {
        let part = plan.parts[piece.part]
        var request = ReadRequest(
            storageID: part.table.storageID,
            bounds: piece.bounds,
            wantsStatic: false,
            rowsMax: Self.rowsMax,
            // A write has to fit into half of a segment of the commit log, and a state of Paxos comes with what it has decided.
            bytesMax: min(Self.stretchBytesMax, max(member.node.options.commitLog.segmentSize / 8, 1024)),
            now: member.node.environment.clock.secondsSinceEpoch(),
            timeout: coordinator.options.rangeTimeout / 1000
        )
        if part.table.id == PaxosStore.table.id, plan.hasColocatedTables, part.paxosTables.count <= Self.selectedTablesMax {
            request.conditions = [PaxosStore.condition(forStatesOf: part.paxosTables)]
            request.workMax = Self.selectionWorkMax
        }
        return request
    }

    /// Those that lose a range and can be expected to answer.
    func displaced(_ part: TransferPlan.Part) -> [NodeID] {
        part.displaced.filter { id in
            coordinator.peers.isAlive(id) && state.withLock { $0.failures[id, default: 0] < Self.failuresMax }
        }
    }

    /// Writes the rows of a stretch to this node, if it lacks them. `release` is called once they take no more memory.
    private func take(
        _ merged: MergedAnswers,
        _ piece: TransferPiece,
        _ request: ReadRequest,
        release: @escaping @Sendable () -> Void
    ) {
        let part = plan.parts[piece.part]
        // Nobody is given the votes of others.
        let repairedCount = part.paxosTables.isEmpty ? merged.repairs.reduce(0) { $0 + $1.mutation.count } : 0
        state.withLock { state in
            state.progress.stretches += 1
            state.progress.repairedBytes += repairedCount
            state.progress.comparedBytes += merged.receivedCount
        }
        let rows: Result<[UInt8], RequestFailure> = isRepair || piece.isHere ? .success([]) : rows(in: merged, piece, request)
        let movedCount = max(merged.receivedCount, repairedCount, (try? rows.get().count) ?? 0)
        coordinator.messenger.bulk.charge(movedCount, at: coordinator.options.streamThroughput)
        let finish = { @Sendable [self] (failure: RequestFailure?) in
            release()
            guard let failure else { return goOn(piece, behind: merged.horizon) }
            retry(piece, failure.text, isDamage: failure.reason == .corruption)
        }
        switch rows {
        case .failure(let failure): finish(failure)
        case .success([]): finish(nil)
        case .success(let mutation):
            coordinator.replica.write(parts: mutation, .own) { [self] failure in
                if part.table.id == PaxosStore.table.id {
                    for shard in member.node.shards { shard.run { $0.openPromises.reset() } }
                }
                finish(failure)
            }
        }
    }

    /// The mutation that gives this node a stretch.
    private func rows(in merged: MergedAnswers, _ piece: TransferPiece, _ request: ReadRequest) -> Result<[UInt8], RequestFailure> {
        let table = plan.parts[piece.part].table
        let result: ReplicaRead.Result
        do throws(StorageError) {
            result = try ReplicaRead.read(
                AnswerMerge.cut(ReplicaRead.Run(request).unlimited, to: merged.horizon),
                of: merged.memtable,
                table
            )
        } catch {
            return .failure(RequestFailure(.unknown, error.description))
        }
        state.withLock {
            $0.progress.bytes += result.mutation.count
            $0.progress.rows += result.rowCount
        }
        do throws(MalformedBytes) {
            switch table.id {
            case PaxosStore.table.id:
                return .success(try PaxosStore.moving(result.mutation, of: tables(of: piece), now: request.now))
            case OpenWriteStore.table.id: return .success(try OpenWriteStore.moving(result.mutation, of: tables(of: piece)))
            default: return .success(result.mutation)
            }
        } catch {
            return .failure(RequestFailure(.unknown, "a state in system.\(table.name) can't be decoded: \(error)"))
        }
    }

    /// Notes that a piece is done up to a key, or all of it, and queues what is behind that.
    private func goOn(_ piece: TransferPiece, behind horizon: [UInt8]?) {
        guard let rest = horizon.flatMap({ piece.rest(from: $0 + [0]) }) else {
            noteDone(piece.range, of: piece)
            close(part: piece.part)
            return endRead { _ in }
        }
        // Of the last partition there may be more.
        if rest.range.first > piece.range.first {
            noteDone(TokenRange(piece.range.first, Token(rest.range.first.value - 1)), of: piece)
        }
        endRead { state in
            guard !rest.returnsToDigests else { return state.spans.append(rest) }
            // One long piece would leave the window empty.
            let halves = !isGentle && state.stretches.isEmpty ? rest.halves : []
            state.open[piece.part] += max(halves.count - 1, 0)
            state.stretches += halves.isEmpty ? [rest] : halves.reversed()
        }
    }

    private func endRead(_ change: (inout State) -> Void) {
        state.withLock { state in
            change(&state)
            state.readCount -= 1
        }
        proceed()
    }

    // MARK: Failures

    private func retry(_ piece: TransferPiece, _ reason: String, isDamage: Bool) {
        // What is gone meanwhile can't be read any more, and keeps nobody from the rest.
        guard !tables(of: piece).isEmpty else { return goOn(piece, behind: nil) }
        let isKnown = isDamage && state.withLock { $0.hasMetDamage }
        // Halves have been waited for as a whole.
        let triesMax = !isKnown ? Self.triesMax : piece.halvings == 0 ? Self.failuresMax : 0
        guard piece.tries < triesMax else { return isDamage ? leave(piece, reason) : endRead { $0.failure = $0.failure ?? reason } }
        var again = piece
        again.tries += 1
        member.node.shards[0].executor.schedule(after: Self.retryDelay) { [self, again] in endRead { $0.stretches.append(again) } }
    }

    /// Gives up what can't be read before somebody mends a file, and goes on with the rest: at last with the halves of the piece,
    /// most of which may need nothing that is damaged.
    private func leave(_ piece: TransferPiece, _ reason: String) {
        var halves = piece.halvings < Self.halvingsMax ? piece.halves : []
        for index in halves.indices {
            halves[index].halvings += 1
            halves[index].tries = 0
        }
        let isFirst = state.withLock { !exchange(&$0.hasMetDamage, with: true) }
        // The rest may take hours. A repair says it to whoever has asked for it.
        if isFirst, !isRepair {
            let text = "Some data cannot be streamed until a damaged file is repaired; the rest continues: \(reason)"
            LogLevel.error.write(text, to: member.notice)
        }
        endRead { state in
            state.stretches.insert(contentsOf: halves, at: 0)
            // Without halves, the piece stays open.
            if halves.isEmpty { state.damage = state.damage ?? reason } else { state.open[piece.part] += halves.count - 1 }
        }
    }
}
