// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Cluster
internal import Environment
package import Model
package import Storage

/// Asks for one page of a scan.
///
/// To get the next, set `bounds` to the page's `remaining`.
package struct ScanRequest: Sendable {
    package typealias Filter = @Sendable (_ key: ByteView, _ fragment: ByteView) -> Bool

    package var table: TableSchema
    /// Must not be serial.
    package var level: Consistency
    /// The keys still to be read; the lower bound starts with a token.
    ///
    /// The default is the whole table.
    package var bounds = KeyBounds(TokenRange(.min, .max))
    /// The page ends when it has this many rows.
    ///
    /// With a sink, it is how many rows are asked of replicas.
    package var rowsMax = Int.max
    /// The page ends when its rows have this many bytes.
    package var bytesMax = 1 << 20
    /// The page ends when about this many rows and tombstones were examined.
    ///
    /// A page is one turn of a shard, unless it is of a collection and other requests wait.
    package var examinedMax = 4096
    /// On a lone node, waits until what was read is durable.
    package var durable = false
    /// Chooses the rows that are copied into the page.
    ///
    /// It runs on a shard's executor, once for each live row, in order.
    ///
    /// The views are valid during the call only. To fold rows without copying them, return false.
    package var filter: Filter?
    /// The filter rejects smaller rows, so a shard that knows it has no others need not be read. Only for collections.
    package var rowSizeMin: Int = 0
    /// Takes the rows instead of the page.
    package var sink: (any RowSink)?
    /// The `view` of the page before.
    var view: ReadView?

    package init(_ table: TableSchema, at level: Consistency, bounds: KeyBounds? = nil, filter: Filter? = nil) {
        self.table = table
        self.level = level
        self.filter = filter
        if let bounds { self.bounds = bounds }
    }
}

/// Some rows of a scan.
///
/// A page may be short or empty before the scan ends.
package struct ScanPage: Sendable {
    /// Live rows with their whole keys.
    ///
    /// A partition's static row comes first, as a row of its own.
    package internal(set) var rows: [(key: [UInt8], fragment: [UInt8])] = []
    /// How many live rows were examined, those that the filter rejected included.
    package internal(set) var examinedCount = 0
    /// The keys still to be read; nil at the end of the scan.
    package internal(set) var remaining: KeyBounds?
    /// The CQL partition of which a sink has got only a part from a shard.
    var view: ReadView?
}

/// A sink that drops every row outside a range of ids, so that a shard need not read the files without any of those.
package protocol IDRangeSink: RowSink {
    var ids: IDRange { get }
}

/// Reads one page of a scan, from the shard or the replicas that own its first key.
final class RangeScan: @unchecked Sendable {  // Owner: the shard's executor.
    /// A page ends after this many bytes of rows, so that large rows don't make a long turn.
    private static let examinedBytesMax = 16 << 20

    private let request: ScanRequest
    private let proxy: StorageProxy
    private let completion: @Sendable (Result<ScanPage, ProxyError>) -> Void
    private let token: Token
    private let now: Int64
    /// The first key that has not been examined.
    @ShardOwned private var lower: [UInt8]
    @ShardOwned private var page = ScanPage()
    @ShardOwned private var byteCount = 0
    @ShardOwned private var examinedBytes = 0
    @ShardOwned private var work = 0
    /// Set if the gate has refused the first row of the page.
    @ShardOwned private var refusal: ProxyError?
    /// Whether the page goes on at `lower` in a later turn.
    @ShardOwned private var isPreempted: Bool = false
    private var view: ReadView?
    /// As for `MergeCursor.narrow`; nil for whole rows. Set it before the start.
    var columns: [UInt32]?
    /// The request's sink, if it takes blocks too. Set it before the start.
    var cellSink: (any CellSink)?

    init(
        _ request: ScanRequest,
        proxy: StorageProxy,
        now: Int64? = nil,
        completion: @escaping @Sendable (Result<ScanPage, ProxyError>) -> Void
    ) {
        invariant(request.bounds.lower.count >= 8, "a scan starts at a token")
        self.request = request
        self.proxy = proxy
        self.completion = completion
        lower = request.bounds.lower
        view = request.view
        token = request.bounds.lower.withView { Key.token(of: $0) }
        self.now = now ?? proxy.node.environment.clock.secondsSinceEpoch()
    }

    func start() {
        let shard = proxy.node.shard(of: token)
        shard.executor.yield { [self] in
            let keyspace = request.table.keyspace
            guard let source = ReplicaSource(of: keyspace, at: request.level, proxy.node, on: shard, preference: proxy.preference)
            else {
                guard proxy.node.shardMap.interleaves(request.bounds), let own = ReplicaSource(interleavedOn: proxy.node) else {
                    var run = ReplicaRead.Run(bounds: request.bounds, now: now)
                    return readLocally(shard, upTo: ReplicaService.cut(&run, at: token, to: shard))
                }
                return read(from: own)
            }
            if let refusal = proxy.refusal(ofScanning: request.table, on: shard) { return completion(.failure(refusal)) }
            read(from: source)
        }
    }

    /// Reads the rows that one shard has itself, whoever else has them. Call it in its turn, with bounds within one of its `spans`.
    func start(on shard: Shard) { readLocally(shard, upTo: nil) }

    private func readLocally(_ shard: Shard, upTo shardEnd: [UInt8]?) {
        readTurn(shard, upTo: shardEnd, shard.store.beginRead(of: shard.store.table(storageID: request.table.storageID)))
    }

    private func readTurn(_ shard: Shard, upTo shardEnd: [UInt8]?, _ measured: MeasuredRequest?) {
        isPreempted = false
        shard.store.read { [self] () throws(ProxyError) in
            guard let table = shard.store.table(storageID: request.table.storageID) else { throw .tableDropped }
            guard request.rowSizeMin == 0 || table.mayHaveRows(from: request.rowSizeMin) else { return resume(at: shardEnd) }
            do throws(StorageError) {
                let upper = shardEnd ?? request.bounds.upper
                let window = try view?.window(of: table, lower: lower, upper: upper)
                let ids: IDRange = (request.sink as? any IDRangeSink)?.ids ?? .all
                let cursor = try (window?.table ?? table).cursor(lower: lower, upper: window?.end ?? upper, now: now, ids: ids)
                if let columns { cursor.narrow(to: columns, in: shard.store.blocks) }
                try fill(from: cursor, upTo: window?.end.map { $0 + [0] } ?? shardEnd, shard)
                page.view = page.remaining.flatMap { view(ofPartitionAt: $0.lower, in: table) }
            } catch {
                view = view(ofPartitionAt: lower, in: table)
                throw .storage(error)
            }
        } done: { [self] result in
            guard !isPreempted else { return shard.executor.yield { [self] in readTurn(shard, upTo: shardEnd, measured) } }
            shard.store.endRead(measured)
            if let refusal { return completion(.failure(refusal)) }
            guard request.durable, case .success = result else { return completion(result.map { page }) }
            shard.store.whenDurable { [self] error in completion(error.map { .failure(.storage($0)) } ?? .success(page)) }
        }
    }

    /// A sink folds the rows of many turns into one answer, which must not show half of a batch.
    private func view(ofPartitionAt next: [UInt8], in table: TableStore) -> ReadView? {
        guard request.sink != nil, request.table.collection == nil else { return nil }
        return next.withView { table.view(ofPartitionAt: $0, keeping: view) }
    }

    private func read(from source: ReplicaSource) {
        let read = ReadRequest(
            storageID: request.table.storageID,
            bounds: request.bounds,
            // A few more than one, since a replica that missed deletions counts deleted rows as live.
            rowsMax: request.filter == nil ? max(min(request.rowsMax, request.examinedMax), 16) : request.examinedMax,
            bytesMax: request.bytesMax,
            workMax: request.examinedMax,
            now: now,
            timeout: proxy.limit(source.options.rangeTimeout) / 1000
        )
        source.read(read, of: request.table) { [self] result in
            let page: Result<ScanPage, ProxyError> = result.flatMap { self.page(of: $0) }
            guard source.isOwnStore, request.durable else { return completion(page) }
            proxy.node.whenDurable { [completion] error in completion(error.map { .failure(.storage($0)) } ?? page) }
        }
    }

    private func page(of answers: MergedAnswers) -> Result<ScanPage, ProxyError> {
        // A horizon is the last key that was read, or a bare token, where the next range begins and no key is.
        let end = answers.horizon.map { $0 + [0] }
        do throws(StorageError) {
            let memtable = try answers.memtable
            let sources: [SourceCursor] = [.memtable(MemtableCursor(memtable), memtable)]
            try fill(
                from: MergeCursor(sources: sources, lower: lower, upper: end ?? request.bounds.upper, now: now),
                upTo: end,
                nil
            )
            return refusal.map { .failure($0) } ?? .success(page)
        } catch {
            return .failure(.storage(error))
        }
    }

    /// Adds rows to the page until it is full or the cursor ends.
    ///
    /// After `.wouldBlock` a new cursor continues at `lower`.
    ///
    /// - Parameter end: where the cursor ends, if that is before the end of the scan.
    private func fill(from cursor: MergeCursor, upTo end: [UInt8]?, _ shard: Shard?) throws(StorageError) {
        let workMax = max(request.examinedMax - work, 1)
        cursor.workMax = workMax
        let sink = request.sink
        let cellScan: CellScan? = cellSink?.cellScan
        var preemption: Preemption = Preemption()
        // Between two rows of a CQL partition, a reader would see half of a batch.
        let preempting: Shard? = request.table.collection == nil ? nil : shard
        do throws(StorageError) {
            while try cursor.next() {
                if let refused = proxy.refusal(ofRows: cursor.value.count) {
                    if page.examinedCount == 0 { refusal = refused }
                    return resume(at: cursor.key.array)
                }
                page.examinedCount += 1
                examinedBytes += cursor.value.count
                if let sink {
                    // Rows that replicas have sent are all taken, since they would have to be sent again.
                    if !sink.take(key: cursor.key, fragment: cursor.value), shard != nil {
                        return resume(at: cursor.key.array + [0])
                    }
                    if let cellScan, cursor.isAtEndOfColumnBlock, try !takeBlocks(behind: cursor, cellScan) {
                        return resume(at: cursor.key.array + [0])
                    }
                } else if request.filter?(cursor.key, cursor.value) ?? true {
                    page.rows.append((cursor.key.array, cursor.value.array))
                    byteCount += cursor.key.count + cursor.value.count
                }
                if page.rows.count >= request.rowsMax || byteCount >= request.bytesMax || cursor.cost.work >= workMax
                    || examinedBytes >= Self.examinedBytesMax
                {
                    return resume(at: cursor.key.array + [0])
                }
                if let preempting, preemption.isDue(on: preempting.executor) {
                    lower = cursor.key.array + [0]
                    work += cursor.cost.work
                    isPreempted = true
                    return
                }
            }
        } catch {
            if let key = cursor.resumeKey {
                lower = key + [0]
                work += cursor.cost.work
                shard?.store.blocks.release()
            }
            throw error
        }
        resume(at: cursor.isPaused ? cursor.resumeKey.map { $0 + [0] } : end)
    }

    /// Returns false if the sink ends the page.
    private func takeBlocks(behind cursor: MergeCursor, _ scan: CellScan) throws(StorageError) -> Bool {
        let before: Int = cursor.cost.rows
        guard let cellSink, try scan.pass(cursor, to: { cellSink.take($0) }) else { return true }
        page.examinedCount += cursor.cost.rows - before
        return cellSink.note(lastKey: cursor.key)
    }

    private func resume(at key: [UInt8]?) {
        let upper = request.bounds.upper
        guard let key, upper.isEmpty || key.lexicographicallyPrecedes(upper) else { return }
        page.remaining = KeyBounds(lower: key, upper: upper)
    }
}
