// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
package import Model
import Synchronization

/// The rows that open transactions have written, on this node and as far as other nodes have announced them.
///
/// An intent is advice that spares its transaction a conflict. The commit does not rely on it, so an intent may be late, stale or
/// lost. Safe to use from any thread.
package final class WriteIntents: Sendable {
    /// The intents of one transaction.
    package final class Holder: @unchecked Sendable {  // Lock: `WriteIntents.state`.
        let owner: IntentOwner
        /// Nil for a transaction of this node.
        let peer: NodeID?
        /// Whether there are other nodes to tell.
        fileprivate let isInCluster: Bool
        fileprivate var keys: [UInt64] = []
        fileprivate var unannounced: [UInt64] = []
        fileprivate var isListed: Bool = false
        fileprivate var waiters: ArraySlice<Once<Bool>> = []

        init(_ owner: IntentOwner, peer: NodeID? = nil, isInCluster: Bool = false) {
            self.owner = owner
            self.peer = peer
            self.isInCluster = isInCluster
        }
    }

    private struct Peer {
        /// That of its latest announcement.
        var time: Int64 = 0
        var holders: [IntentOwner: Holder] = [:]
        var keyCount: Int = 0
    }

    /// Holders by the hash of a row. Shards wait for the lock, so it grows and shrinks in small segments.
    private struct Rows {
        private var segments: [[UInt64: Holder]] = Array(repeating: [:], count: 64)
        private var count: Int = 0

        var isEmpty: Bool { count == 0 }

        subscript(key: UInt64) -> Holder? { segments[Int(key >> 58)][key] }

        mutating func put(_ holder: Holder, at key: UInt64) {
            if segments[Int(key >> 58)].updateValue(holder, forKey: key) == nil { count += 1 }
        }

        mutating func remove(_ keys: some Sequence<UInt64>, of holder: Holder) {
            for key in keys where self[key] === holder {
                let index: Int = Int(key >> 58)
                segments[index][key] = nil
                count -= 1
                if segments[index].isEmpty, segments[index].capacity > 64 { segments[index] = [:] }
            }
        }
    }

    private struct State {
        var local: Rows = Rows()
        var remote: Rows = Rows()
        var own: [IntentOwner: Holder] = [:]
        /// The hashed names of the collections that each transaction of this node writes or defines.
        var collections: [IntentOwner: [UInt64]] = [:]
        var peers: [NodeID: Peer] = [:]
        /// The transactions that the next announcement lists.
        var listed: [Holder] = []
        var hasNews: Bool = false
        var isScheduled: Bool = false
        var lastTime: Int64 = 0
        /// On the monotonic clock, when the announcements so far would have been sent without a burst.
        var paceTime: UInt64 = 0

        func holder(of key: UInt64, besides session: UInt64?) -> Holder? {
            if let holder = local[key], holder.owner.session != session { return holder }
            // A session that has gone on has given up its earlier transaction, even if that one's node has not heard of it.
            return remote[key].flatMap { $0.owner.session == session ? nil : $0 }
        }

        mutating func forget(_ owner: IntentOwner, of peer: NodeID) {
            guard let holder = peers[peer]?.holders.removeValue(forKey: owner) else { return }
            peers[peer]?.keyCount -= holder.keys.count
            remote.remove(holder.keys, of: holder)
        }
    }

    /// After a burst, announcements are so many nanoseconds apart. So their cost does not grow with the number of transactions.
    private static let interval: UInt64 = 25_000_000
    private static let burstCount: UInt64 = 16
    /// Further intents of one peer are ignored, which bounds the memory.
    private static let peerKeyCountMax: Int = 1 << 17
    private static let keysPerLock: Int = 512

    private let state: Mutex<State> = Mutex(State())
    private let hasIntents: Atomic<Bool> = Atomic(false)

    /// It takes no lock, so every plain write can ask.
    package var isEmpty: Bool { !hasIntents.load(ordering: .relaxed) }

    static func hash(of session: UUID) -> UInt64 { session.high &* 0x9E37_79B9_7F4A_7C15 &+ session.low }

    private static func hash(_ key: [UInt8], in table: TableSchema) -> UInt64 {
        key.withView { Checksum.xxh3($0, seed: table.id.high ^ table.id.low) }
    }

    private func change<Output: Sendable>(_ body: (inout State) -> Output) -> Output {
        state.withLock { state in
            defer { hasIntents.store(!state.local.isEmpty || !state.remote.isEmpty, ordering: .relaxed) }
            return body(&state)
        }
    }

    /// The transaction of another session that has an intent on a row.
    package func holder(of key: [UInt8], in table: TableSchema, besides session: UUID?) -> Holder? {
        let key: UInt64 = Self.hash(key, in: table)
        return state.withLock { $0.holder(of: key, besides: session.map(Self.hash(of:))) }
    }

    /// Takes the intent on a row, or returns the transaction that has it.
    ///
    /// - Parameter isAnnounced: whether other nodes are to hear of it.
    package func take(_ key: [UInt8], in table: TableSchema, for holder: Holder, isAnnounced: Bool) -> Holder? {
        let key: UInt64 = Self.hash(key, in: table)
        return change { state in
            if state.local[key] === holder { return nil }
            if let other = state.holder(of: key, besides: holder.owner.session) { return other }
            if holder.keys.isEmpty {
                state.own[holder.owner] = holder
                holder.keys.reserveCapacity(16)
            }
            state.local.put(holder, at: key)
            holder.keys.append(key)
            guard isAnnounced, holder.isInCluster, holder.unannounced.count < Self.peerKeyCountMax else { return nil }
            if !exchange(&holder.isListed, with: true) { state.listed.append(holder) }
            holder.unannounced.append(key)
            state.hasNews = true
            return nil
        }
    }

    static func hash(ofCollection name: String) -> UInt64 {
        var name = name
        return name.withUTF8 { Checksum.xxh3(ByteView(UnsafeRawBufferPointer($0)), seed: 0) }
    }

    /// Stands for a transaction in `StorageProxy.openTransactions`.
    package static func hash(of session: UUID, number: Int64) -> UInt64 { hash(of: session) ^ UInt64(bitPattern: number) }

    /// Counts a transaction among the writers of a collection until it ends.
    package func note(_ holder: Holder, writing collection: String) {
        let key = Self.hash(ofCollection: collection)
        state.withLock { $0.collections[holder.owner, default: []].append(key) }
    }

    func writers(of collection: UInt64) -> [UInt64] {
        state.withLock { $0.collections.compactMap { $1.contains(collection) ? $0.session ^ UInt64(bitPattern: $0.number) : nil } }
            .sorted()
    }

    /// Frees the rows of all transactions of this node, which stay open.
    func releaseAll() {
        for holder in state.withLock({ Array($0.own.values) }) { release(holder, hasEnded: false) }
    }

    /// Ends the intents of a transaction of this node, and wakes those who wait for it.
    func release(_ holder: Holder, hasEnded: Bool) {
        while releaseSome(of: holder) {}
        let waiters: ArraySlice<Once<Bool>> = change { state in
            if hasEnded { state.collections[holder.owner] = nil }
            guard state.own.removeValue(forKey: holder.owner) != nil else { return [] }
            state.local.remove(holder.keys, of: holder)
            holder.keys = []
            holder.unannounced = []
            if exchange(&holder.isListed, with: false) {
                state.listed.removeAll { $0 === holder }
                state.hasNews = true
            }
            return exchange(&holder.waiters, with: [])
        }
        for waiter in waiters { waiter.call(true) }
    }

    /// Ends a part of many intents, so that the lock is never held for long; false if few are left.
    private func releaseSome(of holder: Holder) -> Bool {
        state.withLock { state in
            guard holder.keys.count > Self.keysPerLock else { return false }
            state.local.remove(holder.keys.suffix(Self.keysPerLock), of: holder)
            holder.keys.removeLast(Self.keysPerLock)
            return true
        }
    }

    /// Calls `done` with true when a transaction of this node has ended, or with false after `timeout` nanoseconds.
    func whenEnded(_ owner: IntentOwner, timeout: UInt64, on executor: any Executor, _ done: Once<Bool>) {
        let isOpen: Bool = state.withLock { state in
            guard let holder = state.own[owner] else { return false }
            // Waits are short and end in about their order.
            while holder.waiters.first?.isOver == true { holder.waiters.removeFirst() }
            if timeout > 0 { holder.waiters.append(done) }
            return true
        }
        guard isOpen, timeout > 0 else { return done.call(!isOpen) }
        executor.schedule(after: timeout) { done.call(false) }
    }

    // MARK: Announcements

    /// In how many nanoseconds the caller must send `announcement`; nil if there is nothing new, or another caller will.
    func scheduleAnnouncement(now: UInt64, isUrgent: Bool) -> UInt64? {
        state.withLock { state in
            guard state.hasNews else { return nil }
            guard !isUrgent else { return 0 }
            guard !exchange(&state.isScheduled, with: true) else { return nil }
            state.paceTime = max(state.paceTime, now) + Self.interval
            return state.paceTime - min(state.paceTime, now + Self.burstCount * Self.interval)
        }
    }

    /// Nil if there is nothing new.
    ///
    /// - Parameter time: on the wall clock, so that it also rises across a restart.
    func announcement(of sender: NodeID, time: Int64, isUrgent: Bool) -> IntentMessage? {
        state.withLock { state in
            if !isUrgent { state.isScheduled = false }
            guard exchange(&state.hasNews, with: false) else { return nil }
            state.lastTime = max(state.lastTime + 1, time)
            let entries: [IntentMessage.Entry] = state.listed.map { ($0.owner, exchange(&$0.unannounced, with: [])) }
            return .announce(sender: sender, time: state.lastTime, entries)
        }
    }

    /// Takes a peer's announcement. It ends the transactions that it does not list, so it makes up for a lost one.
    func note(_ entries: [IntentMessage.Entry], of id: NodeID, time: Int64) {
        change { state in
            if time > state.peers[id]?.time ?? 0 {
                let open = Set(entries.map(\.owner))
                for owner in state.peers[id]?.holders.keys.filter({ !open.contains($0) }) ?? [] { state.forget(owner, of: id) }
            }
            var peer: Peer = state.peers.removeValue(forKey: id) ?? Peer()
            peer.time = max(peer.time, time)
            for (owner, keys) in entries where !keys.isEmpty && peer.keyCount < Self.peerKeyCountMax {
                let holder: Holder = peer.holders[owner] ?? Holder(owner, peer: id)
                peer.holders[owner] = holder
                for key in keys.prefix(Self.peerKeyCountMax - peer.keyCount) {
                    state.remote.put(holder, at: key)
                    holder.keys.append(key)
                    peer.keyCount += 1
                }
            }
            state.peers[id] = peer
        }
    }

    /// Drops the intents of a peer's transaction, or those of all its transactions.
    func forget(_ owner: IntentOwner? = nil, of peer: NodeID) {
        change { state in
            let owners: [IntentOwner] = owner.map { [$0] } ?? state.peers[peer]?.holders.map(\.key) ?? []
            for owner in owners { state.forget(owner, of: peer) }
        }
    }
}
