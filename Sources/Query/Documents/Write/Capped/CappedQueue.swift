// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Model
internal import Node
internal import Synchronization

/// Where this node's writers and tailable cursors of one capped collection meet.
///
/// Writes queue here and share groups, which one `CappedCommitter` commits at a time. Cursors wait here for a newer head.
final class CappedQueue: Sendable {
    /// A planned change whose claims are taken.
    struct Item: Sendable {
        let update: ChangeUpdate
        let plan: PlannedChange
        /// What it was planned on.
        let row: DocumentRow

        /// The document afterwards.
        var document: Document? {
            switch plan.effect {
            case .keep: row.document
            case .put(let document): document
            case .delete: nil
            }
        }

        var isInsert: Bool { row.document == nil && document != nil }
        var size: Int { (row.document?.size ?? 0) + (document?.size ?? 0) }
    }

    /// Changes of one command that are applied together. Either all are inserts, or none is.
    final class Request: Sendable {
        let items: [Item]
        let collection: Collection
        let operation: Operation
        /// On the monotonic clock.
        let start: UInt64
        /// Set once one of its documents has been found changed.
        let isStale: Atomic<Bool> = Atomic(false)
        /// Gets whether the changes were applied. If not, they must be planned again.
        let continuation: UnsafeContinuation<Result<Bool, DocumentError>, Never>

        fileprivate init(
            _ items: [Item],
            _ collection: Collection,
            _ operation: Operation,
            _ continuation: UnsafeContinuation<Result<Bool, DocumentError>, Never>
        ) {
            (self.items, self.collection, self.operation, self.continuation) = (items, collection, operation, continuation)
            start = operation.runtime.clock.monotonicNanoseconds()
        }

        /// Inserts evict documents, which other changes of their group could then not write.
        fileprivate func mayJoin(_ other: Request) -> Bool {
            collection === other.collection && operation.commitLevel == other.operation.commitLevel
                && items.first?.isInsert == other.items.first?.isInsert
                && items.first?.update.change.isDeletion == other.items.first?.update.change.isDeletion
        }
    }

    private struct State {
        var requests: [Request] = []
        var isCommitting: Bool = false
        /// The version of a head up to which all groups are known to be applied.
        var applied: Int64 = 0
        var waiters: [Int: UnsafeContinuation<Void, Never>] = [:]
        var lastWaiterID: Int = 0
        /// When a waiting cursor last read the head, on the monotonic clock.
        var lastPoll: UInt64 = 0
    }

    /// A group takes no further request beyond so many documents, or bytes of them.
    static let countMax: Int = DocumentWriter.batchMax
    static let sizeMax: Int = 1 << 20

    private let state: Mutex<State> = Mutex(State())

    // MARK: Writers

    /// Applies changes atomically; false if they must be planned again. Without items it only stores the head.
    func commit(_ items: [Item], to collection: Collection, _ operation: Operation) async throws(DocumentError) -> Bool {
        let result: Result<Bool, DocumentError> = await withUnsafeContinuation { continuation in
            let request: Request = Request(items, collection, operation, continuation)
            let isRunning: Bool = state.withLock { state in
                state.requests.append(request)
                return exchange(&state.isCommitting, with: true)
            }
            guard !isRunning, let capped = collection.capped else { return }
            let runtime: DocumentRuntime = operation.runtime
            Task(executorPreference: runtime.node.shards[0].executor) { [self] in
                var committer: CappedCommitter = CappedCommitter(self, of: collection, capped, runtime)
                await committer.run()
            }
        }
        return try result.get()
    }

    /// Removes the first request, and the later ones that can share its group.
    func takeGroup() -> [Request] {
        state.withLock { state in
            var (group, rest, ids, size): ([Request], [Request], Set<[UInt8]>, Int) = ([], [], [], 0)
            for request in state.requests {
                guard size < Self.sizeMax, ids.count < Self.countMax, group.first.map(request.mayJoin) != false,
                    !request.items.contains(where: { ids.contains($0.update.change.id) })
                else {
                    rest.append(request)
                    continue
                }
                group.append(request)
                ids.formUnion(request.items.map(\.update.change.id))
                size = request.items.reduce(size) { $0 + $1.size }
            }
            state.requests = rest
            return group
        }
    }

    func putBack(_ requests: [Request]) { state.withLock { $0.requests.insert(contentsOf: requests, at: 0) } }

    /// Whether the committer is to end. The next request then starts another.
    func stopIfIdle() -> Bool {
        state.withLock { state in
            state.isCommitting = !state.requests.isEmpty
            return !state.isCommitting
        }
    }

    // MARK: Readers

    var appliedVersion: Int64 { state.withLock { $0.applied } }

    /// Returns once the documents are as a head says, or newer. The parts of a group are applied in any order.
    func awaitApplied(_ head: CappedHead, in database: String, _ operation: Operation) async throws(DocumentError) {
        guard head.version > appliedVersion else { return }
        try await DocumentError.translating { () throws(ProxyError) in try await operation.proxy.close(head.version, in: database) }
        noteApplied(upTo: head.version)
    }

    /// Wakes the cursors.
    func noteApplied(upTo version: Int64) {
        let woken: [Int: UnsafeContinuation<Void, Never>] = state.withLock { state in
            guard version > state.applied else { return [:] }
            state.applied = version
            return exchange(&state.waiters, with: [:])
        }
        for (_, waiter) in woken.sorted(by: { $0.key < $1.key }) { waiter.resume() }
    }

    /// Waits until this node knows of a later head, or for `timeout` nanoseconds.
    func wait(after version: Int64, timeout: UInt64, on executor: any Executor) async {
        await withUnsafeContinuation { (continuation: UnsafeContinuation<Void, Never>) in
            let id: Int? = state.withLock { state in
                guard state.applied <= version else { return nil }
                state.lastWaiterID += 1
                state.waiters[state.lastWaiterID] = continuation
                return state.lastWaiterID
            }
            guard let id else { return continuation.resume() }
            executor.schedule(after: timeout) { [self] in state.withLock { $0.waiters.removeValue(forKey: id) }?.resume() }
        }
    }

    /// Whether the caller is to read the head for all waiting cursors, since none has for `interval`.
    func claimPoll(now: UInt64, interval: UInt64) -> Bool {
        state.withLock { state in
            guard now >= state.lastPoll + interval else { return false }
            state.lastPoll = now
            return true
        }
    }
}

/// The queues of a node's capped collections.
final class CappedQueues: Sendable {
    /// The open tailable cursors.
    let tailCount: Atomic<Int> = Atomic(0)
    /// By the id of the head's table.
    private let queues: Mutex<[UUID: CappedQueue]> = Mutex([:])

    func queue(of capped: CappedCollection, on node: Node) -> CappedQueue {
        queues.withLock { queues in
            if let known = queues[capped.headTable.id] { return known }
            let (queue, schema): (CappedQueue, Schema) = (CappedQueue(), node.schema)
            queues = queues.filter { schema.liveTable(id: $0.key) != nil }
            queues[capped.headTable.id] = queue
            return queue
        }
    }
}
