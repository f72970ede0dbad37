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

    /// A cache of at most `countMax` statements whose texts have `textSizeMax` bytes together, and of what each of
    /// `shardCount` shards has planned.
    init(shardCount: Int, countMax: Int, textSizeMax: Int) {
        shared = Mutex(Statements(countMax: countMax, textSizeMax: textSizeMax))
        let partMax = StatementCache.partSizeMax(of: textSizeMax, shardCount: shardCount)
        locals = (0..<shardCount).map { _ in Local(Statements(countMax: countMax, textSizeMax: partMax)) }
    }

    /// How many bytes the texts may have that one shard has planned: plans take many times as much as their texts, and stay.
    /// However many shards there are, each has room for thousands of usual statements: to plan one takes longer than to execute it.
    static func partSizeMax(of textSizeMax: Int, shardCount: Int) -> Int {
        min(textSizeMax, max(textSizeMax / shardCount, 4 << 20))
    }

    /// Statements by id, as many as may be kept. Clients prepare again what they are told is unknown.
    fileprivate struct Statements: Sendable {
        private var byID: [StatementID: PreparedStatement] = [:]
        private var textSize = 0
        private let countMax: Int
        private let textSizeMax: Int

        init(countMax: Int, textSizeMax: Int) {
            self.countMax = countMax
            self.textSizeMax = textSizeMax
        }

        subscript(id: StatementID) -> PreparedStatement? { byID[id] }

        mutating func remove(_ id: StatementID) {
            guard let old = byID.removeValue(forKey: id) else { return }
            textSize -= old.text.utf8.count
        }

        /// Adds a statement, in the place of others if there are too many.
        mutating func put(_ statement: PreparedStatement) {
            remove(statement.id)
            let size = statement.text.utf8.count
            while byID.count >= countMax || textSize + size > textSizeMax,
                let victim = byID.first?.key
            {
                remove(victim)
            }
            byID[statement.id] = statement
            textSize += size
        }
    }

    /// The statements as one shard planned them.
    final class Local: @unchecked Sendable {  // Owner: the shard's executor.
        fileprivate var statements: Statements
        /// Statements that were executed last, each at the place that its id gives it: clients often stay with a few.
        private var places = [PreparedStatement?](repeating: nil, count: 16)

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

        fileprivate func remove(_ id: StatementID) {
            statements.remove(id)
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
        let own = try plan(known)
        guard own.binds(as: known) else { return known }
        own.follow(known)
        keep(own, in: local)
        return own
    }

    /// Adds a statement or puts a newer plan in its place.
    func remember(_ statement: PreparedStatement, shard: Shard?) {
        // Only what was planned for the shard itself goes into its own part.
        let local = shard.flatMap { $0.executor.isCurrent ? locals[$0.index] : nil }
        // It may still be among the latest when it has made room for others everywhere else.
        let known = local.flatMap { $0.latest(statement.id) ?? $0.statements[statement.id] }
        if let known { statement.follow(known) }
        shared.withLock { statements in
            if let older = statements[statement.id] { statement.follow(older) }
            statements.put(statement)
        }
        if let local, known != nil { keep(statement, in: local) }
    }

    /// Lets a shard use a plan that is not its own, since planning takes too long for it. On the shard's executor.
    func adopt(_ statement: PreparedStatement, on shard: Shard?) {
        if let shard { keep(statement, in: locals[shard.index]) }
    }

    private func keep(_ statement: PreparedStatement, in local: Local) {
        local.statements.put(statement)
        local.note(statement)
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
