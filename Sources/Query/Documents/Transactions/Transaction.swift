// SPDX-License-Identifier: Apache-2.0

internal import Admission
internal import BSON
internal import Environment
internal import Model
internal import Node

/// An open transaction: its snapshot, and the writes that it has buffered.
final class Transaction: @unchecked Sendable {  // Owner: the command that has its turn in the `OpenTransactions`.
    /// In nanoseconds.
    static let lifetime: UInt64 = 60_000_000_000
    static let sizeMax: Int = 64 << 20
    static let partitionCountMax: Int = 10_000

    let id: RetryID
    /// As the client sent it.
    let lsid: Document
    let user: UUID?
    let summary: RequestSummary
    /// In microseconds since 1970.
    let startTime: Int64
    let snapshot: Snapshot
    /// What it and its commands draw on.
    let budget: MemoryBudget
    /// Set when a statement fails whose command still succeeds, with `writeErrors`.
    var failure: DocumentError?
    var cursors: Set<Int64> = []
    /// The collections that did not exist when it first changed them.
    var created: Set<Namespace> = []
    /// In the order of their first writes.
    private(set) var buffers: [WriteBuffer] = []
    /// The written documents, in the order of their first writes.
    var written: [(buffer: WriteBuffer, id: [UInt8])] = []
    /// The bytes of the written documents, each in the larger of its old and its new state.
    var size: Int = 0
    /// The bytes of the old documents and of the unique values that the buffers hold.
    var heldSize: Int = 0
    /// How many unique values the written documents gain.
    var claimCount: Int = 0
    private var buffersByName: [Namespace: WriteBuffer] = [:]
    private let memory: MemoryReservation
    private weak var registry: OpenTransactions?

    init(_ id: RetryID, startedBy invocation: Invocation, in registry: OpenTransactions) {
        (self.id, self.registry, user) = (id, registry, invocation.operation.user)
        lsid = invocation.arguments.value("lsid")?.asDocument?.detached ?? Document()
        let table: String = "\(invocation.database).\(invocation.subject.asString ?? "$cmd")"
        summary = RequestSummary(.documents, invocation.connection.requester, table: table, shape: "transaction \(id.number)")
        startTime = invocation.service.clock.microsecondsSinceEpoch()
        snapshot = Snapshot(at: invocation.operation.snapshot?.time, isOfTransaction: true)
        budget = invocation.service.pool.memory.forRequest()
        memory = MemoryReservation(budget, .stages)
    }

    /// The database in which its outcome is decided; nil until it writes.
    var home: String? { written.first?.buffer.view.namespace.database }

    /// Drivers send the latest one with a commit or an abort, so that another node can find the outcome.
    var recoveryToken: Document { home.map { ["database": .string($0), "started": .date(startTime / 1000)] } ?? Document() }

    /// The buffer for writes to a collection.
    func buffer(for collection: Collection, _ operation: Operation) async throws(DocumentError) -> WriteBuffer {
        let view: CollectionSnapshot = try await snapshot.view(of: collection, operation)
        let buffer: WriteBuffer = buffersByName[collection.namespace] ?? WriteBuffer(collection, view)
        if buffersByName.updateValue(buffer, forKey: collection.namespace) == nil { buffers.append(buffer) }
        try buffer.update(to: collection)
        return buffer
    }

    /// Checks the limits, and draws on the budget.
    func reserve() throws(DocumentError) {
        guard size <= Self.sizeMax else {
            throw DocumentError(
                .transactionTooLarge,
                "the transaction writes \(size) bytes of documents; the limit is \(Self.sizeMax >> 20) MiB; split it into several"
            )
        }
        guard written.count + claimCount <= Self.partitionCountMax else {
            throw DocumentError(
                .transactionTooLarge,
                "the transaction writes \(written.count) documents and \(claimCount) unique values; the limit is "
                    + "\(Self.partitionCountMax) partitions, one for each of them; split it into several"
            )
        }
        try memory.hold(4096 + lsid.size + heldSize + 512 * (written.count + claimCount))
    }
}

extension Transaction: RunningRequest {
    func stop(_ reason: StopReason) {
        let limit: String = "it was open for longer than the limit of \(Self.lifetime / 1_000_000_000) s"
        registry?.abort(id, because: reason == .timedOut ? limit : "an operator cancelled it", isExpiry: reason == .timedOut)
    }
}

extension RetryID {
    /// The id of a transaction's group.
    var groupID: [UInt8] { session.bytes + withUnsafeBytes(of: number.bigEndian) { Array($0) } }
}
