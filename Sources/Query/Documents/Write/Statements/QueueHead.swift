// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node
internal import Synchronization

/// The documents that this node's statements are about to delete, or to change so that their own filter no longer matches.
///
/// It is only advice: each write tests its filter again in its compare-and-set.
final class Reservations: Sendable {
    fileprivate struct Reservation: Sendable {
        /// Nil if the document is deleted.
        let replacement: Document?
    }

    fileprivate struct Queue: Sendable {
        var reserved: [[UInt8]: Reservation] = [:]
        /// Grows when reserved documents are lost to other nodes, and shrinks when they are won.
        var spread: Int = 0
    }

    /// By table; there is one only while it has reservations.
    fileprivate let queues: Mutex<[UUID: Queue]> = Mutex([:])
}

/// Finds the document for one round of a statement that wants the first match, as the workers of a queue do.
///
/// It passes over matches that other statements of this node have reserved. Other nodes' choices are not known, so after lost races
/// it starts at a random match near the head. A statement without competitors always gets the first match.
final class QueueHead {
    private typealias Queue = Reservations.Queue
    private typealias Reservation = Reservations.Reservation

    private static let candidatesMax: Int = 1024
    private static let spreadMax: Int = 128
    /// What a lost race adds to the spread. A won race takes 1 away.
    private static let spreadStep: Int = 8
    /// How often it checks, some milliseconds apart, whether a reservation has ended.
    private static let pollsMax: Int = 32

    private let pending: PendingStatement
    private let collection: Collection
    private let operation: Operation
    private let lostCount: Int
    private var reservedID: [UInt8]?

    init(_ pending: PendingStatement, in collection: Collection, _ operation: Operation) {
        (self.pending, self.collection, self.operation, lostCount) = (pending, collection, operation, pending.lostCount)
    }

    private var reservations: Reservations { operation.writeState.reservations }
    private var queue: Queue { reservations.queues.withLock { $0[collection.table.id] } ?? Queue() }

    /// Returns one match, or none if there is none. Call `release` after the write.
    func find() async throws(DocumentError) -> Matches {
        var query: Query = pending.statement.selection
        var (width, isContended): (Int, Bool) = (1, lostCount > 0)
        while true {
            // A reservation may end after the lookup has read its document.
            let before: Queue = queue
            let offset: Int = isContended ? randomOffset(in: before) : 0
            if isContended { width = min(2 * max(width, before.reserved.count + 2), Self.candidatesMax) }
            query.limit = offset + width
            var matches: Matches = try await Matches(query, in: collection, operation) { $0.isLarge }
            let candidates: [Document] = matches.documents
            guard let first = candidates.first else { return matches }
            for step in candidates.indices {
                let candidate: Document = candidates[(offset + step) % candidates.count]
                guard take(candidate, reservedBefore: before) else { continue }
                matches.documents = [candidate]
                return matches
            }
            isContended = true
            if candidates.count == query.limit, width < Self.candidatesMax { continue }
            // A reserved write may yet fail, so the statement must not conclude that nothing matches.
            guard try await waitForRelease(of: DocumentRow.id(of: first)) else {
                matches.documents = [first]
                return matches
            }
            width = 1
        }
    }

    func release() {
        guard let id = reservedID.take() else { return }
        let change: Int = pending.lostCount > lostCount ? Self.spreadStep : -1
        reservations.queues.withLock { queues in
            guard var queue = queues.removeValue(forKey: collection.table.id) else { return }
            queue.reserved[id] = nil
            queue.spread = min(max(queue.spread + change, 0), Self.spreadMax)
            if !queue.reserved.isEmpty { queues[collection.table.id] = queue }
        }
    }

    private func randomOffset(in queue: Queue) -> Int {
        guard queue.spread > 0 || lostCount > 0, !operation.proxy.otherOwners.isEmpty else { return 0 }
        let shared: Int = min(queue.spread, 2 * Self.spreadStep * queue.reserved.count)
        let spread: Int = min(max(shared, Self.spreadStep * lostCount), Self.spreadMax)
        return Int(operation.runtime.random.next() % UInt64(spread + 1))
    }

    /// False if another statement is taking the document out of this one's matches.
    private func take(_ document: Document, reservedBefore before: Queue) -> Bool {
        let (id, table): ([UInt8], UUID) = (DocumentRow.id(of: document), collection.table.id)
        if let other = before.reserved[id] ?? queue.reserved[id] { return stillMatches(other) }
        guard let own = reservation(of: document, id: id), !stillMatches(own) else { return true }
        let other: Reservation? = reservations.queues.withLock { queues in
            if let other = queues[table]?.reserved[id] { return other }
            queues[table, default: Queue()].reserved[id] = own
            return nil
        }
        if let other { return stillMatches(other) }
        reservedID = id
        return true
    }

    /// Nil if the statement leaves the document as it is or fails, or if that is costly to tell.
    private func reservation(of document: Document, id: [UInt8]) -> Reservation? {
        guard document.size <= StorageProxy.smallRowSizeMax else { return nil }
        let change: DocumentChange = pending.statement.change(id, in: collection.namespace)
        switch try? operation.attempt({ () throws(DocumentError) in try change.decide(document).0 }) {
        case .put(let new) where new.size <= StorageProxy.smallRowSizeMax: return Reservation(replacement: new)
        case .delete: return Reservation(replacement: nil)
        default: return nil
        }
    }

    /// True also if that is costly to tell.
    private func stillMatches(_ reservation: Reservation) -> Bool {
        guard let new = reservation.replacement else { return false }
        return (try? operation.attempt { () throws(DocumentError) in try pending.statement.query.filter.matches(new) }) ?? true
    }

    /// False if the reservation lasts too long.
    private func waitForRelease(of id: [UInt8]) async throws(DocumentError) -> Bool {
        for _ in 0..<Self.pollsMax {
            guard queue.reserved[id] != nil else { return true }
            try await operation.backOff(attempt: 3)
        }
        return false
    }
}
