// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// One shard's part of an `IndexScanRound`: a page, or as many pages of a count as there is time for.
///
/// Its callbacks capture only the object itself, so they need no allocations.
final class ShardIndexScan: @unchecked Sendable {  // Owner: the shard's executor.
    typealias Outcome = LocalIndexScan.Outcome

    private let round: IndexScanRound
    private let place: Int
    private let shard: Shard
    /// Where the next page begins, if that differs from the other shards.
    @ShardOwned private var position: [UInt8]?
    @ShardOwned private var cursor: OrderedIndexCursor?
    @ShardOwned private var measured: MeasuredRequest?
    @ShardOwned private var fold: FoldTurn?
    /// The sum of a count's earlier pages.
    @ShardOwned private var counted: IndexPage?
    /// `TableStore.lastWriteTime` before a count's first page.
    @ShardOwned private var firstWriteTime: UInt64 = 0

    /// - Parameter place: in the round's shards.
    init(_ round: IndexScanRound, place: Int) {
        self.round = round
        self.place = place
        shard = round.shards[place]
    }

    func start() {
        if let rows = round.deferred?.lacking[shard.index] {
            cursor = OrderedIndexCursor(round.part, tokens: [.all], now: round.request.now)
            cursor?.readRows(rows)
            return advanceCursor()
        }
        guard isQuiet else { return finish(.success(.notBuilt)) }
        if let keys = round.request.askedSnapshot?.keys, !keys.isEmpty { return read(keys) }
        if !round.part.afterInShards.isEmpty {
            position = round.part.afterInShards[place]
            guard position != nil else { return finish(.success(.page(IndexPage()))) }
        }
        if round.part.isCount { firstWriteTime = lastWriteTime }
        startPage()
    }

    private func finish(_ outcome: Outcome) { round.finish(place, with: outcome) }

    /// - Parameter waited: for which deferred row it has waited, and for how many nanoseconds the last time.
    private func startPage(waited: (serial: Int?, pause: UInt64) = (nil, 125_000)) {
        var serial = pin() ? nil : waited.serial
        guard !round.part.ranges.isEmpty,
            shard.store.lacksPostings(of: round.part.index, in: round.request.storageID, serial: &serial)
        else {
            openCursor()
            return advanceCursor()
        }
        guard shard.store.monotonicNanoseconds < round.request.deadline else {
            return finish(.failure(.replicaRead(.outcome(.timeout(received: 0, required: 1, hasData: false)))))
        }
        let next = (serial: serial, pause: min(2 * waited.pause, 16_000_000))
        shard.executor.schedule(after: next.pause) { self.startPage(waited: next) }
    }

    private func openCursor() {
        var part = round.part
        if let position { part.after = position }
        if part.isCount, part.isFold {
            let fold = FoldTurn(round.request)
            part.sink = { fold.take(term: $0, key: $1, fragment: $2) }
            self.fold = fold
        }
        cursor = OrderedIndexCursor(part, tokens: tokens, secondaryTokens: round.request.secondaryTokens, now: round.request.now)
        // The merge of the shards' pages needs the rows for their groups.
        if let column = round.request.digestColumn, !round.request.secondaryTokens.isEmpty, !part.isCount, part.grouping == nil {
            cursor?.digest = { CellDigest.append(of: $0, column: column, to: &$1) }
        }
        if round.part.isCount, let snapshot = round.request.snapshot { cursor?.resume(with: snapshot.takeMetRows(on: shard.index)) }
    }

    private func advanceCursor() {
        measured = shard.store.beginRead(of: shard.store.table(storageID: round.request.storageID))
        shard.store.read { [self] () throws(ProxyError) -> OrderedScanResult in
            guard let cursor, let table = try table() else { return .notBuilt }
            do throws(StorageError) {
                return try cursor.read(table)
            } catch {
                throw .storage(error)
            }
        } done: {
            self.endRead($0)
        }
    }

    private func endRead(_ outcome: Outcome) {
        shard.store.endRead(measured.take())
        if let row = cursor?.costlyRow {
            guard admits(rowsOf: row.size) else { return endPage(.failure(.largeRow(size: row.size))) }
            return shard.store.extract(row) { self.advanceCursor() }
        }
        // Every shard's page may have such a row, and they wait for each other.
        if case .success(.page) = outcome, let size = cursor?.largestRowSize, !admits(rowsOf: size) {
            return endPage(.failure(.largeRow(size: size)))
        }
        guard round.request.isDurable, case .success = outcome else { return endPage(outcome) }
        shard.run { $0.store.whenDurable { error in self.endPage(error.map { .failure(.storage($0)) } ?? outcome) } }
    }

    private func admits(rowsOf size: Int) -> Bool {
        size <= StorageProxy.smallRowSizeMax || round.request.gate?.admits(rowsOf: size) != false
    }

    /// Ends the shard's part, unless it is a count that has time for another page.
    private func endPage(_ outcome: Outcome) {
        guard round.part.isCount else { return finish(outcome) }
        let snapshot = round.request.snapshot
        if let snapshot, let rows = cursor?.metRows() { snapshot.keep(rows, on: shard.index) }
        cursor = nil
        guard case .success(.page(var page)) = outcome else { return finish(outcome) }
        // A row whose first term has moved across the position would be counted twice, or not at all.
        let mayMiscount = snapshot == nil && page.hasSeveralPostings && counted != nil && lastWriteTime != firstWriteTime
        let foldedSize = counted?.folds.reduce(0) { $0 + $1.count } ?? 0
        guard fold.take()?.finish(into: &page) != false, !mayMiscount, foldedSize <= round.part.bytesMax else {
            return finish(.success(.page(.failedFold)))
        }
        if let counted { page = IndexPage(merging: [counted, page], of: round.part) }
        guard page.next != nil, shard.store.monotonicNanoseconds < round.request.countEnd else {
            return finish(.success(.page(page)))
        }
        position = page.next.take()
        counted = page
        shard.executor.yield { self.startPage() }
    }

    /// The shard's tokens that are asked for. Mostly those are all.
    private var tokens: [TokenRange] {
        let own = shard.store.spans
        guard let asked = round.request.tokens, asked.first != .all else { return own }
        return asked.common(with: own)
    }

    private var lastWriteTime: UInt64 { shard.store.table(storageID: round.request.storageID)?.lastWriteTime ?? 0 }

    private var isQuiet: Bool {
        guard let time = round.request.askedSnapshot?.quietTime, time > 0, case let last = lastWriteTime, last > 0 else {
            return true
        }
        return last + 1000 * UInt64(time) < shard.store.monotonicNanoseconds
    }

    /// Returns whether the shard has taken a new snapshot.
    @discardableResult
    private func pin() -> Bool {
        guard let snapshot = round.request.snapshot, let table = shard.store.table(storageID: round.request.storageID) else {
            return false
        }
        return snapshot.pin(table, index: round.part.index, on: shard.index)
    }

    /// What the shard reads in this turn; nil if the snapshot is lost.
    private func table() throws(ProxyError) -> TableStore? {
        guard let table = shard.store.table(storageID: round.request.storageID) else { throw .tableDropped }
        do throws(StorageError) {
            try table.checkServed(.all)
        } catch {
            throw .storage(error)
        }
        guard let snapshot = round.request.snapshot else { return table }
        return snapshot.view(of: table, index: round.part.index, on: shard.index)
    }

    /// Reads those of some rows that the shard has, deleted ones too.
    private func read(_ keys: [[UInt8]]) {
        let tokens = tokens
        let own = keys.filter { $0.withView { tokens.holds($0) && Key.partitionLength(of: $0) < $0.count } }
        let buffer = IndexRowBuffer()
        let progress = Collected((page: IndexPage(), count: 0))
        pin()
        shard.store.read { [self] () throws(ProxyError) -> OrderedScanResult in
            guard let table = try table() else { return .notBuilt }
            do throws(StorageError) {
                for bytes in own.dropFirst(progress.value.count) {
                    let row = try bytes.withView { (key) throws(StorageError) -> IndexRow? in
                        let fragment = try table.get(key, partitionLength: Key.partitionLength(of: key))
                        return fragment.map { buffer.add(position: key, key: key, fragment: $0) }
                    }
                    progress.change {
                        if let row { $0.page.rows.append(row) }
                        $0.count += 1
                    }
                }
            } catch {
                throw .storage(error)
            }
            return .page(progress.value.page)
        } done: {
            self.finish($0)
        }
    }
}
