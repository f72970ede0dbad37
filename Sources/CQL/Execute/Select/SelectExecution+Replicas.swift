// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// The replicas that a read asks, and how many of them have to answer.
struct ReplicaSource: Sendable {
    let coordinator: Coordinator
    let keyspace: String
    /// Where its rows were when the request began.
    let map: ReplicaMap
    let level: Consistency

    /// Whether this node's own rows of a token are answer enough.
    func isHere(_ token: Model.Token) -> Bool {
        guard level == .one || level == .localOne else { return false }
        return map.replicas(of: token).natural.contains(coordinator.local)
    }
}

/// A read whose rows are on other nodes: stretches of keys come from the replicas, and are read one after the other. Of
/// pieces that will likely be needed, the first stretches are asked for ahead.
extension SelectExecution {
    private static let stretchBytesMax = 1 << 20
    /// The same while the node lacks memory.
    private static let shortStretchBytesMax: Int = 32 << 10
    private static let stretchRowsMax = 5000
    /// The most pieces that are asked for at once, and the bytes of those that come before their turn.
    private static let piecesMax = 16
    private static let aheadBytesMax = 256 << 10
    /// The most rows that are asked for by their keys in one message, and the bytes that the keys may take there.
    private static let rowsNamedMax = 256
    private static let namesBytesMax = 256 << 10

    /// Up to where `virtual` has all rows of the current piece; nil for its end.
    var pieceStretchEnd: [UInt8]? { pieceIndex + 1 < stretchPiecesEnd ? nil : stretchEnd }

    /// Whether the next key is behind what the replicas have given so far.
    var isBehindStretch: Bool {
        guard let stretchEnd = pieceStretchEnd, let resumeKey else { return false }
        let order = resumeKey.withView { key in stretchEnd.withView { key.compare($0) } }
        return plan.isReversed ? order <= 0 : order >= 0
    }

    /// Gets the next stretch of the current piece and goes on with it.
    func fetch(from source: ReplicaSource) {
        let piece = pieces[pieceIndex]
        stretchPiecesEnd = pieceIndex + 1
        running?.noteFetch()
        if let place, case .workDone = pause(behind: place) { return finish(hasMore: true) }
        vainStretchCount = resumeKey != nil && rowCount == rowCountBefore ? vainStretchCount + 1 : 0
        rowCountBefore = rowCount
        if stretchReservation == nil { reserveStretches() }
        if !source.level.isSerial {
            if fetchRows(from: source) { return }
            if pieces.count > 1, stretchReservation != nil { askAhead(source) }
        }
        if resumeKey == nil, let ahead, ahead.take(pieceIndex, { [self] in take($0, source) }) { return }
        if source.level.isSerial { return node.shards[piece.shard].run { [self] in fetchSerially(from: source, $0) } }
        ask(request(for: piece, source), piece, source) { [self] in take($0, source) }
    }

    /// Reserves memory for long answers, the rows that are merged from them, and the stretches that come ahead.
    ///
    /// Most answers are far shorter, so half of the share is left to those who know that they need it.
    private func reserveStretches() {
        let size: Int = 2 * Self.stretchBytesMax + (min(pieces.count, Self.piecesMax) - 1) * Self.aheadBytesMax
        guard memory.budget.available(for: .documents) - size >= memory.budget.limit(of: .documents) / 2 else { return }
        stretchReservation = try? memory.reserve(size, for: .documents)
    }

    /// Gets several rows together if all pieces are rows of one partition, as of `p = 1 AND c IN (1, 2, 3)`; false if they
    /// aren't.
    private func fetchRows(from source: ReplicaSource) -> Bool {
        let first = pieces[pieceIndex]
        guard !plan.isReversed, rowConditions.isEmpty, pieceIndex + 1 < pieces.count, let partition = first.partition,
            pieces.first?.partition == partition, pieces.last?.partition == partition
        else { return false }
        let end = rowsNamedEnd
        let rows = pieces[pieceIndex..<end]
        guard rows.allSatisfy(\.isRow) else { return false }
        var request = request(for: first, source)
        var parts = rows.map(\.bounds)
        parts[0] = request.bounds
        if request.wantsStatic {
            parts.insert(KeyBounds(lower: partition + [Key.staticRow], upper: partition + [Key.clustered]), at: 0)
            request.wantsStatic = false
        }
        request.bounds = KeyBounds(lower: parts[0].lower, upper: pieces[end - 1].bounds.upper)
        request.parts = parts
        stretchPiecesEnd = end
        ask(request, first, source) { [self] in take($0, source) }
        return true
    }

    /// Behind the last piece that the next message may name, from the current one on.
    private var rowsNamedEnd: Int {
        let next = pieces[pieceIndex...].prefix(min(rowsWanted, Self.rowsNamedMax))
        var byteCount = 0
        let end = next.firstIndex { piece in
            byteCount += piece.bounds.lower.count + piece.bounds.upper.count
            return byteCount > Self.namesBytesMax
        }
        return max(end ?? next.endIndex, pieceIndex + 1)
    }

    private func ask(
        _ request: ReadRequest,
        _ piece: Piece,
        _ source: ReplicaSource,
        _ done: @escaping @Sendable (StretchesAhead.Answer) -> Void
    ) {
        node.shards[piece.shard].run { [table = plan.table, meter] shard in
            source.coordinator.read(
                request,
                of: table,
                token: request.bounds.lower.withView { Key.token(of: $0) },
                in: source.keyspace,
                source.level,
                owner: shard
            ) { result in
                if case .success(let answers) = result { meter?.add(answers) }
                done(result)
            }
        }
    }

    /// Asks for the first stretches of the pieces behind the current one that will likely be needed.
    private func askAhead(_ source: ReplicaSource) {
        let end = min(pieceIndex + piecesWanted, pieces.count)
        guard end > pieceIndex + 1 else { return }
        let ahead = ahead ?? StretchesAhead()
        self.ahead = ahead
        ahead.forget(before: pieceIndex)
        for index in pieceIndex + 1..<end where ahead.begin(index) {
            var request = request(for: pieces[index], isBegun: false, source)
            request.bytesMax = Self.aheadBytesMax
            ask(request, pieces[index], source) { ahead.answer(index, $0) }
        }
    }

    /// How many pieces are worth being asked for at once, the current one among them: by the rows that this page still
    /// lacks, and by what the pieces before have given and cost. Where all rows are needed, as many as may be.
    private var piecesWanted: Int {
        let lacking = min(pageSize - rowCount, remaining)
        guard lacking < Int(Int32.max), !plan.isMerged else { return Self.piecesMax }
        let done = pieceIndex - firstPiece
        guard done > 0 else { return 1 }
        let wanted = rowCount == 0 ? 1 << min(2 * done, 8) : (lacking * done + rowCount - 1) / rowCount
        let affordable = endsEarly && rowCount > 0 ? (limits.pageWorkMax - cost.work) / max(cost.work / done, 1) + 1 : wanted
        return min(wanted, affordable, Self.piecesMax)
    }

    /// A serial read: by Paxos, which finishes what conditional writes have left unfinished.
    ///
    /// The rows of the next pieces come with the same promises. So of what a conditional batch writes to several of them, either
    /// all is seen or nothing.
    private func fetchSerially(from source: ReplicaSource, _ shard: Shard) {
        let piece = pieces[pieceIndex]
        // Those of a partition stand together, and there may be thousands.
        guard let partition = piece.partition, pieces.first?.partition == partition, pieces.last?.partition == partition else {
            let text = "SERIAL/LOCAL_SERIAL consistency may only be requested for one partition at a time"
            return complete(StatementOutcome(.failure(.invalid(text))))
        }
        let ahead = ahead ?? StretchesAhead()
        self.ahead = ahead
        let end = piece.isRow ? rowsNamedEnd : min(pieceIndex + Self.piecesMax, pieces.count)
        let others = (pieceIndex + 1..<end).filter { ahead.begin($0) }
        var reads = [request(for: piece, source)]
        for index in others {
            var request = request(for: pieces[index], isBegun: false, source)
            request.bytesMax = Self.aheadBytesMax
            reads.append(request)
        }
        let operation = PaxosOperation(
            table: plan.table,
            partition: partition,
            reads: reads,
            serial: source.level,
            level: source.level == .serial ? .quorum : .localQuorum,
            timeout: source.coordinator.options.casTimeout,
            decide: nil
        )
        source.coordinator.perform(operation, in: source.keyspace, owner: shard) { [self] result in
            switch result {
            case .refused(let refusal): take(.failure(refusal), source)
            case .overloaded(let limit): complete(StatementOutcome(.failure(.overloaded(limit))))
            case .abandoned: invariantFailure("a read gave up")
            case .finished(let outcome, let answers):
                if let error = CQLError(outcome, source.level, source.level, isRead: true, source.coordinator) {
                    return complete(StatementOutcome(.failure(error)))
                }
                for rows in answers { meter?.add(rows) }
                guard let rows = answers.first else { invariantFailure("a serial read without rows") }
                for (index, rows) in zip(others, answers.dropFirst()) { ahead.answer(index, .success(rows)) }
                // Where these have many bytes, the last ones are asked for when it is their turn.
                for index in others.dropFirst(answers.count - 1) { ahead.forget(index) }
                take(.success(rows), source)
            }
        }
    }

    /// - Parameter isBegun: whether it is the current piece, which goes on behind the last key.
    private func request(for piece: Piece, isBegun: Bool = true, _ source: ReplicaSource) -> ReadRequest {
        var bounds = piece.bounds
        let resumeKey = isBegun ? resumeKey : nil
        if let resumeKey {
            bounds = plan.isReversed
                ? KeyBounds(lower: bounds.lower, upper: resumeKey)
                : KeyBounds(lower: resumeKey + [0], upper: bounds.upper)
        }
        let isInside = resumeKey.flatMap(Self.partition) != nil || piece.partition != nil
        let options = source.coordinator.options
        let usual = piece.partition == nil ? options.rangeTimeout : options.readTimeout
        // `USING TIMEOUT` extends the wait, up to the longest that the settings allow.
        let timeout = max(usual, min(running?.timeout ?? 0, 600_000_000_000))
        let conditions = source.level.isSerial ? [] : rowConditions
        var request = ReadRequest(
            storageID: plan.table.storageID,
            bounds: bounds,
            isReversed: plan.isReversed,
            wantsStatic: (isInside || !conditions.isEmpty) && !plan.table.statics.isEmpty,
            rowsMax: rowsWanted,
            bytesMax: stretchReservation == nil ? Self.shortStretchBytesMax : Self.stretchBytesMax,
            workMax: limits.pageWorkMax,
            now: now,
            timeout: timeout / 1000
        )
        request.conditions = conditions
        request.wantsUsage = source.coordinator.reportsUsage
        if isBegun { stretchCount += 1 }
        return request
    }

    /// The rows that a stretch should have: what the page still lacks if every row is given out, and one to
    /// show that there are more.
    private var rowsWanted: Int {
        let isFiltered = !filters.isEmpty || scanEndings != nil
        guard !isFiltered || !rowConditions.isEmpty, !plan.isAggregate, !plan.isGrouped else {
            return Self.stretchRowsMax
        }
        // Partitions that are put in order together are read beyond the page.
        let lacking = hasPages ? pageSize - rowCount : Int.max
        var wanted = min(lacking, remaining, Self.stretchRowsMax - 1)
        // Of what replicas send most is wanted; if it turns out otherwise, more is asked for. Without conditions that is where
        // one of them hasn't heard of the deletions of many rows: each stretch ends with the few that it was asked for.
        if isFiltered || rowCount == 0 { wanted = min(wanted << min(2 * stretchCount, 12), Self.stretchRowsMax - 1) }
        if perPartitionLimit < wanted { wanted = max(perPartitionLimit, 16, min(rowsWantedOfPartitions, wanted)) }
        // So it may be where rows were found before, and the last one of the page is looked for, or the one behind it.
        return max(wanted + 1, 1 << min(2 * vainStretchCount, 12))
    }

    /// The rows that a stretch over partitions should have, of each of which few rows are given out.
    ///
    /// Most may be of one partition, and in vain. Where the stretches so far have given more than one partition may, it was over
    /// soon, and so are those that follow.
    private var rowsWantedOfPartitions: Int {
        guard !plan.restrictions.namesPartitions, stretchCount > 0 else { return 0 }
        return 4 * (rowCount / stretchCount - perPartitionLimit)
    }

    private func take(_ result: Result<MergedAnswers, ReadRefusal>, _ source: ReplicaSource) {
        switch result {
        case .failure(let refusal):
            complete(StatementOutcome(.failure(CQLError(refusal, source.level, source.coordinator))))
        case .success(let merged):
            do throws(StorageError) {
                virtual = try merged.memtable
            } catch {
                return complete(StatementOutcome(.failure(CQLError(storage: error))))
            }
            stretchEnd = merged.horizon
            // Answers that are full end with one of the rows that were asked for together.
            let asked = pieces[pieceIndex..<stretchPiecesEnd]
            if asked.count > 1, let horizon = merged.horizon, let last = asked.firstIndex(where: { $0.holds(horizon) }) {
                stretchPiecesEnd = last + 1
            }
            cost.fragments += merged.work
            step(nil)
        }
    }
}
