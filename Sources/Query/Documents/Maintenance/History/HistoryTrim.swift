// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage
internal import Synchronization

/// Bounds the histories by age and size (docs/internals/documents.md).
///
/// A *step* is a schema change that advances a history's horizon, and hides the rows below its previous one.
final class HistoryTrim: Sendable {
    /// A history's definition, and since when this node has known it, on the monotonic clock.
    private struct Sighting {
        let definition: [UInt8]?
        let since: UInt64
    }

    private struct State {
        /// Nil while it is stopped.
        var service: DocumentService?
        var pass: Task<Void, Never>?
        /// By table id.
        var sightings: [UUID: Sighting] = [:]
    }

    /// The most histories in one schema change, whose size is limited.
    private static let batchMax: Int = 256

    private let state: Mutex<State> = Mutex(State())

    func start(_ service: DocumentService) {
        state.withLock { $0.service = service }
        if service.settings.keepsAllHistories { startPass() } else { schedule(service) }
    }

    func stop() {
        let pass: Task<Void, Never>? = state.withLock { state in
            state.service = nil
            return state.pass
        }
        pass?.cancel()
    }

    /// The nanoseconds between two passes, and the least between two steps: time for every node to learn a horizon.
    static func interval(_ service: DocumentService) -> UInt64 { min(service.settings.historyRetention, 60_000_000_000) }

    private func schedule(_ service: DocumentService) {
        service.node.environment.background.schedule(after: Self.interval(service)) { [weak self] in self?.startPass() }
    }

    private func startPass() {
        state.withLock { state in
            guard state.pass == nil, let service = state.service else { return }
            state.pass = Task(executorPreference: service.node.shards[0].executor) { [self] in
                await runPass(service)
                self.state.withLock { $0.pass = nil }
                if !Task.isCancelled { schedule(service) }
            }
        }
    }

    private func runPass(_ service: DocumentService) async {
        if service.node.proxy.isFirstLiveNode {
            await attempt(service) { () async throws(DocumentError) in try await service.catalog.upgradeHistories() }
            await attempt(service) { () async throws(DocumentError) in try await service.endUnusedRecordings() }
            for database in Self.databasesLackingHistory(service) where !Task.isCancelled {
                await attempt(service) { () async throws(DocumentError) in _ = try await History.start(database, Operation(service))
                }
            }
        }
        let (node, tables): (Node, [TableSchema]) = (service.node, service.historyTables)
        let ages: [UUID: UInt64] = note(tables, at: service.clock.monotonicNanoseconds())
        guard !tables.isEmpty else { return }
        let usage: DiskUsage = await DiskUsage(of: node, only: tables)
        let histories: [History] = tables.compactMap { History($0.keyspace, in: node.schema) }
        let limit: Int = service.historySpace ?? .max
        let isFull: Bool = tables.reduce(0) { $0 + usage.size(of: $1) } > limit
        await attempt(service) { () async throws(DocumentError) in
            try await Self.removeDroppedCollections(room: limit - tables.reduce(0) { $0 + usage.size(of: $1) }, service)
        }
        let cut: (table: UUID, time: Int64)? = isFull ? Self.cut(histories, usage, limit: limit) : nil
        var steps: [(old: TableSchema, edits: [SchemaEdit])] = []
        for table in tables where steps.count < Self.batchMax && !Task.isCancelled {
            guard let age = ages[table.id], age >= Self.interval(service) else { continue }
            let floor: Int64? = cut?.table == table.id ? cut?.time : nil
            await attempt(service) { () async throws(DocumentError) in
                guard let history = History(table.keyspace, in: node.schema) else {
                    // Its start was interrupted, or writes may have been lost.
                    guard node.proxy.isFirstLiveNode, node.schema.table(id: table.id) != nil else { return }
                    _ = try await History.start(table.keyspace, Operation(service))
                    return
                }
                let isDue: Bool = node.proxy.isFirstLiveNode && age >= service.settings.historyRetention / HistoryMarks.count
                let isUrgent: Bool = floor != nil || isFull && table.hiddenTime < history.horizon - 1
                guard isDue || isUrgent, history.table.collection == table.collection else { return }
                steps.append((table, try await Self.step(history, age: age, floor: floor, service)))
            }
        }
        if !steps.isEmpty {
            await attempt(service) { () async throws(DocumentError) in try await Self.apply(steps, service) }
            _ = note(service.historyTables, at: service.clock.monotonicNanoseconds())
        }
        await compact(usage, service)
    }

    /// The databases that were created before `document_history` was set to `always`.
    private static func databasesLackingHistory(_ service: DocumentService) -> [String] {
        guard service.settings.keepsAllHistories else { return [] }
        let schema = service.node.schema
        return ChangeLog(database: nil).followedDatabases(in: schema).filter {
            $0 != History.markDatabase && TrackedKeyspace($0, in: schema) == nil
        }
    }

    /// Returns for how many nanoseconds each table has had its definition, at least.
    private func note(_ tables: [TableSchema], at now: UInt64) -> [UUID: UInt64] {
        state.withLock { state in
            var sightings: [UUID: Sighting] = [:]
            for table in tables {
                let known: Sighting? = state.sightings[table.id].flatMap { $0.definition == table.collection ? $0 : nil }
                sightings[table.id] = known ?? Sighting(definition: table.collection, since: now)
            }
            state.sightings = sightings
            return sightings.mapValues { now - $0.since }
        }
    }

    private func attempt(_ service: DocumentService, _ body: () async throws(DocumentError) -> Void) async {
        do throws(DocumentError) {
            try await body()
        } catch {
            Self.report(error, service)
        }
    }

    static func report(_ error: DocumentError, _ service: DocumentService) {
        guard !error.isTransient, error.code != .interrupted, error.code != .queryPlanKilled else { return }
        service.settings.notice("Cannot trim the history of documents yet, and will retry: \(error.shortMessage)")
    }

    /// Removes the dropped collections that no record needs, and the largest ones while they take more than `room` bytes.
    static func removeDroppedCollections(room: Int, _ service: DocumentService) async throws(DocumentError) {
        let schema = service.node.schema
        let kept = schema.tables.filter { $0.retirementTime != nil }
        guard !kept.isEmpty else { return }
        let usage = await DiskUsage(of: service.node, only: kept)
        var room = service.node.tasks.admissions.contains(where: \.isDiskFull) ? -1 : room
        var due = kept.sorted { usage.size(of: $0) < usage.size(of: $1) }.filter { table in
            guard let history = History(table.keyspace, in: schema), history.horizon < table.retirementTime ?? 0 else {
                return true
            }
            room -= usage.size(of: table)
            return room < 0
        }
        let leaving = Set(due.map(\.id))
        due += DroppedCollections.surplus(among: kept.filter { !leaving.contains($0.id) }, memory: service.node.options.memory)
        guard !due.isEmpty else { return }
        try await service.catalog.commit { [due] schema in DroppedCollections.removing(due.compactMap { schema.table(id: $0.id) }) }
    }

    /// The horizon for the largest history with which all fit into three quarters of the limit; nil if they do already.
    private static func cut(_ histories: [History], _ usage: DiskUsage, limit: Int) -> (table: UUID, time: Int64)? {
        let sizes: [(history: History, size: Int)] = histories.map { ($0, usage.size(of: $0.table, after: $0.horizon)) }
        let excess: Int = sizes.reduce(0) { $0 + $1.size } - limit / 4 * 3
        guard excess > limit / 16, let largest = sizes.max(by: { $0.size < $1.size }) else { return nil }
        return (largest.history.table.id, horizon(of: largest.history, keeping: max(largest.size - excess, 0), usage))
    }

    /// The earliest horizon above which a history has at most so many bytes.
    static func horizon(of history: History, keeping size: Int, _ usage: DiskUsage) -> Int64 {
        var (early, late): (Int64, Int64) = (history.horizon, .max)
        while late - early > 1 {
            let middle: Int64 = early + (late - early) / 2
            if usage.size(of: history.table, after: middle) <= size { late = middle } else { early = middle }
        }
        return late
    }

    /// Moves the horizon towards a time, between two steps. Returns the new one.
    static func advance(_ history: History, to time: Int64, _ service: DocumentService) async throws(DocumentError) -> Int64 {
        let horizon: Int64 = min(time + (time < .max ? 1 : 0), try await closePresent(of: history, Operation(service)))
        try await service.catalog.change { schema in
            guard let current = History(history.database, in: schema), current.table.id == history.table.id,
                current.horizon < horizon
            else { return [] }
            return [.putTable(HistoryMarks(current.table).stored(in: current.table, horizon: horizon))]
        }
        return horizon
    }

    /// Lets compactions remove the rows below a horizon that all nodes know.
    static func hide(below horizon: Int64, in database: String, _ service: DocumentService) async throws(DocumentError) {
        try await service.catalog.change { schema in
            guard let current = History(database, in: schema), current.horizon >= horizon, current.table.hiddenTime < horizon - 1
            else { return [] }
            return [.putTable(current.table.hiding(upTo: horizon - 1))]
        }
    }

    /// Every later write is above the time that it returns, even if the wall clock goes back.
    private static func closePresent(of history: History, _ operation: Operation) async throws(DocumentError) -> Int64 {
        let now: Int64 = max(history.horizon, try await history.currentTime(operation))
        try await history.close(now, operation)
        return now
    }

    /// The edits of one step.
    ///
    /// `age` is the nanoseconds since the last step, and `floor` the horizon that the size limit asks for.
    private static func step(
        _ history: History,
        age: UInt64,
        floor: Int64?,
        _ service: DocumentService
    ) async throws(DocumentError) -> [SchemaEdit] {
        let operation: Operation = Operation(service)
        let now: Int64 = try await closePresent(of: history, operation)
        var marks: HistoryMarks = HistoryMarks(history.table)
        let expired: Int64? = marks.add(now, after: age, retention: service.settings.historyRetention)
        if expired != nil, try await isUnused(history, upTo: now, operation) {
            return [TrackedKeyspace.locksName, TrackedKeyspace.historyName].map { .dropTable(keyspace: history.database, name: $0) }
        }
        let horizon: Int64 = max(history.horizon, expired ?? 0, min(floor ?? 0, now))
        return [.putTable(marks.stored(in: history.table, horizon: horizon).hiding(upTo: history.horizon - 1))]
    }

    /// Whether a database has no collection, and no write that a change stream could still ask for.
    private static func isUnused(_ history: History, upTo now: Int64, _ operation: Operation) async throws(DocumentError) -> Bool {
        let schema: Schema = operation.node.schema
        // A stream over all databases would not notice that this one is gone.
        let start: Int64 = min(history.horizon, History(History.markDatabase, in: schema)?.horizon ?? .max)
        guard history.database != History.markDatabase, start >= history.table.hiddenTime,
            !Catalog.hasCollections(history.database, in: schema), DroppedCollections.kept(in: history.database, schema).isEmpty
        else { return false }
        let page = try await history.read(after: History.position(after: start), upTo: now, operation)
        return page.records.isEmpty && page.next == nil
    }

    private static func apply(
        _ steps: [(old: TableSchema, edits: [SchemaEdit])],
        _ service: DocumentService
    ) async throws(DocumentError) {
        try await service.catalog.change { schema in
            steps.flatMap { (old, edits) -> [SchemaEdit] in
                // Another node may have taken a step, or a client may have created a collection.
                guard let current = schema.table(id: old.id), current.collection == old.collection,
                    current.keepsDeltas == old.keepsDeltas
                else { return [] }
                if case .dropTable = edits.first, Catalog.hasCollections(old.keyspace, in: schema) { return [] }
                return edits
            }
        }
    }

    /// Compacts the histories of which a fifth is hidden: without new writes, no strategy would.
    private func compact(_ usage: DiskUsage, _ service: DocumentService) async {
        for table in service.historyTables where !Task.isCancelled {
            let size: Int = usage.size(of: table)
            guard size - usage.size(of: table, after: table.hiddenTime) > size / 5 else { continue }
            // The store reports a failure, and the next pass tries again.
            await withUnsafeContinuation { continuation in service.node.compact([table.storageID]) { _ in continuation.resume() } }
        }
    }
}

extension TableSchema {
    /// The time up to which compactions remove the rows of a history.
    fileprivate var hiddenTime: Int64 { droppedColumns.first?.droppedTime ?? 0 }

    /// A row of a history has one cell and no liveness, so it goes with that cell, as if the column had been dropped.
    fileprivate func hiding(upTo time: Int64) -> TableSchema {
        let column: UInt32 = CollectionTables.documentColumn
        return changing(droppedColumns: [DroppedColumn(name: "doc", type: .blob, kind: .regular, droppedTime: time, id: column)])
    }
}
