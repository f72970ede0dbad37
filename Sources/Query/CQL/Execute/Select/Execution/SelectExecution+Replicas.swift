// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// A read whose rows are on other nodes: stretches of keys come from the replicas, and are read one after the other. Of
/// pieces that will likely be needed, the first stretches are asked for ahead.
extension SelectExecution {
    private static let stretchBytesMax = 1 << 20
    /// The same while the node lacks memory.
    static let shortStretchBytesMax: Int = 32 << 10
    private static let stretchRowsMax = 5000
    /// The most pieces that are asked for at once, and the bytes of those that come before their turn.
    static let piecesMax = 16
    private static let aheadBytesMax = 256 << 10
    /// The most pieces of a partition that one message names, and the bytes that the keys may take there.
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
        guard ranges == nil, source.mustChoose(among: rowConditions, of: plan.table) else { return fetchChosen(from: source) }
        source.choose(among: rowConditions, of: plan.table, on: nextShard) { [self] chosen, _ in
            rowConditions = chosen
            fetchChosen(from: source)
        }
    }

    private func fetchChosen(from source: ReplicaSource) {
        stretchPiecesEnd = pieceIndex + 1
        running?.noteFetch()
        if let place, case .workDone = pause(behind: place) { return finish(hasMore: true) }
        if readsAtomically, stretchCount > 0 { return complete(StatementOutcome(.failure(.notAtomic))) }
        vainStretchCount = resumeKey != nil && rowCount == rowCountBefore ? vainStretchCount + 1 : 0
        rowCountBefore = rowCount
        if stretchReservation == nil { reserveStretches() }
        if !fetchRest(from: source), !fetchFolded(from: source) { fetchUnfolded(from: source) }
    }

    func fetchUnfolded(from source: ReplicaSource) {
        guard !source.level.isSerial || pieces[0].partition != nil && piecesPerPartition == pieces.count else {
            let text = "SERIAL/LOCAL_SERIAL consistency may only be requested for one partition at a time"
            return complete(StatementOutcome(.failure(.invalid(text))))
        }
        if piecesPerPartition > 1, !source.level.isSerial { return fetchParts(from: source) }
        prefetchList(from: source)
        let index = pieceIndex
        // The pieces behind a list are left to the next one.
        let end = min(aheadEnd(isSerial: source.level.isSerial), index < listEnd ? listEnd : .max)
        ranges(of: source).read(index, isAtStart: resumeKey == nil, ahead: index + 1..<max(end, index + 1)) {
            firstRequest(from: $0, source)
        } completion: { [self] result in
            if let result { take(result) } else { fetchUnfolded(from: source) }
        }
    }

    func ranges(of source: ReplicaSource) -> ReplicaRanges {
        let made = ranges ?? ReplicaRanges(source, of: plan.table) { [meter] in meter?.add($0) }
        ranges = made
        return made
    }

    /// Behind the last piece whose first stretch is asked for together with the current one.
    private func aheadEnd(isSerial: Bool) -> Int {
        if isSerial, pieces[pieceIndex].isRow { return namedEnd(from: pieceIndex, atMost: min(rowsWanted, Self.rowsNamedMax)) }
        if isSerial { return min(pieceIndex + Self.piecesMax, pieces.count) }
        if folds != nil, !namesPartitions { return 0 }
        return pieces.count > 1 && mayAskAhead ? min(pieceIndex + piecesWanted(atMost: Self.piecesMax), pieces.count) : 0
    }

    /// A page that has started over keeps as few views as it can.
    private var mayAskAhead: Bool { stretchReservation != nil && attempt == 1 }

    /// Reserves memory for long answers, the rows that are merged from them, and the stretches that come ahead.
    ///
    /// Most answers are far shorter, so half of the share is left to those who know that they need it.
    private func reserveStretches() {
        var size: Int = 2 * Self.stretchBytesMax + (min(pieces.count, Self.piecesMax) - 1) * Self.aheadBytesMax
        if pieces.count > Self.piecesMax { size += Self.listBytesMax }
        guard memory.budget.available(for: .documents) - size >= memory.budget.limit(of: .documents) / 2 else { return }
        stretchReservation = try? memory.reserve(size, for: .documents)
    }

    /// Gets several pieces of a partition in one answer, and asks ahead for the next partitions.
    private func fetchParts(from source: ReplicaSource) {
        let (current, size, count): (Int, Int, Int) = (pieceIndex, piecesPerPartition, pieces.count / piecesPerPartition)
        let number: Int = current / size
        let wanted: Int =
            pieces[current].isRow ? (rowsLacking ?? pieces.count) / size + 1 : piecesWanted(atMost: Self.piecesMax * size) / size
        let end: Int = mayAskAhead ? min(number + min(wanted, Self.piecesMax), count) : 0
        stretchPiecesEnd = partsEnd(from: current)
        ranges(of: source).read(
            number,
            isAtStart: resumeKey == nil && current % size == 0,
            ahead: number + 1..<max(end, number + 1)
        ) {
            firstRequest(from: max($0 * size, current), source)
        } completion: { [self] result in
            if let result { take(result) } else { fetchParts(from: source) }
        }
    }

    /// The request for a stretch that may come from any state of the replicas.
    private func firstRequest(from index: Int, _ source: ReplicaSource) -> ReadRequest {
        var (request, end): (ReadRequest, Int) = partsRequest(from: index, source)
        request.view = viewUse(for: request, from: index, upTo: end)
        return request
    }

    /// Behind the last piece of a partition that one request names.
    private func partsEnd(from index: Int) -> Int {
        guard piecesPerPartition > 1, rowConditions.isEmpty, remote?.level.isSerial == false else { return index + 1 }
        return namedEnd(from: index, atMost: min(Self.rowsNamedMax, piecesPerPartition - index % piecesPerPartition))
    }

    /// The request for a piece and for those of its partition that follow it, and where they end.
    func partsRequest(from index: Int, _ source: ReplicaSource) -> (request: ReadRequest, end: Int) {
        var request = request(for: pieces[index], isBegun: index == pieceIndex, source)
        let end = partsEnd(from: index)
        guard end > index + 1, let partition = pieces[index].partition else { return (request, end) }
        var parts = pieces[index..<end].map(\.bounds)
        parts[0] = request.bounds
        let (low, high) = plan.isReversed ? (parts[parts.count - 1], parts[0]) : (parts[0], parts[parts.count - 1])
        request.bounds = KeyBounds(lower: low.lower, upper: high.upper)
        if request.wantsStatic {
            let partition = Array(partition)
            parts.insert(KeyBounds(lower: partition + [Key.staticRow], upper: partition + [Key.clustered]), at: 0)
            request.bounds = KeyBounds(lower: parts[0].lower, upper: high.upper)
            request.wantsStatic = false
        }
        request.parts = parts
        request.omitsTombstones = false
        return (request, end)
    }

    /// Behind the last piece that a message may name, from one on.
    private func namedEnd(from index: Int, atMost countMax: Int) -> Int {
        let next = pieces[index...].prefix(countMax)
        var byteCount = 0
        let end = next.firstIndex { piece in
            byteCount += 2 * (piece.partition?.count ?? 0) + piece.suffixes.lower.count + piece.suffixes.upper.count
            return byteCount > Self.namesBytesMax
        }
        return max(end ?? next.endIndex, index + 1)
    }

    /// How many pieces are worth being asked for at once, the current one among them: by the rows that this page still
    /// lacks, and by what the pieces before have given and cost. Where all rows are needed, as many as may be.
    func piecesWanted(atMost countMax: Int) -> Int {
        guard let lacking = rowsLacking else { return countMax }
        let done = pieceIndex - firstPiece
        guard done > 0 else { return 1 }
        let wanted = rowCount == 0 ? 1 << min(2 * done, 8) : (lacking * done + rowCount - 1) / rowCount
        let workLeft = min(limits.pageWorkMax - cost.work, limits.longPageWork)
        let affordable = endsEarly && rowCount > 0 ? workLeft / max(cost.work / done, 1) + 1 : wanted
        return min(wanted, affordable, countMax)
    }

    /// How many rows the page still lacks; nil if it needs all.
    var rowsLacking: Int? {
        let lacking = min(pageSize - rowCount, remaining)
        return lacking < Int(Int32.max) && !plan.isMerged ? lacking : nil
    }

    /// - Parameter isBegun: whether it is the current piece, which goes on behind the last key.
    func request(for piece: Piece, isBegun: Bool = true, _ source: ReplicaSource) -> ReadRequest {
        var bounds = piece.bounds
        let resumeKey = isBegun ? resumeKey : nil
        if let resumeKey {
            bounds =
                plan.isReversed
                ? KeyBounds(lower: bounds.lower, upper: resumeKey)
                : KeyBounds(lower: resumeKey + [0], upper: bounds.upper)
        }
        let isInside = resumeKey.flatMap(Self.partition) != nil || piece.partition != nil
        let options = source.options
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
            bytesMax: !isBegun ? Self.aheadBytesMax : stretchReservation == nil ? Self.shortStretchBytesMax : Self.stretchBytesMax,
            workMax: limits.longPageWork,
            now: now,
            timeout: timeout / 1000
        )
        request.conditions = conditions
        request.omittedColumns = ranked?.omittedColumns ?? plan.omittedColumns
        request.omitsTombstones = piece.partition != nil && !piece.isRow && conditions.isEmpty && !source.level.isSerial
        // An aggregate reads rows where replicas differ, and then repairs them whole.
        request.isProjected = piece.partition == nil && conditions.isEmpty && ranked == nil && folds == nil && source.projectsScans
        request.wantsUsage = true
        if isBegun { stretchCount += 1 }
        return request
    }

    /// The rows that a stretch should have: what the page still lacks if every row is given out, and one to
    /// show that there are more.
    private var rowsWanted: Int {
        if probesPiece { return Self.unfoldedRowsMax }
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
        // A named partition needs no spare rows, unless a filter drops some or a second stretch would fail the read.
        let floor = namesPartitions && !isFiltered && !readsAtomically ? 0 : 16
        if perPartitionLimit < wanted { wanted = max(perPartitionLimit, floor, min(rowsWantedOfPartitions, wanted)) }
        // So it may be where rows were found before, and the last one of the page is looked for, or the one behind it.
        return max(wanted + 1, 1 << min(2 * vainStretchCount, 12))
    }

    /// The rows that a stretch over partitions should have, of each of which few rows are given out.
    ///
    /// Most may be of one partition, and in vain. Where the stretches so far have given more than one partition may, it was over
    /// soon, and so are those that follow.
    private var rowsWantedOfPartitions: Int {
        guard !namesPartitions, stretchCount > 0 else { return 0 }
        return 4 * (rowCount / stretchCount - perPartitionLimit)
    }

    func take(_ result: Result<MergedAnswers, ProxyError>) {
        switch result {
        case .failure(let error): fail(with: error)
        case .success(var merged):
            if let remote, discardsProbe(merged) || !admit(&merged) { return fetch(from: remote) }
            do throws(CQLError) {
                try adopt(merged)
            } catch {
                return complete(StatementOutcome(.failure(error)))
            }
            step(nil)
        }
    }

    /// Puts the rows that replicas have found by conditions or by a scan into `candidates`; false if they need a memtable.
    private func loadCandidates(_ merged: MergedAnswers) -> Bool {
        guard !rowConditions.isEmpty || !namesPartitions, !plan.isReversed, plan.table.statics.isEmpty,
            case .answer(let mutation) = merged.entries
        else { return false }
        if candidates == nil { candidates = AnswerCursor() }
        return candidates?.load(mutation) == true
    }

    /// Makes an answer the current stretch.
    func adopt(_ merged: MergedAnswers) throws(CQLError) {
        stretchRow = onlyRow(of: merged)
        virtual =
            stretchRow == nil && !loadCandidates(merged) ? try storage { () throws(StorageError) in try merged.memtable } : nil
        stretchEnd = merged.horizon
        // Answers that are full end with one of the rows that were asked for together.
        let asked = pieceIndex..<stretchPiecesEnd
        if asked.count > 1, let horizon = merged.horizon, let last = pieces[asked].firstIndex(where: { $0.holds(horizon) }) {
            stretchPiecesEnd = last + 1
        }
        if rowConditions.isEmpty { cost.tombstones += merged.work } else { cost.fragments += merged.work }
    }
}
