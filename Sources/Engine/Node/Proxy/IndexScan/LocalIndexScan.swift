// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Reads one page of an index from all shards of this node, and merges them.
///
/// No shard knows which of its rows the page will have. So each gives more positions than rows, and those that turn out to be
/// needed are read after the merge.
struct LocalIndexScan: Sendable {
    typealias Outcome = Result<OrderedScanResult, ProxyError>

    /// How many nanoseconds a fold or a replica's count may take, well below the coordinator's patience.
    static let countTimeMax: UInt64 = 250_000_000

    let scan: OrderedScan
    let storageID: UUID
    /// The rows to read, ascending; nil for all.
    var tokens: [TokenRange]?
    /// Those of them that another replica counts too.
    var secondaryTokens: [TokenRange] = []
    /// In seconds since 1970.
    let now: Int64
    var isDurable = false
    var gate: (any LargeRowGate)?
    /// Until when it waits for deferred postings, on the monotonic clock.
    var deadline: UInt64 = .max
    /// Until when each shard goes on with a count, on the monotonic clock.
    var countEnd: UInt64 = 0
    /// False if each shard reads all its rows in the turn in which it finds them.
    var mayDeferRows: Bool = true
    var makeFold: IndexProgram.FoldMaker?
    /// The column whose versions a fold tallies; nil if no other replica is compared.
    var digestColumn: UInt32?
    /// Nil if each turn reads the present rows. If it is lost, the result is `notBuilt`.
    var snapshot: ScanSnapshot?
    /// What a coordinator asks of it.
    var askedSnapshot: OrderedReadRequest.Snapshot?

    /// Starts the read.
    ///
    /// `completion` is called on any shard, in a later turn.
    func start(on node: Node, completion: @escaping @Sendable (Outcome) -> Void) {
        let batch = ShardedBatch<Outcome>(count: node.shards.count) { outcomes in
            let merged: Outcome = merge(outcomes)
            guard case .success(.page(let page)) = merged, page.rows.dropFirst(scan.skipCount).contains(where: { !$0.hasFragment })
            else { return completion(merged) }
            addFragments(to: page, on: node, completion: completion)
        }
        scan.seen?.rewind(to: scan)
        let part = scan.part(shardCount: node.shards.count, mayDeferRows: mayDeferRows)
        let page: @Sendable (Int) -> Void = { number in
            guard isQuiet(node.shards[number]) else { return batch.finish([number]) { _ in .success(.notBuilt) } }
            if let keys = askedSnapshot?.keys, !keys.isEmpty {
                return read(keys, on: node.shards[number]) { outcome in batch.finish([number]) { _ in outcome } }
            }
            var own = part
            if !scan.afterInShards.isEmpty {
                own.after = scan.afterInShards[number]
                guard own.after != nil else { return batch.finish([number]) { _ in .success(.page(IndexPage())) } }
            }
            read(own, on: node.shards[number], counted: IndexPage()) { outcome in batch.finish([number]) { _ in outcome } }
        }
        // Most reads end with their first page, which therefore does not wait behind long scans.
        guard scan.after != nil else { return node.readBriefly(on: node.shards, page) }
        for shard in node.shards { shard.executor.yield { page(shard.index) } }
    }

    /// Reads a shard's page, or as many turns of a count as there is time for.
    ///
    /// - Parameter firstWriteTime: `TableStore.lastWriteTime` before the first turn; nil in that turn.
    private func read(
        _ part: OrderedScan,
        on shard: Shard,
        counted: IndexPage,
        firstWriteTime: UInt64? = nil,
        done: @escaping @Sendable (Outcome) -> Void
    ) {
        guard part.isCount else { return read(part, on: shard, done: done) }
        let start: UInt64 = firstWriteTime ?? lastWriteTime(on: shard)
        let fold: FoldTurn? = part.isFold ? FoldTurn(self) : nil
        var turn: OrderedScan = part
        if let fold { turn.sink = { fold.take(term: $0, key: $1, fragment: $2) } }
        read(turn, on: shard) { outcome in
            guard case .success(.page(var page)) = outcome else { return done(outcome) }
            // A row whose first term has moved across the position would be counted twice, or not at all.
            let mayMiscount =
                snapshot == nil && page.hasSeveralPostings && firstWriteTime != nil && lastWriteTime(on: shard) != start
            guard fold?.finish(into: &page) != false, !mayMiscount, counted.folds.reduce(0, { $0 + $1.count }) <= part.bytesMax
            else {
                return done(.success(.page(.failedFold)))
            }
            var sum: IndexPage = IndexPage(merging: [counted, page], of: part)
            guard let next = page.next, shard.store.monotonicNanoseconds < countEnd else { return done(.success(.page(sum))) }
            var rest: OrderedScan = part
            rest.after = next
            sum.next = nil
            shard.executor.yield { [rest, sum] in read(rest, on: shard, counted: sum, firstWriteTime: start, done: done) }
        }
    }

    private func lastWriteTime(on shard: Shard) -> UInt64 { shard.store.table(storageID: storageID)?.lastWriteTime ?? 0 }

    private func isQuiet(_ shard: Shard) -> Bool {
        guard let time = askedSnapshot?.quietTime, time > 0, case let last = lastWriteTime(on: shard), last > 0 else { return true }
        return last + 1000 * UInt64(time) < shard.store.monotonicNanoseconds
    }

    /// Returns whether the shard has taken a new snapshot.
    @discardableResult
    private func pin(on shard: Shard) -> Bool {
        guard let snapshot, let table = shard.store.table(storageID: storageID) else { return false }
        return snapshot.pin(table, index: scan.index, on: shard.index)
    }

    /// What a shard reads in this turn; nil if the snapshot is lost.
    private func table(on shard: Shard) throws(ProxyError) -> TableStore? {
        guard let table = shard.store.table(storageID: storageID) else { throw .tableDropped }
        do throws(StorageError) {
            try table.checkServed(.all)
        } catch {
            throw .storage(error)
        }
        guard let snapshot else { return table }
        return snapshot.view(of: table, index: scan.index, on: shard.index)
    }

    /// Reads those of some rows that a shard has, deleted ones too.
    private func read(_ keys: [[UInt8]], on shard: Shard, done: @escaping @Sendable (Outcome) -> Void) {
        let tokens = tokens?.common(with: shard.store.tokenRanges) ?? shard.store.tokenRanges
        let own = keys.filter { $0.withView { tokens.holds($0) && Key.partitionLength(of: $0) < $0.count } }
        let buffer = IndexRowBuffer()
        let progress = Collected((page: IndexPage(), count: 0))
        pin(on: shard)
        shard.store.read { () throws(ProxyError) -> OrderedScanResult in
            guard let table = try table(on: shard) else { return .notBuilt }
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
            done($0)
        }
    }

    /// Reads the rows behind the skipped ones that have come without their fragments.
    ///
    /// One that has lost its term since may have moved within the scan, so then the page is read again in one step.
    private func addFragments(to page: IndexPage, on node: Node, completion: @escaping @Sendable (Outcome) -> Void) {
        var complete: IndexPage = page
        complete.isInterrupted = true
        var lacking: [[IndexRow]] = Array(repeating: [], count: node.shards.count)
        complete.rows = Array(page.rows.prefix(scan.skipCount))
        for row in page.rows.dropFirst(scan.skipCount) {
            if row.hasFragment {
                complete.rows.append(row)
            } else {
                lacking[node.shardMap.shard(of: Key.token(of: row.key))].append(row)
            }
        }
        let shards: [Shard] = node.shards.filter { !lacking[$0.index].isEmpty }
        let batch = ShardedBatch<Outcome>(count: shards.count) { [complete] outcomes in
            let merged: Outcome = merge(outcomes + [.success(.page(complete))])
            guard case .success(.page(let whole)) = merged else { return completion(merged) }
            let count: Int? = whole.next?.withView { end in page.rows.prefixCount { !scan.precedes(end, $0.position) } }
            guard whole.rows.count < count ?? page.rows.count else { return completion(merged) }
            var again: LocalIndexScan = self
            again.mayDeferRows = false
            again.start(on: node, completion: completion)
        }
        var part: OrderedScan = scan
        part.skipCount = 0
        part.bytesMax = scan.bytesMax / shards.count
        node.readBriefly(on: shards) { [part, lacking] number in
            let cursor: OrderedIndexCursor = OrderedIndexCursor(part, tokens: [.all], now: now)
            cursor.readRows(lacking[shards[number].index])
            read(cursor, on: shards[number]) { outcome in batch.finish([number]) { _ in outcome } }
        }
    }

    /// - Parameter waited: for which deferred row it has waited, and for how many nanoseconds the last time.
    private func read(
        _ part: OrderedScan,
        on shard: Shard,
        waited: (serial: Int?, pause: UInt64) = (nil, 125_000),
        done: @escaping @Sendable (Outcome) -> Void
    ) {
        let store = shard.store
        var serial: Int? = pin(on: shard) ? nil : waited.serial
        guard !part.ranges.isEmpty, store.lacksPostings(of: part.index, in: storageID, serial: &serial) else {
            let tokens: [TokenRange] = tokens?.common(with: store.tokenRanges) ?? store.tokenRanges
            let cursor = OrderedIndexCursor(part, tokens: tokens, secondaryTokens: secondaryTokens, now: now)
            guard part.isCount, let snapshot else { return read(cursor, on: shard, done: done) }
            cursor.resume(with: snapshot.takeMetRows(on: shard.index))
            return read(cursor, on: shard) { outcome in
                if let rows = cursor.metRows() { snapshot.keep(rows, on: shard.index) }
                done(outcome)
            }
        }
        guard store.monotonicNanoseconds < deadline else {
            return done(.failure(.replicaRead(.outcome(.timeout(received: 0, required: 1, hasData: false)))))
        }
        let next: (serial: Int?, pause: UInt64) = (serial, min(2 * waited.pause, 16_000_000))
        shard.executor.schedule(after: next.pause) { read(part, on: shard, waited: next, done: done) }
    }

    private func read(_ cursor: OrderedIndexCursor, on shard: Shard, done: @escaping @Sendable (Outcome) -> Void) {
        let store = shard.store
        let measured = store.beginRead(of: store.table(storageID: storageID))
        store.read { () throws(ProxyError) -> OrderedScanResult in
            guard let table = try table(on: shard) else { return .notBuilt }
            do throws(StorageError) {
                return try cursor.read(table)
            } catch {
                throw .storage(error)
            }
        } done: { outcome in
            store.endRead(measured)
            if let row = cursor.costlyRow {
                guard row.size <= StorageProxy.smallRowSizeMax || gate?.admits(rowsOf: row.size) != false else {
                    return done(.failure(.largeRow(size: row.size)))
                }
                return store.extract(row) { read(cursor, on: shard, done: done) }
            }
            // Every shard's page may have such a row, and they wait for each other.
            if let gate, case .success(.page(let page)) = outcome, let size = page.rows.lazy.map(\.byteCount).max(),
                size > StorageProxy.smallRowSizeMax, !gate.admits(rowsOf: size)
            {
                return done(.failure(.largeRow(size: size)))
            }
            guard isDurable, case .success = outcome else { return done(outcome) }
            shard.run { $0.store.whenDurable { error in done(error.map { .failure(.storage($0)) } ?? outcome) } }
        }
    }

    private func merge(_ outcomes: [Outcome]) -> Outcome {
        var pages: [IndexPage] = []
        var multikey: UInt32 = 0
        for outcome in outcomes {
            switch outcome {
            case .failure, .success(.notBuilt): return outcome
            case .success(.multikey(let fields)): multikey |= fields
            case .success(.page(let page)): pages.append(page)
            }
        }
        var page = IndexPage(merging: pages, of: scan)
        guard multikey == 0 else { return .success(.multikey(fields: multikey | page.multikeyFields)) }
        if scan.isFold, page.next != nil { return .success(.page(.failedFold)) }
        if scan.isCount { page.nextInShards = pages.map(\.next) }
        if let grouping = scan.grouping { page.removeRepeatedGroups(grouping) }
        if askedSnapshot?.keys.isEmpty != false { page.truncate(to: scan) }
        return .success(.page(page))
    }
}

extension IndexPage {
    /// Any `next` tells that a fold, or a replica's count, is incomplete.
    static var failedFold: IndexPage {
        var page = IndexPage()
        page.next = [0]
        return page
    }
}

extension OrderedScan {
    /// With more rows for each shard, those that are read in vain are few beside the others.
    private static var deferredRowsMax: Int { 32 }

    /// The scan for a source that has a fraction of the rows.
    ///
    /// Rows are spread by hash, so some standard deviations above the mean mostly fill the page. Each costs reads in every
    /// source, and a short page costs another round.
    func share(_ fraction: Double, deviations: Double = 4) -> OrderedScan {
        var part = self
        let rows = min(max(rowsMax, 1), 1 << 20)
        part.rowsMax = min(rows, Int(Self.share(fraction, of: rows, deviations: deviations)) + 1)
        part.skipCount = skipCount >= rows ? rows : max(Int(Self.share(fraction, of: skipCount, deviations: -deviations)), 0)
        part.bytesMax = Int(Double(min(max(bytesMax, 1), 32 << 20)) * min(1.25 * fraction, 1)) + 1
        return part
    }

    private static func share(_ fraction: Double, of count: Int, deviations: Double) -> Double {
        let mean: Double = Double(count) * fraction
        return mean + deviations * (mean * max(1 - fraction, 0)).squareRoot()
    }

    /// The scan for one shard of a node.
    fileprivate func part(shardCount: Int, mayDeferRows: Bool) -> OrderedScan {
        guard shardCount > 1 else { return self }
        let fraction: Double = 1 / Double(shardCount)
        let isShort: Bool =
            predicate == nil && grouping == nil && seen == nil && !isCount && rowsMax <= Self.deferredRowsMax * shardCount
        guard mayDeferRows, isShort || skipCount > 0 else {
            // The more shards there are, the likelier it is that one of them makes the page short.
            var part: OrderedScan = share(fraction, deviations: 1 + Double(Int.bitWidth - 1 - shardCount.leadingZeroBitCount) / 2)
            part.skipCount = 0
            return part
        }
        var part: OrderedScan = share(fraction)
        if skipCount > 0 {
            part.skipCount = part.rowsMax
        } else {
            part.eagerCount = max(Int(Self.share(fraction, of: rowsMax, deviations: 1.5)), 1)
        }
        return part
    }
}
