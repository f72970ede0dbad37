// SPDX-License-Identifier: Apache-2.0

internal import Admission
internal import BSON
internal import Environment
internal import Model
internal import Node

/// An open transaction: its snapshot, and the writes that it has buffered.
final class Transaction: @unchecked Sendable {  // Owner: the command that has its turn in the `OpenTransactions`.
    static let sizeMax: Int = 64 << 20
    /// Each document and each new unique value beyond the first `freePartitionCount` counts with its key and so many more bytes.
    private static let partitionOverhead: Int = 128
    private static let freePartitionCount: Int = 10_000
    /// How often a first statement is run again on a later snapshot.
    private static let restartsMax: Int = 2

    let id: RetryID
    /// As the client sent it.
    let lsid: Document
    let user: UUID?
    /// Who started it, and on what.
    private let origin: (requester: Requester, database: String, collection: String)
    /// In microseconds since 1970.
    let startTime: Int64
    /// In nanoseconds.
    let lifetime: UInt64
    private(set) var snapshot: Snapshot
    let intents: WriteIntents.Holder
    /// Set when another writer has come, or probably will come, after the snapshot.
    var isOutdated: Bool = false
    /// Whether its session's last commit met a conflict, as it does with plain writes that were under way before the intents.
    var expectsWriters: Bool = false
    /// Set while the query of a write runs.
    var scannedRows: ScannedRows?
    /// What it and its commands draw on.
    let budget: MemoryBudget
    /// Set when a statement fails whose command still succeeds, with `writeErrors`.
    var failure: DocumentError?
    var cursors: Set<Int64> = []
    /// The collections that did not exist when it first changed them.
    var created: Set<Namespace> = []
    /// The collections that have its `DefinitionMark`, as they were when they got it.
    private(set) var defined: [TableSchema] = []
    /// In the order of their first writes.
    private(set) var buffers: [WriteBuffer] = []
    /// The written documents, in the order of their first writes.
    var written: [(buffer: WriteBuffer, id: [UInt8])] = []
    /// How many writes it has made, also to the same document.
    var writeCount: Int = 0
    /// The bytes of the written documents, each in the larger of its old and its new state, and what `noteKey` adds.
    var size: Int = 0
    /// The bytes of the old documents and of the unique values that the buffers hold.
    var heldSize: Int = 0
    /// How many unique values the written documents gain.
    var claimCount: Int = 0
    /// How many more snapshots it may take; 0 once the client has seen something of the current one.
    private var restartsLeft: Int
    /// The schema from before its snapshot; nil if the client has chosen the snapshot's time.
    private let earlierSchema: Schema?
    private var buffersByName: [Namespace: WriteBuffer] = [:]
    /// `recoveryToken`, once it has a home.
    private var token: Document?
    private let memory: MemoryReservation
    private weak var registry: OpenTransactions?

    init(_ id: RetryID, startedBy invocation: Invocation, in registry: OpenTransactions) {
        (self.id, self.registry, user) = (id, registry, invocation.operation.user)
        lsid = invocation.arguments.value("lsid")?.asDocument?.detached ?? Document()
        origin = (invocation.connection.requester, invocation.database, invocation.subject.asString ?? "$cmd")
        startTime = invocation.service.clock.microsecondsSinceEpoch()
        snapshot = Snapshot(at: invocation.operation.snapshot?.time, isOfTransaction: true)
        lifetime = invocation.service.settings.transactionLifetime
        intents = invocation.operation.proxy.newIntentHolder(session: id.session, number: id.number)
        restartsLeft = snapshot.time == nil ? Self.restartsMax : 0
        earlierSchema = snapshot.time == nil ? invocation.service.node.schema : nil
        budget = invocation.service.pool.memory.forRequest()
        memory = MemoryReservation(budget, .stages)
    }

    /// The database in which its outcome is decided; nil until it writes.
    var homeDatabase: String? { written.first?.buffer.view.namespace.database }

    /// How many partitions its commit writes.
    var partitionCount: Int { written.count + claimCount }

    /// Whether it has written existing documents, but so few that writing them again costs little.
    var hasFewUpdates: Bool { written.count <= 64 && written.contains { $0.buffer.stored[$0.id]?.document != nil } }

    var mayRestart: Bool { restartsLeft > 0 }

    /// Drivers send the latest one with a commit or an abort, so that another node can find the outcome.
    var recoveryToken: Document {
        if token == nil, let homeDatabase { token = ["database": .string(homeDatabase), "started": .date(startTime / 1000)] }
        return token ?? Document()
    }

    /// The buffer for a collection that it has written lately, if the schema has not changed since.
    func recentBuffer(for namespace: Namespace, epoch: UInt64) -> WriteBuffer? {
        buffers.suffix(8).last { $0.collection.epoch == epoch && $0.view.namespace == namespace }
    }

    /// The buffer for writes to a collection.
    func buffer(for collection: Collection, _ operation: Operation) async throws(DocumentError) -> WriteBuffer {
        let view: CollectionSnapshot = try await snapshot.view(of: collection, operation)
        let buffer: WriteBuffer = buffersByName[collection.namespace] ?? WriteBuffer(collection, view)
        if buffers.isEmpty {
            // Growing one by one would take several allocations each, even in a small transaction.
            buffers.reserveCapacity(6)
            buffersByName.reserveCapacity(6)
            written.reserveCapacity(16)
        }
        if buffersByName.updateValue(buffer, forKey: collection.namespace) == nil {
            buffers.append(buffer)
            operation.node.intents.note(intents, writing: collection.namespace.description)
        }
        try await buffer.update(to: collection, operation)
        return buffer
    }

    /// Call it with the collection as a statement has marked it. The commit requires the first mark of each.
    func noteDefinition(_ table: TableSchema) {
        if !defined.contains(where: { $0.id == table.id }) { defined.append(table) }
    }

    /// Drops all that the first statement has done, if a later snapshot may let it succeed. Its intents stay, and keep others away.
    func restart() -> Bool {
        guard isOutdated, mayRestart else { return false }
        restartsLeft -= 1
        isOutdated = false
        snapshot = Snapshot(isOfTransaction: true)
        buffers = []
        buffersByName = [:]
        token = nil
        written = []
        writeCount = 0
        size = 0
        heldSize = 0
        claimCount = 0
        return true
    }

    /// Gives the plain writes that began before its intents the time to end, if it expects some.
    func awaitEarlierWriters(_ operation: Operation) async {
        guard expectsWriters else { return }
        expectsWriters = false
        // The time that its statement has taken shows how slow the cluster is now.
        let microseconds: Int64 = 8 * (operation.runtime.clock.microsecondsSinceEpoch() - startTime)
        await operation.pause(UInt64(min(max(microseconds, 10_000), 250_000)) * 1000)
    }

    /// Call it when a statement has succeeded.
    func keepSnapshot() { restartsLeft = 0 }

    /// Whether a query may use the claims of an index, which needs its values to be unique in the snapshot too.
    func mayLookUp(_ index: Collection.Index, in collection: Collection) -> Bool {
        guard index.definition.isUnique, !index.definition.isHidden, !index.awaitsRebuild else { return false }
        if collection.epoch == earlierSchema?.epoch { return index.claims != nil && index.isUniquenessChecked }
        guard let schema = earlierSchema, let claims = index.claims.flatMap({ schema.table(id: $0.id) }) else { return false }
        return CollectionTables.definition(of: claims)["complete"] == true
            && schema.liveTable(id: collection.table.id)?.indexes.contains(index.schema) == true
    }

    /// The partition keys of the documents that probably have some unique values; nil where none is known.
    ///
    /// The caller checks each document, so the nearest replica of a claim is enough, and a failed read only costs a query.
    func owners(of claims: [Claim], in collection: Collection, _ operation: Operation) async -> [[UInt8]?] {
        guard !claims.isEmpty else { return [] }
        let rows: [DocumentRow]? = try? await operation.read(claims: claims, of: collection, at: .one)
        let buffer: WriteBuffer? = buffersByName[collection.namespace]
        return claims.indices.map { position in
            buffer?.gained[WriteBuffer.Term(claims[position])] ?? rows.flatMap { Claim.Holder($0[position]) }?.owner
        }
    }

    /// The document that probably has a unique value, as the transaction sees it; nil if none is known.
    @inline(__always)
    func owner(
        of claim: Claim,
        in collection: Collection,
        _ view: CollectionSnapshot,
        _ operation: Operation
    ) async throws(DocumentError) -> (id: [UInt8], row: CollectionSnapshot.Row)? {
        let isGained = claimCount > 0 && buffersByName[collection.namespace]?.gained[WriteBuffer.Term(claim)] != nil
        if !isGained, let lookup = DocumentLookup(ownerOf: claim, in: view.table), await lookup.run(operation, from: view.own) {
            guard let id = lookup.id else { return nil }
            if let row = view.row(id, stored: lookup.stored) { return (id, row) }
            return (id, try await view.read(leading: [id], operation)[0])
        }
        guard let id = await owners(of: [claim], in: collection, operation)[0] else { return nil }
        return (id, try await view.read(leading: [id], operation)[0])
    }

    /// Call it for each new partition. The decision of the commit lists all their keys in one record, which this bounds.
    func noteKey(ofSize keySize: Int) {
        if partitionCount > Self.freePartitionCount { size += Self.partitionOverhead + keySize }
    }

    /// Checks the limit, and draws on the budget.
    func reserve() throws(DocumentError) {
        guard size <= Self.sizeMax else {
            throw DocumentError(
                .transactionTooLarge,
                "the transaction writes \(written.count) documents and \(claimCount) unique values, which count as \(size) bytes; "
                    + "the limit is \(Self.sizeMax >> 20) MiB; split it into several"
            )
        }
        try memory.hold(4096 + lsid.size + heldSize + 256 * partitionCount)
    }
}

extension Transaction: RunningRequest {
    var mayIdle: Bool { true }

    var summary: RequestSummary {
        RequestSummary(
            .documents,
            origin.requester,
            table: "\(origin.database).\(origin.collection)",
            shape: "transaction \(id.number)"
        )
    }

    func stop(_ reason: StopReason) {
        let limit: String = "it was open for longer than the limit of \(lifetime / 1_000_000_000) s (document_transaction_lifetime)"
        registry?.abort(id, because: reason == .timedOut ? limit : "an operator cancelled it", isExpiry: reason == .timedOut)
    }
}

extension RetryID {
    /// The id of a transaction's group.
    var groupID: [UInt8] { withUnsafeBytes(of: (session.high.bigEndian, session.low.bigEndian, number.bigEndian)) { Array($0) } }
}
