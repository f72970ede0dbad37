// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Model
internal import Node
internal import Storage

/// Inserts the documents of a batch whose `_id` is new; on a lone node with no allocation for each document.
///
/// It writes only where it finds neither a row nor a receipt, so it need not judge duplicates and retries. Those documents are
/// left to `DocumentWriter`.
final class BulkInsert: LargeRowGate {
    /// Fewer documents are cheap enough one by one.
    static let countMin: Int = 8
    private static let countMax: Int = DocumentWriter.batchMax
    private static let sizeMax: Int = 1 << 20
    /// A row's bytes besides its key and document, at most.
    private static let rowOverhead: Int = 128

    /// Documents of one shard that are checked and written in one step.
    ///
    /// A step that must wait for the disk starts again.
    private struct Run: PartitionUpdate {
        static let countMax: Int = UInt64.bitWidth

        let insert: BulkInsert
        let positions: ArraySlice<Int>
        let isProbe: Bool
        /// Its index in the call, which is part of the timestamp that it gets.
        var index: Int = 0

        var table: TableSchema { insert.collection.table }
        private var firstKey: [UInt8] { insert.withKey(at: positions[positions.startIndex]) { $0.array } }
        var partition: [UInt8] { firstKey.withView { Key.partition(of: $0).array } }
        var expiryTime: Int64? { nil }
        var isDeletion: Bool { false }
        func rowKeys() throws(ProxyError) -> [RowKey] { [RowKey(table, firstKey)] }
        func failure(_ error: ProxyError) -> ProxyError { error }

        /// The value has a bit for each document that is new.
        func decide(_ lookup: RowLookup, timestamp: Int64) throws(ProxyError) -> UpdateDecision<UInt64> {
            // The node has joined a cluster meanwhile, where each partition needs its own round.
            guard case .shard(let shard) = lookup, insert.operation.proxy.isAlone else { return .keep(0) }
            let new: UInt64 = try insert.findNew(among: positions, on: shard, isProbe: isProbe)
            guard !isProbe, new != 0 else { return .keep(new) }
            return .write(insert.mutation(of: positions, new, timestamp, givenFor: index), new)
        }
    }

    private let collection: Collection
    private let operation: Operation
    private let documents: [Document]
    private let firstStatement: Int
    private let retry: RetryID?
    private let isAlone: Bool
    private let isOrdered: Bool
    /// Whether the documents' events must keep their order.
    private var ordersEvents: Bool { isOrdered && collection.history != nil }
    /// The keys of the documents' rows, one behind the other, and where each begins and ends.
    private let keys: [UInt8]
    private let keyBounds: [Int]
    /// For each shard, the positions of its documents, ascending.
    private let positions: [[Int]]

    /// Takes leading documents up to the size of one batch, or up to one that needs a closer look; nil if those are too few.
    ///
    /// - Parameters:
    ///   - candidates: documents that are ready to store.
    ///   - retry: in a cluster it is required, and `DocumentWriter` must use the same, to recognize what was inserted.
    init?(
        _ candidates: some Sequence<Document?>,
        firstStatement: Int,
        retry: RetryID?,
        isOrdered: Bool,
        into collection: Collection,
        _ operation: Operation
    ) {
        let node: Node = operation.service.node
        (self.retry, self.isOrdered, isAlone) = (retry, isOrdered, node.proxy.isAlone)
        guard isAlone || retry != nil, collection.uniqueIndexes.isEmpty, collection.movingTo == nil, collection.capped == nil,
            collection.validator == nil || operation.bypassesValidation
        else { return nil }
        var (documents, keyBounds, id): ([Document], [Int], [UInt8]) = ([], [0], [])
        var keys: ByteWriter = ByteWriter(capacity: 4096)
        var positions: [[Int]] = Array(repeating: [], count: node.shards.count)
        var tokens: TokenSet = TokenSet(capacity: Self.countMax)
        var room: Int = min(Self.sizeMax, node.options.writeSizeMax / 2)
        for document in candidates.prefix(isOrdered && collection.history != nil ? node.proxy.orderedCountMax : Self.countMax) {
            guard let document, let value = document.first?.value else { break }
            id.removeAll(keepingCapacity: true)
            OrderedKey.append(value, to: &id)
            let start: Int = keys.count
            id.withView { DocumentRow.appendKey($0, to: &keys) }
            let token: Token = Key.token(of: keys.view.dropFirst(start))
            room -= (document.size + keys.count - start + Self.rowOverhead) * (collection.history == nil ? 1 : 2)
            guard room >= 0, id.count <= DocumentRow.idSizeMax, !tokens.contains(token) else { break }
            tokens.insert(token)
            positions[node.shard(of: token).index].append(documents.count)
            documents.append(document)
            keyBounds.append(keys.count)
        }
        guard documents.count >= Self.countMin else { return nil }
        (self.collection, self.operation, self.documents, self.firstStatement) = (collection, operation, documents, firstStatement)
        (self.keys, self.keyBounds, self.positions) = (keys.array, keyBounds, positions)
    }

    /// Returns for some leading documents whether each was inserted; none if surely no document was.
    ///
    /// If `isOrdered`, they end before the first that exists, unless another client inserts it at the same time.
    func run() async throws(DocumentError) -> [Bool] {
        var count: Int = try await countIndexable()
        guard count > 0 else { return [] }
        defer { if collection.history != nil { operation.service.changeFeeds.noteWrite(in: collection.namespace.database) } }
        guard isAlone else { return try await runInCluster(count: count) }
        if isOrdered { count = try await perform(count: count, isProbe: true).firstIndex(of: false) ?? count }
        let isInserted: [Bool] = try await perform(count: count, isProbe: false)
        return isInserted.contains(true) ? isInserted : []
    }

    private var options: UpdateOptions {
        var options: UpdateOptions = operation.updateOptions
        options.isOrdered = ordersEvents
        return options
    }

    /// Each partition has its own Paxos state, so each document needs its own compare-and-set.
    private func runInCluster(count: Int) async throws(DocumentError) -> [Bool] {
        var count: Int = count
        if isOrdered {
            let partitions: [[UInt8]] = (0..<count).map { withKey(at: $0) { Key.partition(of: $0).array } }
            count = await operation.proxy.areAbsent(partitions, from: collection.table).firstIndex(of: false) ?? count
            // Each probe must pay for itself.
            guard count >= max(partitions.count / 8, Self.countMin) else { return [] }
        }
        let outcomes: [Result<UpdateResult<StorageProxy.Boxed>, ProxyError>] = await operation.gatedProxy.compareAndSet(
            boxed: (0..<count).map(compareAndSet),
            options: options
        )
        let mayHaveWritten: Bool = outcomes.contains(where: \.mayHaveWritten)
        if mayHaveWritten { operation.noteWrite() }
        var isInserted: [Bool] = Array(repeating: false, count: count)
        for position in 0..<count {
            switch outcomes[position] {
            case .success(let result):
                isInserted[position] = result.isApplied
                if let error = result.unconfirmed { operation.note(unconfirmed: error) }
            case .failure(.largeRow): break
            case .failure(let error): try error.checkRepeatable(failures: 1, hasAttempt: true)
            }
        }
        return mayHaveWritten ? isInserted : []
    }

    private func compareAndSet(at position: Int) -> CompareAndSet<StorageProxy.Boxed> {
        var rows: [RowKey] = [RowKey(collection.table, withKey(at: position) { $0.array })]
        // Only a client's retry can have left a receipt without a row.
        if operation.retry != nil, let attempt = attempt(at: position) {
            rows.append(RowKey(collection.receipts, attempt.receiptKey(besides: rows[0].key, isInsert: true)))
        }
        var update: CompareAndSet<StorageProxy.Boxed> = CompareAndSet(rows, isDeletion: false) { [self] fragments, timestamp in
            fragments.allSatisfy { $0 == nil }
                ? .write(mutation(of: [position], 1, timestamp, givenFor: position), self) : .keep(self)
        }
        update.gate = self
        return update
    }

    /// Any row means that a document is not new, so a large one is not worth a copy.
    func admits(rowsOf size: Int) -> Bool { false }

    /// How many leading documents no index refuses.
    private func countIndexable() async throws(DocumentError) -> Int {
        guard collection.indexes.count > 1 else { return documents.count }
        var count: Int = 0
        try await operation.context.compute {
            while count < documents.count {
                // The row's key is a little longer than the `_id`.
                let (document, idSize): (Document, Int) = (documents[count], keyBounds[count + 1] - keyBounds[count])
                guard try step(on: document, { (try? TermCheck.check(document, idSize: idSize, in: collection)) != nil }) else {
                    return
                }
                count += 1
            }
        }
        return count
    }

    private func perform(count: Int, isProbe: Bool) async throws(DocumentError) -> [Bool] {
        var runs: [Run] = positions.flatMap { all in
            let wanted: ArraySlice<Int> = all.prefix { $0 < count }
            return stride(from: 0, to: wanted.count, by: Run.countMax).map {
                Run(insert: self, positions: wanted[$0...].prefix(Run.countMax), isProbe: isProbe)
            }
        }
        // No document's position is then below its run's index.
        runs.sort { $0.positions[$0.positions.startIndex] < $1.positions[$1.positions.startIndex] }
        for index in runs.indices { runs[index].index = index }
        if !isProbe { operation.noteWrite() }
        var isNew: [Bool] = Array(repeating: false, count: count)
        for (run, outcome) in zip(
            runs,
            await operation.proxy.compareAndSet(runs, options: isProbe ? operation.updateOptions : options)
        ) {
            switch outcome {
            case .success(let result):
                for (bit, position) in run.positions.enumerated() { isNew[position] = result.value >> bit & 1 == 1 }
            case .failure(.locked): break
            case .failure(let error): try error.checkRepeatable(failures: 1, hasAttempt: operation.retry != nil)
            }
        }
        return isNew
    }

    private func findNew(among positions: ArraySlice<Int>, on shard: Shard, isProbe: Bool) throws(ProxyError) -> UInt64 {
        let (store, tracked): (ShardStore, TrackedKeyspace?) = (shard.store, shard.tracking(of: collection.table))
        let rows: TableStore? = store.table(storageID: collection.table.storageID)
        let receipts: TableStore? = operation.retry == nil ? nil : store.table(storageID: collection.receipts.storageID)
        let locks: TableStore? = tracked.flatMap { store.table(storageID: $0.locks.storageID) }
        let history: TableStore? = isProbe ? nil : tracked.flatMap { store.table(storageID: $0.history.storageID) }
        var otherKey = ByteWriter(capacity: 128)
        var new: UInt64 = 0
        var failure: StorageError?
        for position in positions { withKey(at: position) { rows?.prefetch(new: $0, forWrite: !isProbe) } }
        if let history { for position in positions { withKey(at: position, history.prefetch(_:)) } }
        for (bit, position) in positions.enumerated() {
            withKey(at: position) { key in
                // It goes on after a lookup that must wait for the disk, so that the blocks are read together.
                do throws(StorageError) {
                    let length: Int = Key.partitionLength(of: key)
                    guard try rows?.get(key, partitionLength: length) == nil else { return }
                    if let locks, try TrackedKeyspace.isLocked(key.prefix(length), of: collection.table, in: locks, key: &otherKey)
                    {
                        return
                    }
                    otherKey.removeAll()
                    attempt(at: position)?.appendReceiptKey(besides: key, isInsert: true, to: &otherKey)
                    if try receipts?.get(otherKey.view, partitionLength: length) == nil { new |= 1 << bit }
                } catch {
                    failure = failure ?? error
                }
            }
        }
        if let failure { throw .storage(failure) }
        return new
    }

    /// - Parameter index: that of the update in its call.
    private func mutation(of positions: ArraySlice<Int>, _ new: UInt64, _ timestamp: Int64, givenFor index: Int) -> [UInt8] {
        let now: Int64 = collection.history == nil ? 0 : operation.service.node.wallTime
        let size: Int = positions.reduce(0) { $0 + documents[$1].size + Self.rowOverhead }
        var mutation: RowMutation = RowMutation(timestamp: timestamp, capacity: size)
        for (bit, position) in positions.enumerated() where new >> bit & 1 == 1 {
            // Another shard has received the documents, and this one takes only some of them.
            if case let next = positions.startIndex + bit + 2, next < positions.endIndex {
                prefetch(documents[positions[next]].bytes.base, lines: 8)
            }
            if ordersEvents { mutation.timestamp = timestamp + Int64(position - index) }
            withKey(at: position) { key in
                mutation.put(documents[position], origin: attempt(at: position), at: key, in: collection.table)
                guard collection.history != nil else { return }
                mutation.record(
                    Revision(inserting: documents[position], in: collection),
                    wallTime: now,
                    besides: key,
                    in: collection
                )
            }
            guard !isAlone, operation.retry != nil, let attempt = attempt(at: position) else { continue }
            let receipt: Document = Receipt(number: attempt.id.number, result: .success(WriteResult(count: 1))).document
            let key: [UInt8] = attempt.receiptKey(besides: withKey(at: position) { $0.array }, isInsert: true)
            mutation.put(receipt, at: key, in: collection.receipts, lifetime: Attempt.lifetime)
        }
        if collection.history != nil { operation.noteTime(mutation.timestamp) }
        return mutation.bytes
    }

    private func attempt(at position: Int) -> Attempt? { retry.map { Attempt($0, statement: firstStatement + position) } }

    private func withKey<Output>(at position: Int, _ body: (ByteView) -> Output) -> Output {
        keys.withView { body($0[keyBounds[position]..<keyBounds[position + 1]]) }
    }
}
