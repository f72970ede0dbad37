// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node
internal import Synchronization

/// Applies statements of one command to a transaction's snapshot of a collection, and buffers what they write.
///
/// The statements have the results that they would have one by one, but share their reads. The transaction cannot go on after a
/// failure.
final class TransactionWriter {
    /// A statement, with its change if its filter names an `_id`.
    typealias Statement = (statement: WriteStatement, direct: DocumentChange?)

    /// Reads the rows of some documents in their order, a page at a time.
    private struct Rows {
        private var ids: ArraySlice<[UInt8]>
        private var page: ArraySlice<CollectionSnapshot.Row> = []

        init(_ ids: [[UInt8]]) { self.ids = ids[...] }

        mutating func next(_ writer: TransactionWriter) async throws(DocumentError) -> CollectionSnapshot.Row {
            if page.isEmpty {
                try writer.operation.checkDeadline()
                page = try await writer.buffer.view.read(leading: ids, writer.operation)[...]
                ids = ids.dropFirst(page.count)
            }
            return page.removeFirst()
        }
    }

    /// The most statements that share their reads.
    static let batchMax: Int = 256
    /// For so many nanoseconds a first statement waits for other transactions, since it can still take a later snapshot.
    private static let firstStatementPatience: UInt64 = 50_000_000

    /// Those of the statements of a batch that have succeeded. The only statement of a command returns its result instead.
    private(set) var results: [WriteResult] = []
    private let transaction: Transaction
    private let buffer: WriteBuffer
    private let operation: Operation
    /// The unique values that have yet to be checked against the stored documents, each with the position of its statement.
    private var gains: [(position: Int, claim: Claim)] = []
    /// On the monotonic clock; nil until it has met another transaction's intent.
    private var waitEnd: UInt64?

    /// Nil if the collection does not exist and is not to be created.
    @inline(__always)
    init?(_ namespace: Namespace, creates: Bool, _ transaction: Transaction, _ operation: Operation) async throws(DocumentError) {
        var buffer = transaction.recentBuffer(for: namespace, epoch: operation.node.schemaEpoch)
        if buffer == nil { buffer = try await Self.buffer(for: namespace, creates: creates, transaction, operation) }
        guard let buffer else { return nil }
        self.transaction = transaction
        self.operation = operation
        self.buffer = buffer
    }

    private static func buffer(
        for namespace: Namespace,
        creates: Bool,
        _ transaction: Transaction,
        _ operation: Operation
    ) async throws(DocumentError) -> WriteBuffer? {
        let (catalog, snapshot): (Catalog, Snapshot) = (operation.catalog, transaction.snapshot)
        // This brings the node's catalog up to the snapshot's time.
        if !snapshot.includes(namespace.database) { try await snapshot.begin(in: namespace.database, operation) }
        var found = try catalog.collection(namespace)
        let exists = found != nil
        if !exists {
            guard creates else {
                try await snapshot.noteMissing(namespace, operation)
                return nil
            }
            // Starting the history creates the database, so what forbids the collection must be found before.
            try operation.permissions?.require(.create, on: namespace)
            let schema: Schema = operation.node.schema
            if Catalog.table(namespace, in: schema) == nil { _ = try catalog.creating(namespace, in: schema) }
            transaction.created.insert(namespace)
        }
        if !exists || !snapshot.includes(namespace.database) {
            // This may change the collection's definition.
            try await snapshot.include(namespace.database, operation)
            found = exists ? try catalog.collection(namespace) : try await catalog.ensure(namespace, for: operation)
        }
        guard var collection = found else { throw Snapshot.replaced(namespace) }
        guard collection.capped == nil, collection.timeSeries == nil else {
            let kind = collection.capped == nil ? "time series" : "capped"
            throw DocumentError(.notSupportedInTransaction, "a transaction cannot write to the \(kind) collection \(namespace)")
        }
        if !collection.isWritable || catalog.lacksCollatedID(collection) {
            collection = try await catalog.makeWritable(collection, for: operation)
        }
        return try await transaction.buffer(for: collection, operation)
    }

    private var namespace: Namespace { buffer.view.namespace }

    // MARK: Statements

    /// Runs the only statement of a command, which has no reads to share.
    @inline(__always)
    func run(_ statement: WriteStatement, direct: DocumentChange?) async throws(DocumentError) -> WriteResult {
        if let direct { return try await apply(direct) }
        try operation.checkDeadline()
        return try await finishing { () async throws(DocumentError) in
            var result: WriteResult?
            if let claim = claim(namedBy: statement),
                let (id, row) = try await transaction.owner(of: claim, in: buffer.collection, buffer.view, operation)
            {
                result = try await run(statement, as: validating(statement.change(id, in: namespace)), on: row, foundBy: claim)
            }
            return if let result { result } else { try await query(statement) }
        }
    }

    /// Applies the only change of a command.
    func apply(_ change: DocumentChange) async throws(DocumentError) -> WriteResult {
        try operation.checkDeadline()
        let change = try validating(change)
        return try await finishing { () async throws(DocumentError) in
            try await apply(change, to: buffer.view.read(change.id, operation))
        }
    }

    /// Applies changes in order, each as one statement.
    func apply(_ changes: [DocumentChange]) async throws(DocumentError) {
        results.reserveCapacity(changes.count)
        try await finishing { () async throws(DocumentError) in
            var rows = Rows(changes.map(\.id))
            for change in try validating(changes) { results.append(try await apply(change, to: rows.next(self))) }
        }
    }

    /// Runs updates and deletes in order. Those that name an `_id` or a whole unique key need no query.
    func run(_ statements: [Statement]) async throws(DocumentError) {
        let claims: [Claim?] = try await operation.run { () throws(DocumentError) in
            try charge(32 * statements.count * buffer.collection.uniqueIndexes.count)
            return statements.map { $0.direct == nil ? claim(namedBy: $0.statement) : nil }
        }
        var owners: ArraySlice<[UInt8]?> = await transaction.owners(of: claims.compactMap { $0 }, in: buffer.collection, operation)[
            ...
        ]
        let expected: [DocumentChange?] = zip(statements, claims).map { each, claim in
            claim == nil ? each.direct : owners.removeFirst().map { each.statement.change($0, in: namespace) }
        }
        var changes: ArraySlice<DocumentChange> = try validating(expected.compactMap { $0 })[...]
        results.reserveCapacity(changes.count)
        try await finishing { () async throws(DocumentError) in
            var rows = Rows(changes.map(\.id))
            for (position, (statement, _)) in statements.enumerated() {
                var result: WriteResult?
                if expected[position] != nil {
                    result = try await run(statement, as: changes.removeFirst(), on: rows.next(self), foundBy: claims[position])
                }
                if let result { results.append(result) } else { results.append(try await query(statement)) }
            }
        }
    }

    /// The unique value that the match of a statement must have.
    private func claim(namedBy statement: WriteStatement) -> Claim? {
        guard statement.query.hint == nil else { return nil }
        for index in buffer.collection.uniqueIndexes {
            if let term = statement.query.filter.key(in: index.definition), transaction.mayLookUp(index, in: buffer.collection) {
                return Claim(index: index, term: term)
            }
        }
        return nil
    }

    /// Runs a statement on the document that it names; nil if a claim has named the wrong one, or an upsert has to insert.
    @inline(__always)
    private func run(
        _ statement: WriteStatement,
        as change: DocumentChange,
        on row: CollectionSnapshot.Row,
        foundBy claim: Claim?
    ) async throws(DocumentError) -> WriteResult? {
        let result: WriteResult = try await apply(change, to: row)
        guard let claim else { return result }
        if result.count == 0 {
            guard statement.upsert == nil, let document = current(change.id, row), try await claim.isHeld(by: document, operation)
            else { return nil }
        }
        claim.index.uses.wrappingAdd(1, ordering: .relaxed)
        return result
    }

    /// Runs an update or a delete on the matches of its query.
    private func query(_ statement: WriteStatement) async throws(DocumentError) -> WriteResult {
        let scanned = ScannedRows()
        transaction.scannedRows = scanned
        defer { transaction.scannedRows = nil }
        let matches = QueryStream(statement.selection, on: .collection(buffer.collection), operation)
        var total = WriteResult()
        // An update may move a document into a later ring of a search by distance.
        var moved: Set<[UInt8]> = []
        while let documents = try await matches.next(wanted: statement.isMulti ? .max : 1) {
            let ids: [[UInt8]] = documents.map(DocumentRow.id).filter { !moved.contains($0) }
            let known: [CollectionSnapshot.Row?] = try ids.map { (id) throws(DocumentError) in
                try scanned.take(id, at: transaction.snapshot.time)
            }
            var others = Rows(zip(ids, known).compactMap { $1 == nil ? $0 : nil })
            for (change, row) in zip(try validating(ids.map { statement.change($0, in: namespace) }), known) {
                let row: CollectionSnapshot.Row = if let row { row } else { try await others.next(self) }
                let result: WriteResult = try await apply(change, to: row)
                guard statement.isMulti else { return result }
                total.add(result)
            }
            if matches.plan?.nearest != nil { moved.formUnion(ids.filter { buffer.stored[$0] != nil }) }
            if gains.count >= Self.batchMax { try await checkGains() }
            operation.proxy.announceIntents()
        }
        guard total.count == 0, let update = statement.upsert else { return total }
        let new: Document = try await operation.run { () throws(DocumentError) in
            try update.upserted(from: statement.query.filter) { operation.runtime.newObjectID() }
        }
        let insert: DocumentChange = try validating(statement.change(DocumentRow.id(of: new), in: namespace) { new })
        return try await apply(insert, to: buffer.view.read(insert.id, operation))
    }

    private func validating(_ change: DocumentChange) throws(DocumentError) -> DocumentChange {
        buffer.collection.validator == nil ? change : try validating([change])[0]
    }

    private func validating(_ changes: [DocumentChange]) throws(DocumentError) -> [DocumentChange] {
        guard let validator = buffer.collection.validator, !operation.bypassesValidation else { return changes }
        return try validator.validating(changes, for: operation)
    }

    /// Runs statements, and then the checks that they have put off. An earlier duplicate goes before a later failure.
    @inline(__always)
    private func finishing<Output>(_ statements: () async throws(DocumentError) -> Output) async throws(DocumentError) -> Output {
        let output: Output
        do throws(DocumentError) {
            output = try await statements()
        } catch {
            if error.isWriteError { try await checkGains() }
            throw error
        }
        operation.proxy.announceIntents()
        if !gains.isEmpty { try await checkGains() }
        return output
    }

    // MARK: Documents

    /// The document as the transaction sees it. It may have been written since its row was read.
    private func current(_ id: [UInt8], _ row: CollectionSnapshot.Row) -> Document? {
        if let own = buffer.view.writes.entries[id] { own.document } else { row.document }
    }

    private func apply(_ change: DocumentChange, to row: CollectionSnapshot.Row) async throws(DocumentError) -> WriteResult {
        let id: [UInt8] = change.id
        let current: Document? = current(id, row)
        var change = change
        if current == nil { change.reserveRecordID(in: buffer.collection, operation) }
        let plan: PlannedChange = try await operation.run { () throws(DocumentError) in
            try charge(64 + (current?.size ?? 0) / 16)
            return try PlannedChange(
                change,
                on: DocumentRow(unversioned: current),
                in: buffer.collection,
                seed: transaction.startTime &+ Int64(transaction.writeCount)
            )
        }
        let new: Document?
        switch plan.effect {
        case .keep: return plan.result
        case .put(let document): new = document.detached
        case .delete: new = nil
        }
        if mayHideDuplicate(plan) { try await checkGains() }
        let storedSize: Int
        if let stored = buffer.stored[id] {
            storedSize = stored.document?.size ?? 0
            transaction.size -= max(storedSize, current?.size ?? 0)
        } else {
            let stored: DocumentRow = try await takeIntent(on: id, row)
            storedSize = stored.document?.size ?? 0
            buffer.stored.add(stored, at: id)
            transaction.written.append((buffer, id))
            transaction.noteKey(ofSize: id.count)
            transaction.heldSize += storedSize + 2 * id.count
        }
        transaction.size += max(storedSize, new?.size ?? 0)
        transaction.heldSize += buffer.log.add(plan.revision, of: id, at: transaction.writeCount, in: buffer.collection)
        transaction.writeCount += 1
        buffer.view.writes.put(new, at: id)
        if !plan.lost.isEmpty || !plan.gained.isEmpty { try await record(plan, of: id) }
        try transaction.reserve()
        try buffer.view.reserve()
        return plan.result
    }

    /// Returns the stored row of a document that the transaction writes for the first time, unless another writer came first.
    @inline(__always)
    private func takeIntent(on id: [UInt8], _ row: CollectionSnapshot.Row) async throws(DocumentError) -> DocumentRow {
        var stored: DocumentRow? = row.stored
        // Nobody waits for a document that does not exist, so the other nodes need not hear of an insert.
        let isAnnounced: Bool = row.document != nil
        let intents: WriteIntents = operation.node.intents
        while let other = intents.take(id, in: buffer.collection.table, for: transaction.intents, isAnnounced: isAnnounced) {
            let now: UInt64 = operation.runtime.clock.monotonicNanoseconds()
            let end: UInt64 = waitEnd ?? now + (transaction.mayRestart ? Self.firstStatementPatience : 0)
            waitEnd = end
            guard await operation.proxy.awaitEnd(of: other, timeout: end - min(now, end)) else { throw writtenByAnother }
            try operation.checkDeadline()
            stored = try await buffer.view.read(leading: [id], operation)[0].stored
        }
        guard let stored, buffer.view.changes.entries[id] == nil else {
            transaction.isOutdated = true
            throw .writeConflict("a document of \(namespace) has changed since the transaction's snapshot")
        }
        return stored
    }

    private var writtenByAnother: DocumentError {
        .writeConflict("another open transaction has written the same document or unique value of \(namespace)")
    }

    // MARK: Unique values

    /// Notes the unique values that a document gains and loses.
    private func record(_ plan: PlannedChange, of id: [UInt8]) async throws(DocumentError) {
        var lost: ArraySlice<Claim> = plan.lost[...]
        var gained: ArraySlice<Claim> = plan.gained[...]
        try await operation.run { () throws(DocumentError) in
            while let claim = lost.first {
                try charge(48)
                lose(WriteBuffer.Term(claim), by: id)
                lost.removeFirst()
            }
            while let claim = gained.first {
                try charge(96)
                try gain(claim, by: id)
                gained.removeFirst()
                try transaction.reserve()
            }
        }
    }

    private func lose(_ term: WriteBuffer.Term, by id: [UInt8]) {
        if buffer.gained[term] == id {
            buffer.gained[term] = nil
            transaction.claimCount -= 1
        } else {
            buffer.lost[term] = id
        }
        transaction.heldSize += term.bytes.count + 128
    }

    private func gain(_ claim: Claim, by id: [UInt8]) throws(DocumentError) {
        let term = WriteBuffer.Term(claim)
        if let other = buffer.gained[term] { throw duplicate(claim, in: buffer.view.writes.entries[other]?.document) }
        guard buffer.lost[term] != id else {
            buffer.lost[term] = nil
            return
        }
        if let row = claim.row,
            operation.node.intents.take(row.key, in: row.table, for: transaction.intents, isAnnounced: false) != nil
        {
            throw writtenByAnother
        }
        buffer.gained[term] = id
        transaction.claimCount += 1
        transaction.noteKey(ofSize: term.bytes.count)
        transaction.heldSize += term.bytes.count
        gains.append((results.count, claim))
    }

    /// Whether a change may give up a value that an earlier statement has gained, which must then be checked first.
    private func mayHideDuplicate(_ plan: PlannedChange) -> Bool {
        guard let first = gains.first, first.position < results.count else { return false }
        return plan.lost.count > Self.batchMax || plan.lost.contains { buffer.gained[WriteBuffer.Term($0)] != nil }
    }

    /// Looks for the gained values in the documents that their claims name, as the transaction sees those.
    ///
    /// A duplicate takes back the results from its statement on. A value that another writer takes later is found by the commit.
    private func checkGains() async throws(DocumentError) {
        guard !gains.isEmpty else { return }
        let gains: [(position: Int, claim: Claim)] = exchange(&self.gains, with: [])
        for index in buffer.collection.uniqueIndexes
        where index.awaitsRebuild && gains.contains(where: { $0.claim.index === index }) {
            try await operation.waitForRebuild(of: index, in: buffer.collection)
        }
        let rows: [DocumentRow] = try await operation.read(claims: gains.map(\.claim), of: buffer.collection, from: buffer.view.own)
        let claims: Claims = Claims(collection: buffer.collection, operation: operation)
        let wanted: [(claim: Claim, owner: [UInt8])] = gains.compactMap { gain in
            gain.claim.index.definition.isPreparingUnique
                ? buffer.gained[WriteBuffer.Term(gain.claim)].map { (gain.claim, $0) } : nil
        }
        let unclaimed: [Claim: Document] = try await claims.findUnclaimed(wanted) { (stored) async throws(DocumentError) in
            let id: [UInt8] = DocumentRow.id(of: stored)
            return current(id, try await buffer.view.read(id, operation))
        }
        for ((position, claim), row) in zip(gains, rows) {
            if !unclaimed.isEmpty, let keyValue = unclaimed[claim] {
                results.removeSubrange(position...)
                throw claims.duplicate(claim, keyValue: keyValue)
            }
            guard let holder = Claim.Holder(row) else {
                buffer.noteFree(claim, row)
                continue
            }
            let term = WriteBuffer.Term(claim)
            guard let owner = buffer.gained[term], holder.owner != owner, buffer.lost[term] != holder.owner,
                let document = try await buffer.view.read(leading: [holder.owner], operation).first?.document,
                try await claim.isHeld(by: document, operation)
            else { continue }
            results.removeSubrange(position...)
            throw duplicate(claim, in: document)
        }
        // A newer claim does not name the document that had the value in the snapshot. That one would be among the changed.
        guard let latest = rows.map(\.version).max(), latest > transaction.snapshot.time ?? .max else { return }
        let indexed = gains.flatMap { $0.claim.index.definition.keyPattern.map(\.name) }
        let isPartial = gains.contains { $0.claim.index.definition.partialFilter != nil }
        try await buffer.view.findChanges(of: isPartial ? nil : indexed, among: [], operation)
        guard !buffer.view.changes.entries.isEmpty else { return }
        // Claims are released a while after their writes, so a release may be newer than a snapshot that has its write.
        let isTaken: Bool = rows.contains { $0.document != nil && $0.version > buffer.view.time }
        if !isTaken, try await !changesHold(gains.map(\.claim)) { return }
        transaction.isOutdated = true
        throw .writeConflict("a unique value of \(namespace) has been taken or given up since the transaction's snapshot")
    }

    /// Whether a document that has changed since the snapshot had one of some unique values in it.
    private func changesHold(_ claims: [Claim]) async throws(DocumentError) -> Bool {
        try await operation.run { () throws(DocumentError) in
            try charge(32 * claims.count)
            let wanted = Set(claims)
            for id in buffer.view.changes.log {
                guard let document = buffer.view.changes.entries[id]?.document else { continue }
                for index in buffer.collection.uniqueIndexes {
                    try charge(64 + document.size / 16)
                    if try Claim.all(of: document, in: index).contains(where: wanted.contains) { return true }
                }
            }
            return false
        }
    }

    private func duplicate(_ claim: Claim, in document: Document?) -> DocumentError {
        let definition: IndexDefinition = claim.index.definition
        let shown: Document? = operation.mayRead(namespace) ? document.map { definition.keyValue(of: $0, term: claim.term) } : nil
        return .duplicateKey(shown, definition, namespace)
    }
}

extension Claim {
    func isHeld(by document: Document, _ operation: Operation) async throws(DocumentError) -> Bool {
        try await operation.run { () throws(DocumentError) in try !index.definition.keyValues(of: document, terms: [term]).isEmpty }
    }
}
