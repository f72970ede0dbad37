// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import BSON
internal import Cluster
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node

/// The documents of all databases as they were at one time.
final class Snapshot: @unchecked Sendable {  // Owner: the command that reads it; those of a transaction take turns.
    /// A read waits for a time that is up to so many microseconds ahead, since another node may have named it.
    private static let skewMax: Int64 = 2_000_000

    /// In microseconds; nil until the first read of a database.
    private(set) var time: Int64?
    /// If false, it belongs to one read, whose reply names the time.
    let isOfTransaction: Bool
    /// Whether the client has chosen the time.
    private let isFixed: Bool
    /// The schema's epoch before it first picked a time; nil if the client has chosen that.
    private var firstEpoch: UInt64?
    /// Those in which `time` is closed.
    private var databases: [String] = []
    private var collections: [Namespace: CollectionSnapshot] = [:]
    /// The collections that were read while they did not exist.
    private var missing: Set<Namespace> = []
    /// The nodes beside the first database's replicas whose clocks `time` has reached.
    private var askedNodes: Set<NodeID> = []
    /// Set if this node's replica of the first database has all writes up to `time`.
    private var own: OwnReplica?

    init(at time: Int64? = nil, isOfTransaction: Bool) {
        (self.time, self.isOfTransaction, isFixed) = (time, isOfTransaction, time != nil)
    }

    func ownReplica(of table: TableSchema) -> OwnReplica? { table.keyspace == databases.first ? own : nil }

    func includes(_ database: String) -> Bool { databases.contains(database) }

    /// Makes a database readable, which starts its history if need be. The first call picks the time.
    func include(_ database: String, _ operation: Operation) async throws(DocumentError) {
        guard !databases.contains(database) else { return }
        let history: History = try await History.start(database, operation)
        if let time, isFixed || time >= history.horizon {
            guard time >= history.horizon else { throw Self.tooOld(time, history) }
            // Closing raises the nodes' clocks, which a client must not be able to do.
            while isFixed, case let ahead = try await time - history.currentTime(operation), ahead > 0 {
                guard ahead <= Self.skewMax else {
                    throw DocumentError(.invalidOptions, "atClusterTime \(Self.text(time)) is later than the cluster's time")
                }
                await operation.pause(UInt64(ahead) * 1000)
                try operation.checkDeadline()
            }
            if !isFixed, try await mayLackEarlierWrites(of: history, at: time, operation) {
                try await move(toPresentOf: history, operation)
            } else {
                try await history.close(time, operation)
            }
        } else {
            if time == nil {
                firstEpoch = operation.node.schemaEpoch
                let linked = operation.linkedDatabases.replicas(
                    linkedTo: database,
                    now: operation.runtime.clock.monotonicNanoseconds()
                )
                if isOfTransaction, !linked.isEmpty { askedNodes = await operation.proxy.adoptClocks(of: linked) }
            }
            try await move(toPresentOf: history, operation)
        }
        databases.append(database)
        if let time { operation.noteTime(time) }
    }

    /// Whether a further database has a write above `time` that may have been acknowledged before the snapshot began.
    ///
    /// Its replicas' clocks can be ahead of those that gave the time, so the timestamp of such a write does not tell.
    private func mayLackEarlierWrites(
        of history: History,
        at time: Int64,
        _ operation: Operation
    ) async throws(DocumentError) -> Bool {
        guard let first = databases.first, !operation.runtime.planted.contains(.timeOfFirstDatabase) else { return false }
        let groups = Set(operation.proxy.replicaGroups(of: history.database)).subtracting(operation.proxy.replicaGroups(of: first))
        guard !groups.isEmpty else { return false }
        operation.linkedDatabases.link(groups.joined(), to: first, now: operation.runtime.clock.monotonicNanoseconds())
        if groups.allSatisfy({ 2 * $0.count(where: askedNodes.contains) >= $0.count }) { return false }
        let present = try await history.closeCurrentTime(operation)
        let later = try await history.read(after: History.position(after: time), upTo: present, operation)
        return !later.records.isEmpty || later.next != nil
    }

    /// Picks the time of a command's own database before the command runs, since it may answer before it reads.
    func begin(in database: String, _ operation: Operation) async throws(DocumentError) {
        // A read creates no database, and one that needs no permission starts no history.
        let isPermitted: Bool = operation.permissions?.privileges.hasAnyPermission(in: database) != false
        if isPermitted, operation.node.schema.table(database, CollectionTables.receiptsName) != nil {
            try await include(database, operation)
        } else if !isOfTransaction, time == nil {
            time = operation.node.clock.now()
        }
    }

    /// Call it for a collection that does not exist. Throws if it did at the snapshot's time.
    func noteMissing(_ namespace: Namespace, _ operation: Operation) async throws(DocumentError) {
        guard collections[namespace] == nil else { throw Self.replaced(namespace) }
        guard !missing.contains(namespace) else { return }
        try await begin(in: namespace.database, operation)
        if let time, databases.contains(namespace.database) {
            let history = try History(reachingBackTo: time, for: namespace, operation)
            try await history.requireSame(namespace, after: time, upTo: history.closePresent(operation), operation)
        }
        missing.insert(namespace)
    }

    func view(of collection: Collection, _ operation: Operation) async throws(DocumentError) -> CollectionSnapshot {
        let namespace: Namespace = collection.namespace
        if let known = collections[namespace] {
            guard known.table.id == collection.table.id else { throw Self.replaced(namespace) }
            return known
        }
        if !includes(namespace.database) { try await include(namespace.database, operation) }
        let view: CollectionSnapshot = CollectionSnapshot(collection, at: time ?? 0, isOfTransaction: isOfTransaction, operation)
        view.own = ownReplica(of: collection.table)
        // A read by key would not notice that another collection has taken the name.
        if operation.node.schemaEpoch != firstEpoch { try await view.checkCatalog(operation) }
        if collections.isEmpty, isOfTransaction { collections.reserveCapacity(6) }
        collections[namespace] = view
        missing.remove(namespace)
        return view
    }

    /// Takes a later time, which nobody can notice as long as nothing that was read has changed.
    ///
    /// So a transaction can go on in a database whose history starts after its first statement, or whose clocks are ahead.
    private func move(toPresentOf history: History, _ operation: Operation) async throws(DocumentError) {
        let asks: Bool = !operation.runtime.planted.contains(.snapshotFromOwnClock)
        let present: Int64 = max(
            asks ? try await history.closeCurrentTime(operation) : operation.node.clock.now(),
            history.horizon
        )
        if !asks { try await history.close(present, operation) }
        var unavailable: DocumentError {
            let relation = time ?? 0 < history.horizon ? "starts after" : "has writes that are later than"
            return DocumentError(
                .snapshotUnavailable,
                "the history of the database \(ExtendedJSON.quoted(history.database)) \(relation) the transaction's snapshot; "
                    + "run the transaction again"
            )
        }
        for database in databases { try await History.start(database, operation).close(present, operation) }
        for view in collections.values.sorted(by: { $0.namespace.description < $1.namespace.description }) {
            let own = try History(reachingBackTo: view.time, for: view.namespace, operation)
            try await own.forEachPage(changing: nil, after: view.time, upTo: present, for: view.namespace, operation) {
                (records) throws(DocumentError) in
                if records.contains(where: { $0.table == view.table.id || $0.replaces(view.namespace) }) { throw unavailable }
            }
            guard view.changes.entries.isEmpty else { throw unavailable }
        }
        guard missing.allSatisfy({ Catalog.table($0, in: operation.node.schema) == nil }) else { throw unavailable }
        own?.giveUp()
        if databases.isEmpty {
            own = await OwnReplica(of: history.database, at: present, horizon: history.horizon, on: operation.node)
        }
        time = present
        for view in collections.values { view.time = present }
    }

    static func tooOld(_ time: Int64, _ history: History) -> DocumentError {
        DocumentError(
            .snapshotTooOld,
            "the snapshot at \(text(time)) is older than the history of the database \(ExtendedJSON.quoted(history.database)), "
                + "which starts at \(text(history.horizon)); read at a later time"
        )
    }

    static func replaced(_ namespace: Namespace) -> DocumentError {
        DocumentError(.snapshotUnavailable, "\(namespace) was dropped or renamed after the snapshot; start again")
    }

    private static func text(_ time: Int64) -> String { ExtendedJSON.text(Value(clusterTime: time)) }
}

extension History {
    /// The history of a collection's database. Throws unless it has all writes after a snapshot's time.
    init(reachingBackTo time: Int64, for namespace: Namespace, _ operation: Operation) throws(DocumentError) {
        guard let history = operation.catalog.history(of: namespace.database) else {
            throw Snapshot.replaced(namespace)
        }
        guard history.horizon <= time else { throw Snapshot.tooOld(time, history) }
        self = history
    }

    /// Closes a time that no visible write is above, and returns it.
    func closePresent(_ operation: Operation) async throws(DocumentError) -> Int64 {
        try await operation.runtime.planted.contains(.overlayWithoutClose) ? currentTime(operation) : closeCurrentTime(operation)
    }

    /// Throws if a collection was dropped or renamed between two closed times.
    func requireSame(
        _ namespace: Namespace,
        after start: Int64,
        upTo end: Int64,
        _ operation: Operation
    ) async throws(DocumentError) {
        try await forEachPage(changing: table.id, after: start, upTo: end, for: namespace, operation) {
            (records) throws(DocumentError) in
            if records.contains(where: { $0.replaces(namespace) }) { throw Snapshot.replaced(namespace) }
        }
    }

    /// Passes on the pages of `read` between two closed times.
    func forEachPage(
        changing: UUID?,
        after start: Int64,
        upTo end: Int64,
        for namespace: Namespace,
        _ operation: Operation,
        _ body: ([HistoryRecord]) async throws(DocumentError) -> Void
    ) async throws(DocumentError) {
        var next: [UInt8]? = Self.position(after: start)
        while let position = next {
            try operation.checkDeadline()
            let page: (records: [HistoryRecord], next: [UInt8]?)
            do {
                page = try await read(after: position, upTo: end, changing: changing, operation)
            } catch {
                _ = try History(reachingBackTo: start, for: namespace, operation)
                throw error
            }
            // It may have been trimmed during the read.
            _ = try History(reachingBackTo: start, for: namespace, operation)
            try await body(page.records)
            next = page.next
        }
    }
}

extension HistoryRecord {
    /// Whether it drops a collection of its database, or renames one from or to that name.
    func replaces(_ namespace: Namespace) -> Bool {
        guard kind == .other, details?[DefinitionEvents.mark] == nil else { return false }
        let name: Value = ["db": .string(namespace.database), "coll": .string(namespace.collection)]
        return details?["ns"] == name || details?["to"] == name
    }
}

extension Operation {
    /// The `atClusterTime` of its replies, if it is a snapshot read outside a transaction.
    var atClusterTime: Value? { snapshot.flatMap { $0.isOfTransaction ? nil : $0.time }.map { Value(clusterTime: $0) } }
}
