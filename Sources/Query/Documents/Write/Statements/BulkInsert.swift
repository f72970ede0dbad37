// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Model
internal import Node
internal import Storage

/// Inserts the documents of a batch whose `_id` is new.
///
/// It writes only where it finds neither a row nor a receipt, so it need not judge duplicates and retries. Those documents are
/// left to `DocumentWriter`.
final class BulkInsert: InsertBatch.Source {
    private static let sizeMax: Int = 1 << 20
    /// A row's bytes besides its key and document, at most.
    private static let rowOverhead: Int = 128
    private static let idPath: FieldPath = FieldPath([Array("_id".utf8)])

    private let collection: Collection
    private let operation: Operation
    /// These borrow from `owners`, which share one buffer. The shards would contend for its reference count.
    private let documents: [Document]
    private let owners: [Document]
    private let rows: InsertBatch
    private let firstStatement: Int
    private let firstRecordID: Int64?
    private let retry: RetryID?
    private let isOrdered: Bool
    /// The receipt of each insert, if they leave any. It is encoded once, since a cluster makes a mutation for each document.
    private let receipt: Document?

    /// Takes leading documents up to the size of one batch, or up to one that needs a closer look; nil if those are too few.
    ///
    /// - Parameters:
    ///   - candidates: documents that are ready to store.
    ///   - retry: `DocumentWriter` must use the same, to recognize what was inserted.
    init?(
        _ candidates: some RandomAccessCollection<Document?>,
        firstStatement: Int,
        firstRecordID: Int64?,
        retry: RetryID?,
        isOrdered: Bool,
        into collection: Collection,
        _ operation: Operation
    ) {
        guard collection.uniqueIndexes.allSatisfy(\.schema.isCollatedID), collection.movingTo == nil, collection.table.load == nil,
            collection.capped == nil,
            collection.keepsInsertionOrder == (firstRecordID != nil)
        else { return nil }
        let batchMax = isOrdered && collection.history != nil ? operation.proxy.orderedCountMax : DocumentWriter.batchMax
        let countMax = min(batchMax, candidates.count)
        let rows = InsertBatch(into: collection.table, capacity: countMax)
        var documents: [Document] = []
        documents.reserveCapacity(countMax)
        let idPath = Self.idPath
        let series = collection.timeSeries
        var id = ByteWriter(capacity: 64)
        var key = ByteWriter(capacity: 128)
        var room: Int = min(Self.sizeMax, operation.node.options.writeSizeMax / 2)
        for document in candidates.prefix(countMax) {
            guard let document, series?.hasTime(document) != false else { break }
            id.removeAll()
            key.removeAll()
            if !OrderedKey.append(idPath.value(in: document.bytes), to: &id) { id.append(DocumentRow.id(of: document)) }
            // An `_id` with text needs a claim.
            if collection.collatesIDs, id.view[0] == BSONType.string.rank || id.view[0] == BSONType.document.rank { break }
            DocumentRow.appendKey(id.view, to: &key)
            room -= (document.size + key.count + Self.rowOverhead) * (collection.history == nil ? 1 : 2)
            guard room >= 0, id.count <= DocumentRow.idSizeMax, rows.add(key.view) else { break }
            documents.append(document)
        }
        guard documents.count >= InsertBatch.countMin else { return nil }
        self.collection = collection
        self.operation = operation
        owners = documents
        self.documents = documents.map { Document(borrowing: $0.bytes) }
        self.rows = rows
        self.firstStatement = firstStatement
        self.firstRecordID = firstRecordID
        self.retry = retry
        self.isOrdered = isOrdered
        let number = operation.leavesInsertReceipts ? retry?.number : nil
        receipt = number.map { Receipt(number: $0, result: .success(WriteResult(count: 1))).document }
    }

    /// Returns for some leading documents whether each was inserted; none if surely no document was.
    ///
    /// If `isOrdered`, they end before the first that exists.
    func run() async throws(DocumentError) -> [Bool] {
        var options: UpdateOptions = operation.updateOptions
        options.isOrdered = isOrdered && collection.history != nil
        let count = try await countAcceptable()
        let outcome = await operation.gatedProxy.insert(
            rows,
            count: count,
            from: self,
            stopsAtExisting: isOrdered,
            options: options
        )
        if outcome.mayHaveWritten { operation.noteWrite(to: collection) }
        if let error = outcome.unconfirmed { operation.note(unconfirmed: error) }
        if let time = outcome.time, collection.history != nil { operation.noteTime(time) }
        for failure in outcome.failures { try operation.checkRepeatable(record: failure, hasAttempt: retry != nil) }
        return outcome.mayHaveWritten ? outcome.isInserted : []
    }

    /// How many leading documents are valid, and refused by no index.
    private func countAcceptable() async throws(DocumentError) -> Int {
        let validator: Filter? = operation.bypassesValidation ? nil : try collection.validator?.filter(for: operation)
        let hasIndexes: Bool = collection.indexes.count > 1
        guard hasIndexes || validator != nil else { return documents.count }
        var count: Int = 0
        try await operation.context.compute {
            for document in documents[count...] {
                // The row's key is a little longer than the `_id`.
                let size: Int = rows.key(at: count).count
                let isAcceptable: Bool = try step(on: document) {
                    (try? validator?.matches(document) ?? true) == true
                        && (!hasIndexes || (try? TermCheck.check(document, idSize: size, in: collection)) != nil)
                }
                guard isAcceptable else { return }
                count += 1
            }
        }
        return count
    }

    /// Only a client's retry can have left a receipt without a row.
    var receipts: TableSchema? { operation.retry == nil ? nil : collection.receipts }

    func appendReceiptKey(at position: Int, to key: inout ByteWriter) {
        attempt(at: position)?.appendReceiptKey(besides: rows.key(at: position), isInsert: true, to: &key)
    }

    func size(of positions: [Int]) -> Int {
        let overhead = Self.rowOverhead * ((collection.history == nil ? 1 : 2) + (operation.leavesInsertReceipts ? 1 : 0))
        return positions.reduce(0) { $0 + documents[$1].size + overhead }
    }

    func mutation(of positions: [Int], timestamp: (Int) -> Int64) -> [UInt8] {
        defer { extendLifetime(self) }
        var mutation = RowMutation(timestamp: 0, capacity: size(of: positions))
        let table = collection.table
        for (place, position) in positions.enumerated() {
            // Another shard has received the documents, and this one takes only some of them.
            if place + 2 < positions.count { prefetch(documents[positions[place + 2]].bytes.base, lines: 8) }
            mutation.timestamp = timestamp(position)
            let recordID = firstRecordID.map { $0 + Int64(position) }
            mutation.put(
                documents[position],
                origin: attempt(at: position),
                recordID: recordID,
                at: rows.key(at: position),
                in: table
            )
        }
        // Rows that follow each other in one table share the lookups of that table.
        if let receipt = receipt.map({ Document(borrowing: $0.bytes) }) {
            var key = ByteWriter(capacity: 128)
            for position in positions {
                mutation.timestamp = timestamp(position)
                appendReceiptKey(at: position, to: &key)
                mutation.put(receipt, origin: nil, at: key.view, in: collection.receipts, lifetime: Attempt.lifetime)
                key.removeAll()
            }
        }
        guard collection.history != nil else { return mutation.bytes }
        let now: Int64 = operation.node.recordedWallTime
        for position in positions {
            mutation.timestamp = timestamp(position)
            // Only a record of version 1 has the document.
            let recordID = firstRecordID.flatMap { collection.history?.keepsDeltas == true ? nil : $0 + Int64(position) }
            let revision = Revision(inserting: documents[position].with(recordID: recordID), in: collection)
            mutation.record(revision, wallTime: now, besides: rows.key(at: position), in: collection)
        }
        operation.noteTime(mutation.timestamp)
        return mutation.bytes
    }

    private func attempt(at position: Int) -> Attempt? { retry.map { Attempt($0, statement: firstStatement + position) } }
}
