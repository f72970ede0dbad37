// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Model
internal import Node
internal import Synchronization

/// Drops abandoned temporary collections, writes the events of interrupted drops and renames, and rebuilds indexes after a change of ICU.
///
/// It also settles `ProvisionalDefinitions`, and runs each `SearchRebuild` and `FulltextRebuild`. It runs only while there is such work.
final class CatalogMaintenance: Sendable {
    private struct State {
        var task: Task<Void, Never>?
        var isStopped: Bool = false
        var hasFailed: Bool = false
        /// The lines that were logged, so that each round does not repeat them.
        var logged: Set<String> = []
        /// Since when each table's `FulltextRebuild` is known to have swapped its indexes, in monotonic nanoseconds.
        var swapTimes: [UUID: UInt64] = [:]
    }

    /// The nanoseconds between two rounds.
    private static let interval: UInt64 = 2_000_000_000

    private let state: Mutex<State> = Mutex(State())

    /// Whether it is stopped, or its last round failed.
    var isStalled: Bool { state.withLock { $0.isStopped || $0.hasFailed } }

    /// Starts the rounds, if there is work and they are not running.
    func wake(_ service: DocumentService) {
        guard state.withLock({ $0.task == nil }), Self.hasWork(service) else { return }
        state.withLock { state in
            guard state.task == nil, !state.isStopped else { return }
            state.task = Task(executorPreference: service.node.shards[0].executor) { [self] in
                while !Task.isCancelled {
                    await runRound(service)
                    guard Self.hasWork(service) else { break }
                    await Operation(service).pause(Self.interval)
                }
                self.state.withLock { $0 = State(isStopped: $0.isStopped) }
            }
        }
    }

    func stop() {
        let task: Task<Void, Never>? = state.withLock { state in
            state.isStopped = true
            return state.task
        }
        task?.cancel()
    }

    private static func hasWork(_ service: DocumentService) -> Bool {
        !service.temporaries.abandoned(in: service.node.schema).isEmpty || !CollationRebuild.pending(service).isEmpty
            || !CatalogEvents.unfinished(service.catalog).isEmpty || !SearchRebuild.pending(service).isEmpty
            || !service.transactions.definitions.tables(on: service.node).isEmpty || !FulltextRebuild.pending(service).isEmpty
    }

    private func runRound(_ service: DocumentService) async {
        var hasFailed: Bool = false
        func log(_ line: String) {
            if state.withLock({ $0.logged.insert(line).inserted }) { service.settings.notice(line) }
        }
        func attempt(_ action: String, _ body: () async throws(DocumentError) -> Void) async {
            guard !Task.isCancelled else { return }
            do throws(DocumentError) {
                try await body()
            } catch {
                guard error.code != .interrupted, error.code != .queryPlanKilled else { return }
                hasFailed = true
                log("Cannot \(action) yet, and will retry: \(error.shortMessage)")
            }
        }
        for table in service.temporaries.abandoned(in: service.node.schema) {
            // Its command may have just renamed it.
            guard service.node.schema.table(table.keyspace, table.name) != nil else { continue }
            let name: String = ExtendedJSON.quoted(table.qualifiedName)
            await attempt("drop \(name)") { () async throws(DocumentError) in
                try await service.catalog.change { schema in
                    // A rename that timed out may have been applied meanwhile.
                    schema.table(table.keyspace, table.name).map { Catalog.dropping($0, in: schema) } ?? []
                }
                log("Dropped \(name), the temporary collection of an interrupted command")
            }
        }
        for database in CatalogEvents.unfinished(service.catalog) {
            await attempt("write the events of catalog changes in \(ExtendedJSON.quoted(database))") {
                () async throws(DocumentError) in
                try await CatalogEvents.finish(in: database, service.catalog)
            }
        }
        for table in service.transactions.definitions.tables(on: service.node) {
            await attempt("settle a transaction's definition of \(ExtendedJSON.quoted(table.qualifiedName))") {
                () async throws(DocumentError) in
                try await ProvisionalDefinitions.settleIfEnded(table, Operation(service))
            }
        }
        let rebuilds: [CollationRebuild] = CollationRebuild.pending(service)
        // All votes come first, so that other nodes need not wait for this node's long builds.
        for rebuild in rebuilds {
            for problem in rebuild.problems where !problem.hasDuplicates { log(problem.text) }
            await attempt("rebuild the indexes of \(rebuild.name)") { () async throws(DocumentError) in try await rebuild.vote() }
        }
        for rebuild in rebuilds {
            await attempt("rebuild the indexes of \(rebuild.name)") { () async throws(DocumentError) in
                try await rebuild.run(log: log)
            }
        }
        state.withLock { $0.hasFailed = hasFailed }
        // No write waits for these, so their failures stall none.
        for rebuild in SearchRebuild.pending(service) {
            await attempt("rebuild the search indexes of \(rebuild.name)") { () async throws(DocumentError) in
                try await rebuild.run(log: log)
            }
        }
        for rebuild in FulltextRebuild.pending(service) {
            let dropsReplaced: Bool = isRetirementOver(of: rebuild, now: service.clock.monotonicNanoseconds())
            await attempt("rebuild the full-text indexes of \(rebuild.name)") { () async throws(DocumentError) in
                try await rebuild.run(dropsReplaced: dropsReplaced, log: log)
            }
        }
    }

    private func isRetirementOver(of rebuild: FulltextRebuild, now: UInt64) -> Bool {
        state.withLock { state in
            let start: UInt64 = state.swapTimes[rebuild.table.id] ?? now
            state.swapTimes[rebuild.table.id] = rebuild.isSwapped ? start : nil
            return rebuild.isSwapped && (now - start) / 1_000_000_000 >= SearchRebuild.retirementTime
        }
    }
}
