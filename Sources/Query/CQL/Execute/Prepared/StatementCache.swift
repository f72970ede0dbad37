// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Environment
internal import Node
import Synchronization

/// The statements that clients prepared.
///
/// What is shared is the text. Each shard plans it for itself when it first executes it: two shards that
/// count references to the same plan for each request would wait for each other's cache lines.
final class StatementCache: Sendable {
    private let shared: Mutex<Statements>
    private let locals: [Local]
    private let sharedSizeMax: Int

    /// A cache of at most `countMax` statements that take `sizeMax` bytes: half for the shared ones, and half for the plans of
    /// `shardCount` shards.
    init(shardCount: Int, countMax: Int, sizeMax: Int, budget: MemoryBudget) {
        sharedSizeMax = sizeMax / 2
        shared = Mutex(Statements(countMax: countMax, sizeMax: sizeMax / 2, readerCount: 0, budget))
        // Most drivers send a request to the shard of its row, so a plan has few readers even among many shards.
        let (partMax, readerCount) = (sizeMax / 2 / shardCount, min(shardCount, 4))
        locals = (0..<shardCount).map { _ in Local(Statements(countMax: countMax, sizeMax: partMax, readerCount: readerCount, budget)) }
    }

    /// Refuses a statement that the cache cannot hold, since its driver would prepare it again and again.
    func requireRoom(for statement: PreparedStatement) throws(CQLError) {
        let size: Int = statement.footprint(readerCount: 0)
        guard size > sharedSizeMax else { return }
        throw .invalid(
            "the prepared statement needs \(size) bytes, and this node allows \(sharedSizeMax); bind long lists and values to one"
                + " marker each, or raise the setting memory"
        )
    }

    /// Statements by id, as many as may be kept. Clients prepare again what they are told is unknown.
    fileprivate struct Statements: Sendable {
        /// Statements in the order of their eviction.
        private struct Queue {
            var ids: ArraySlice<StatementID> = []
            var size: Int = 0
        }

        /// Larger statements have a queue of their own, so that a flood of them cannot evict the usual ones.
        private static let smallMax: Int = 64 << 10

        private var byID: [StatementID: PreparedStatement] = [:]
        private var queues: [Queue] = [Queue(), Queue()]
        private let countMax: Int
        private let sizeMax: Int
        private let readerCount: Int
        private let reservation: MemoryReservation

        init(countMax: Int, sizeMax: Int, readerCount: Int, _ budget: MemoryBudget) {
            self.countMax = countMax
            self.sizeMax = sizeMax
            self.readerCount = readerCount
            reservation = MemoryReservation(budget, .preparedStatements)
        }

        subscript(id: StatementID) -> PreparedStatement? { byID[id] }

        /// Whether it can keep a statement without evicting most others.
        func admits(_ statement: PreparedStatement) -> Bool { size(of: statement) <= sizeMax / 2 }

        mutating func remove(_ id: StatementID) {
            guard let old = byID.removeValue(forKey: id) else { return }
            let (size, queue) = (size(of: old), queue(of: old))
            if queues[queue].ids.first == id { queues[queue].ids.removeFirst() } else { queues[queue].ids.removeAll { $0 == id } }
            add(-size, to: queue)
        }

        /// Adds a statement, and evicts the oldest of the larger queue while there are too many.
        mutating func put(_ statement: PreparedStatement, evicted: (StatementID) -> Void = { _ in }) {
            let (size, queue) = (size(of: statement), queue(of: statement))
            if byID[statement.id].map(self.size(of:)) != size {
                remove(statement.id)
                while byID.count >= countMax || reservation.size + size > sizeMax,
                    let victim = queues[queues[0].size > queues[1].size ? 0 : 1].ids.first
                {
                    remove(victim)
                    evicted(victim)
                }
                queues[queue].ids.append(statement.id)
                add(size, to: queue)
            }
            byID[statement.id] = statement
        }

        private func size(of statement: PreparedStatement) -> Int { statement.footprint(readerCount: readerCount) }

        private func queue(of statement: PreparedStatement) -> Int { size(of: statement) > Self.smallMax ? 1 : 0 }

        private mutating func add(_ size: Int, to queue: Int) {
            queues[queue].size += size
            reservation.force(to: reservation.size + size)
        }
    }

    /// The statements as one shard planned them.
    final class Local: @unchecked Sendable {  // Owner: the shard's executor.
        @ShardOwned fileprivate var statements: Statements
        /// Statements that were executed last, each at the place that its id gives it: clients often stay with a few.
        @ShardOwned private var places = [PreparedStatement?](repeating: nil, count: 16)

        fileprivate init(_ statements: Statements) { self.statements = statements }

        /// The statement of an id, if it is one of the latest.
        func latest(_ id: StatementID) -> PreparedStatement? {
            guard let found = places[id.place(among: places.count)], found.id == id else { return nil }
            return found
        }

        /// The same by the bytes of its id.
        func latest(_ id: ByteView) -> PreparedStatement? {
            guard let found = places[StatementID.place(of: id, among: places.count)], found.id.hasBytes(id) else { return nil }
            return found
        }

        fileprivate func note(_ statement: PreparedStatement) {
            places[statement.id.place(among: places.count)] = statement
        }

        fileprivate func keep(_ statement: PreparedStatement) {
            statements.put(statement) { removeFromLatest($0) }
            note(statement)
        }

        fileprivate func remove(_ id: StatementID) {
            statements.remove(id)
            removeFromLatest(id)
        }

        private func removeFromLatest(_ id: StatementID) {
            if latest(id) != nil { places[id.place(among: places.count)] = nil }
        }
    }

    /// The statement of an id, on any thread; nil if it isn't known.
    func statement(of id: StatementID) -> PreparedStatement? { shared.withLock { $0[id] } }

    /// The part of a shard.
    func local(ofShard index: Int) -> Local { locals[index] }

    /// The statement of an id, if it is one of the latest that were executed on `shard`, on whose executor the call is made.
    func latest(_ id: StatementID, on shard: Shard) -> PreparedStatement? { locals[shard.index].latest(id) }

    /// The statement of an id as it was planned for `shard`, on whose executor the call is made; with
    /// nil, as somebody planned it.
    ///
    /// - Parameter plan: plans a statement anew.
    func find(
        _ id: StatementID,
        shard: Shard?,
        plan: (PreparedStatement) throws(CQLError) -> PreparedStatement
    ) throws(CQLError) -> PreparedStatement? {
        guard let shard, shard.executor.isCurrent else { return shared.withLock { $0[id] } }
        let local = locals[shard.index]
        if let known = local.statements[id] {
            local.note(known)
            return known
        }
        guard let known = shared.withLock({ $0[id] }) else { return nil }
        guard local.statements.admits(known) else { return known }
        let own = try plan(known)
        guard own.binds(as: known) else { return known }
        own.follow(known)
        local.keep(own)
        return own
    }

    /// Adds a statement or puts a newer plan in its place.
    func remember(_ statement: PreparedStatement, shard: Shard?) {
        // Only what was planned for the shard itself goes into its own part.
        let local = shard.flatMap { $0.executor.isCurrent ? locals[$0.index] : nil }
        let known = local?.statements[statement.id]
        if let known { statement.follow(known) }
        shared.withLock { statements in
            if let older = statements[statement.id] { statement.follow(older) }
            statements.put(statement)
        }
        if let local, known != nil { local.keep(statement) }
    }

    /// Lets a shard use a plan that is not its own, since planning takes too long for it. On the shard's executor.
    func adopt(_ statement: PreparedStatement, on shard: Shard?) {
        if let shard, locals[shard.index].statements.admits(statement) { locals[shard.index].keep(statement) }
    }

    /// Forgets a statement that can't be planned any more, or only with other markers; but not one that was
    /// prepared with those since.
    func forget(_ statement: PreparedStatement, shard: Shard?) {
        let id = statement.id
        shared.withLock { statements in
            if let known = statements[id], known.binds(as: statement) { statements.remove(id) }
        }
        guard let shard, shard.executor.isCurrent else { return }
        locals[shard.index].remove(id)
    }
}
