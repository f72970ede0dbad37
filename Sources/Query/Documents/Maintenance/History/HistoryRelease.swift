// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
package import Model
internal import Node
package import Storage
internal import Synchronization

/// Lets the oldest rows of the histories give way on a full disk (docs/internals/documents.md).
final class HistoryRelease: Sendable {
    private struct State {
        /// Nil while it is stopped.
        var service: DocumentService?
        var task: Task<Bool, Never>?
        /// Whether the task has found rows that are worth removing.
        var isCutting: Bool = false
        /// After an attempt in vain: the time of the monotonic clock, and the shortage, at which another is worth it.
        var futile: (until: UInt64, shortage: Int) = (0, 0)
    }

    private let state: Mutex<State> = Mutex(State())

    func start(_ service: DocumentService) {
        state.withLock { $0.service = service }
        service.node.releaseHistories.change {
            $0 = { [weak self] shortage, isUrgent in
                guard let self, begin(freeing: shortage) != nil else { return false }
                return isUrgent || state.withLock { $0.isCutting }
            }
        }
    }

    func stop() {
        let task: Task<Bool, Never>? = state.withLock { state in
            state.service = nil
            return state.task
        }
        task?.cancel()
    }

    /// Frees about so many bytes, as far as the histories have them. Returns whether any have gone.
    func free(_ shortage: Int) async -> Bool { await begin(freeing: shortage, isRequested: true)?.value ?? false }

    private func begin(freeing shortage: Int, isRequested: Bool = false) -> Task<Bool, Never>? {
        state.withLock { state in
            if let task = state.task { return task }
            guard let service = state.service else { return nil }
            let sizeMin: Int = Self.sizeMin(service)
            state.futile.shortage = min(state.futile.shortage, shortage + sizeMin)
            guard isRequested || shortage >= state.futile.shortage || service.clock.monotonicNanoseconds() >= state.futile.until
            else {
                return nil
            }
            state.task = Task(executorPreference: service.node.shards[0].executor) { [self] in
                let hasFreed: Bool = await release(shortage, service)
                self.state.withLock { state in
                    (state.task, state.isCutting) = (nil, false)
                    state.futile = hasFreed ? (0, 0) : (service.clock.monotonicNanoseconds() + 1_000_000_000, shortage + sizeMin)
                }
                return hasFreed
            }
            return state.task
        }
    }

    /// Fewer bytes would not be worth the streams that their removal ends.
    private static func sizeMin(_ service: DocumentService) -> Int {
        min(service.node.files.diskAccount.deletionReserve / 16, 1 << 20)
    }

    private func release(_ shortage: Int, _ service: DocumentService) async -> Bool {
        let account: DiskAccount = service.node.files.diskAccount
        let before: Int = await service.historySize()
        guard before >= Self.sizeMin(service) else { return false }
        state.withLock { $0.isCutting = true }
        do throws(DocumentError) {
            try await HistoryTrim.removeDroppedCollections(room: -1, service)
            let left: Int = await service.historySize()
            let wanted: Int = shortage + min(account.deletionReserve / 4, 64 << 20) - (before - left)
            // The rows that stay are written anew, so a smaller cut would cost much and gain little.
            guard wanted > 0 else { return true }
            if try await Self.cut(max(wanted, left / 4), service) { return true }
            // Without rows that stay, the compaction needs no room.
            return try await Self.cut(.max, service) || left < before
        } catch {
            HistoryTrim.report(error, service)
            return false
        }
    }

    /// Advances the horizons, the largest history's first, and removes the rows below them. Returns whether that has succeeded.
    private static func cut(_ size: Int, _ service: DocumentService) async throws(DocumentError) -> Bool {
        let node: Node = service.node
        let tables: [TableSchema] = service.historyTables
        // Only files tell how old their bytes are.
        _ = await withUnsafeContinuation { done in node.flush(tables.map(\.storageID)) { done.resume(returning: $0) } }
        let usage: DiskUsage = await DiskUsage(of: node, only: tables)
        var (rest, cuts): (Int, [(database: String, horizon: Int64)]) = (size, [])
        // A tiny history beside a large one would gain nothing for the streams that its cut ends.
        let least: Int = min(sizeMin(service), (tables.map(usage.size(of:)).max() ?? 0) / 16)
        for table in tables.sorted(by: { usage.size(of: $0) > usage.size(of: $1) }) where rest > 0 && usage.size(of: table) > least
        {
            guard !table.isStoppingHistory else { continue }
            // One that is not complete yet has no horizon to advance.
            let history: History = try await History.start(table.keyspace, Operation(service))
            let floor: Int64 = HistoryTrim.horizon(of: history, keeping: max(usage.size(of: table) - rest, 0), usage)
            cuts.append((history.database, try await HistoryTrim.advance(history, to: floor, service)))
            rest -= usage.size(of: table)
        }
        guard !cuts.isEmpty else { return false }
        let names: String = cuts.map { ExtendedJSON.quoted($0.database) }.joined(separator: ", ")
        service.settings.notice("The disk is full, so the oldest records give way in the history of \(names)")
        // No row may disappear before all nodes know of the horizon above it.
        if !node.proxy.isAlone { await node.shards[0].executor.pause(nanoseconds: HistoryTrim.interval(service)) }
        guard !Task.isCancelled else { return false }
        for (database, horizon) in cuts { try await HistoryTrim.hide(below: horizon, in: database, service) }
        let ids: [UUID] = cuts.compactMap { History($0.database, in: node.schema)?.table.storageID }
        return await withUnsafeContinuation { done in node.compact(ids) { done.resume(returning: $0 == nil) } }
    }
}

extension DocumentService {
    /// The bytes of the histories on this node, with the dropped collections that they keep.
    package func historySize() async -> Int {
        let tables: [TableSchema] = historyTables + node.schema.tables.filter { $0.retirementTime != nil }
        let usage: DiskUsage = await DiskUsage(of: node, only: tables)
        return tables.reduce(0) { $0 + usage.size(of: $1) }
    }

    /// `Node.compactFully`. The histories give way if it lacks the room, or if they alone keep the disk full afterwards.
    package func compactFully(_ tables: [UUID]) async -> StorageError? {
        func compact() async -> StorageError? {
            await withUnsafeContinuation { done in node.compactFully(tables) { done.resume(returning: $0) } }
        }
        let account: DiskAccount = node.files.diskAccount
        func measure() async -> Int {
            await withUnsafeContinuation { done in node.environment.background.execute { done.resume(returning: account.measure()) }
            }
        }
        var error: StorageError? = await compact()
        // Each round removes at least a quarter, so little is left after these.
        for _ in 0..<16 where error?.isOfFullDisk == true {
            guard await indexMaintenance.historyRelease.free(account.historyShortage(of: measure())) else { break }
            error = await compact()
        }
        guard error == nil, node.tasks.admissions.contains(where: \.isDiskFull) else { return error }
        if case let shortage = account.shortage(of: await measure()), shortage > 0, await historySize() >= shortage {
            _ = await indexMaintenance.historyRelease.free(shortage)
        }
        return nil
    }
}
