// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Reads one page of an index from all shards of this node, and merges them.
struct LocalIndexScan: Sendable {
    typealias Outcome = Result<OrderedScanResult, ProxyError>

    let scan: OrderedScan
    let storageID: UUID
    /// The rows to read, ascending; nil for all.
    var tokens: [TokenRange]?
    /// In seconds since 1970.
    let now: Int64
    var isDurable = false
    var gate: (any LargeRowGate)?
    /// Until when it waits for deferred postings, on the monotonic clock.
    var deadline: UInt64 = .max

    /// Starts the read.
    ///
    /// `completion` is called on any shard, in a later turn.
    func start(on node: Node, completion: @escaping @Sendable (Outcome) -> Void) {
        let batch = ShardedBatch<Outcome>(count: node.shards.count) { completion(merge($0)) }
        scan.seen?.rewind(to: scan)
        var part = scan.share(1 / Double(node.shards.count), deviations: 1.5)
        for shard in node.shards {
            if !scan.afterInShards.isEmpty { part.after = scan.afterInShards[shard.index] }
            let page: @Sendable () -> Void = { [part] in
                guard scan.afterInShards.isEmpty || part.after != nil else {
                    return batch.finish([shard.index]) { _ in .success(.page(IndexPage())) }
                }
                read(part, on: shard) { outcome in batch.finish([shard.index]) { _ in outcome } }
            }
            // Most reads end with their first page, which therefore does not wait behind long scans.
            if scan.after == nil { shard.executor.execute(page) } else { shard.executor.yield(to: page) }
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
        var serial: Int? = waited.serial
        guard !part.ranges.isEmpty, store.lacksPostings(of: part.index, in: storageID, serial: &serial) else {
            let tokens: [TokenRange] = tokens?.common(with: store.tokenRanges) ?? store.tokenRanges
            return read(OrderedIndexCursor(part, tokens: tokens, now: now), on: shard, done: done)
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
            guard let table = store.table(storageID: storageID) else { throw .tableDropped }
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
            store.whenDurable { error in done(error.map { .failure(.storage($0)) } ?? outcome) }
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
        if scan.output == .count { page.nextInShards = pages.map(\.next) }
        page.truncate(to: scan)
        return .success(.page(page))
    }
}

extension OrderedScan {
    /// The scan for a source that has a fraction of the rows.
    ///
    /// Rows are spread by hash, so some standard deviations above the mean mostly fill the page. Each costs reads in every
    /// source, and a short page costs another round.
    func share(_ fraction: Double, deviations: Double = 4) -> OrderedScan {
        var part = self
        let rows = min(max(rowsMax, 1), 1 << 20)
        let mean = Double(rows) * fraction
        part.rowsMax = min(rows, Int(mean + deviations * (mean * max(1 - fraction, 0)).squareRoot()) + 1)
        part.bytesMax = Int(Double(min(max(bytesMax, 1), 32 << 20)) * min(1.25 * fraction, 1)) + 1
        return part
    }
}
