// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node
internal import Synchronization

/// Commits the requests of a `CappedQueue`, a group at a time, until there are none.
///
/// A group holds only if the head has not changed since it was read. So nodes that compete take turns by tickets, or the busiest
/// would starve the others. Tickets are only advice.
struct CappedCommitter {
    private typealias Request = CappedQueue.Request

    /// A node that has not used its turn for so many nanoseconds is passed over.
    private static let turnTimeout: UInt64 = 1_000_000_000
    /// A request fails when it has waited so long. That is enough to resolve the locks of a dead node.
    private static let patience: UInt64 = 30_000_000_000

    private let queue: CappedQueue
    private let runtime: DocumentRuntime
    private let headTable: TableSchema
    /// As the latest requests know it.
    private var collection: Collection
    private var ticket: Int64?
    /// How many groups in a row have been aborted.
    private var lossCount: Int = 0

    init(_ queue: CappedQueue, of collection: Collection, _ capped: CappedCollection, _ runtime: DocumentRuntime) {
        (self.queue, self.runtime, self.collection, headTable) = (queue, runtime, collection, capped.headTable)
    }

    private var now: UInt64 { runtime.clock.monotonicNanoseconds() }
    private var database: String { collection.namespace.database }

    mutating func run() async {
        // A turn is passed on by a group, also if no request is left for it.
        while ticket != nil || !queue.stopIfIdle() {
            let operation: Operation = Operation(runtime, isWrite: true)
            var requests: [Request]?
            do throws(DocumentError) {
                if lossCount > 1 { try await operation.backOff(attempt: lossCount) }
                let head: CappedHead = try await awaitTurn(operation)
                requests = queue.takeGroup().filter(isStillWanted)
                try await commit(requests ?? [], after: head, operation)
            } catch {
                ticket = nil
                // The writer finds out what has become of the collection.
                let result: Result<Bool, DocumentError> = error.code == .queryPlanKilled ? .success(false) : .failure(error)
                for request in requests ?? queue.takeGroup() { request.continuation.resume(returning: result) }
            }
        }
    }

    /// Answers a request whose time is up.
    private func isStillWanted(_ request: Request) -> Bool {
        do throws(DocumentError) {
            try request.operation.checkDeadline()
            guard now - request.start >= Self.patience else { return true }
            let seconds: UInt64 = Self.patience / 1_000_000_000
            throw DocumentError(.exceededTimeLimit, "other writes have held \(collection.namespace) for \(seconds) s; try again")
        } catch {
            request.continuation.resume(returning: .failure(error))
            return false
        }
    }

    // MARK: Turns

    /// The head, once it is this node's turn and all earlier groups are applied.
    private mutating func awaitTurn(_ operation: Operation) async throws(DocumentError) -> CappedHead {
        var (progress, polls): ((version: Int64, since: UInt64), Int) = ((-1, 0), 0)
        let keys: [[UInt8]] = [CappedHead.key, CappedHead.ticketKey]
        while true {
            let rows: [[UInt8]?] = try await DocumentError.translating { [headTable] () throws(ProxyError) in
                try await operation.proxy.read(keys, of: headTable, at: .quorum)
            }
            guard let head = try CappedHead(rows[0]) else { return try await countDocuments(operation) }
            if ticket == nil, try Self.issued(in: DocumentRow(rows[1])) > head.served || lossCount > 0 {
                ticket = try await takeTicket(after: head.served, operation)
                continue
            }
            if head.version != progress.version { progress = (head.version, now) }
            guard let ticket, ticket > head.served + 1, now - progress.since < Self.turnTimeout else {
                try await queue.awaitApplied(head, in: database, operation)
                return head
            }
            polls += 1
            try await operation.backOff(attempt: min(polls, 4))
        }
    }

    private static func issued(in row: DocumentRow) -> Int64 { row.document?["issued"]?.asExactInt64 ?? 0 }

    private func takeTicket(after served: Int64, _ operation: Operation) async throws(DocumentError) -> Int64 {
        let host: Value = .binary(subtype: 4, runtime.node.hostID.bytes)
        // Deletions need their turns on a full disk too.
        let update: RowUpdate<Int64> = RowUpdate(row: RowKey(headTable, CappedHead.ticketKey), isDeletion: true) { row, _ in
            // The update may be repeated, and a ticket that nobody holds would cost the others a timeout.
            let issued: Int64 = Self.issued(in: row)
            if issued > served, row.document?["to"] == host { return (.keep, issued) }
            let next: Int64 = max(issued, served) + 1
            return (.put(["issued": .int64(next), "to": host]), next)
        }
        return try await operation.perform(update)
    }

    /// The head of a collection that has none yet.
    private func countDocuments(_ operation: Operation) async throws(DocumentError) -> CappedHead {
        try await operation.awaitGroups(in: database)
        var head: CappedHead = CappedHead()
        var scan: StoredDocuments = StoredDocuments(collection, CappedCollection.scan(from: 0))
        while let rows = try await scan.next(wanted: .max, operation) {
            for row in rows {
                if head.count == 0 { head.evicted = row.position - 1 }
                head.replace(nil, by: row.document)
                head.last = row.position
            }
        }
        return head
    }

    // MARK: Groups

    /// Answers the requests, or puts them back. If it throws, it has done neither.
    private mutating func commit(_ requests: [Request], after head: CappedHead, _ operation: Operation) async throws(DocumentError)
    {
        guard !requests.isEmpty || ticket != nil else { return }
        collection = requests.first?.collection ?? collection
        var group: CappedGroup = CappedGroup(requests, in: collection, after: head, operation)
        try await group.evict()
        group.head.served = max(head.served, ticket ?? 0)
        guard let time = try await commit(group, options: (requests.first?.operation ?? operation).updateOptions, operation) else {
            let stale: [Request] = requests.filter { $0.isStale.load(ordering: .relaxed) }
            for request in stale { request.continuation.resume(returning: .success(false)) }
            queue.putBack(requests.filter { request in !stale.contains { $0 === request } })
            if stale.isEmpty { lossCount += 1 }
            if requests.isEmpty { ticket = nil }
            return
        }
        (ticket, lossCount) = (nil, 0)
        queue.noteApplied(upTo: time)
        runtime.handlers.noteWrite(database)
        Claims(collection: collection, operation: operation).release(group.lostClaims)
        guard !group.requests.isEmpty else { return queue.putBack(requests) }
        for request in requests {
            request.operation.noteTime(time)
            request.continuation.resume(returning: .success(true))
        }
    }

    /// The time of the commit; nil if the group has met another write.
    private func commit(_ group: CappedGroup, options: UpdateOptions, _ operation: Operation) async throws(DocumentError) -> Int64?
    {
        let (id, age): ([UInt8], Int64) = (operation.catalog.newID().bytes, runtime.clock.microsecondsSinceEpoch())
        let parts: [GroupPart] = try await group.parts(id: id, now: age)
        guard !group.requests.contains(where: { $0.isStale.load(ordering: .relaxed) }) else { return nil }
        let all: [GroupPart] = [group.head.part(in: headTable, now: age)] + parts
        switch await operation.proxy.commit(
            all,
            id: id,
            homeKeyspace: database,
            age: age,
            isDeletion: group.isDeletion,
            options: options
        ) {
        case .committed(let time): return time
        case .aborted(let error):
            guard let error, !error.isWorthRepeating(failures: lossCount + 1) else { return nil }
            throw error.isOfOldSchema ? DocumentError(.queryPlanKilled, error.description) : DocumentError(error)
        case .unknown(let error):
            for request in group.requests { request.operation.noteWrite() }
            switch await operation.proxy.outcome(of: id, homeKeyspace: database) {
            case .aborted: return nil
            case .unknown: throw DocumentError(.hostUnreachable, error.description)
            case .committed(let time):
                for request in group.requests where options.commit == .all { request.operation.note(unconfirmed: error) }
                return time
            }
        }
    }
}
