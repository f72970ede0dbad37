// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Environment
internal import Model
internal import Node

/// What one schema statement must do before and after its change for tables with `cdc` or `transactional_mode`.
struct SchemaTracking: Sendable {
    private struct Findings: Sendable {
        var keyspaceWithoutHistory: String?
        var keyspaceWithEvents: String?
        /// An existing table that becomes tracked.
        var converted: TableSchema?
    }

    private let node: Node
    /// Those of the last plan.
    private let findings: Collected<Findings> = Collected(Findings())

    init(_ node: Node) { self.node = node }

    /// Set if nothing was changed, since this keyspace needs a history first.
    var keyspaceWithoutHistory: String? { findings.value.keyspaceWithoutHistory }

    /// The edits to make for those of a plan.
    func completing(_ edits: [SchemaEdit], in schema: Schema) -> [SchemaEdit] {
        var found: Findings = Findings()
        defer { findings.change { $0 = found } }
        guard let recorder = node.changeRecorder else { return edits }
        for case .putTable(let table) in edits where table.options.isTracked {
            let old: TableSchema? = schema.table(id: table.id).flatMap { $0.isHiddenFromCQL ? nil : $0 }
            guard old?.options.isTracked != true else { continue }
            guard recorder.hasHistory(table.keyspace, in: schema) else {
                found.keyspaceWithoutHistory = table.keyspace
                return []
            }
            if old != nil { found.converted = table }
        }
        let all: [SchemaEdit] = recorder.addingEvents(to: edits, in: schema, of: node)
        if all.count > edits.count, case .putTable(let locks)? = all.last { found.keyspaceWithEvents = locks.keyspace }
        return all
    }

    func startHistory(of keyspace: String, done: @escaping @Sendable (CQLError?) -> Void) {
        Task(executorPreference: node.shards[0].executor) {
            let failure: String? = await node.changeRecorder?.startHistory(keyspace, of: node)
            done(failure.map { .configuration("cannot prepare keyspace \(keyspace) for cdc or transactional_mode: \($0)") })
        }
    }

    /// Call it when the change is made. `done` gets warnings for the client.
    ///
    /// - Parameter table: `SchemaPlan.trackedTable`. A node that has dropped out during its change goes on with plain writes.
    func finish(confirming table: TableSchema?, done: @escaping @Sendable (Result<[String], CQLError>) -> Void) {
        settle { warnings in
            guard let table, let control = node.control else { return done(.success(warnings)) }
            control.awaitTracking(of: table) { lagging, isCertain in
                guard let lagging else { return done(.success(warnings)) }
                let text =
                    "\(table.qualifiedName) was altered, but a node has not confirmed that (\(lagging)), and writes through it may"
                    + " bypass cdc and transactional_mode; start that node or use removenode, then repeat the statement"
                done(isCertain ? .failure(.configuration(text)) : .success(warnings + [text]))
            }
        }
    }

    /// Settles the writes from before the change, and writes its events.
    private func settle(done: @escaping @Sendable ([String]) -> Void) {
        let found: Findings = findings.value
        guard found.keyspaceWithEvents != nil || found.converted != nil else { return done([]) }
        Task(executorPreference: node.shards[0].executor) {
            var warnings: [String] = []
            if let table = found.converted {
                do throws(ProxyError) {
                    try await node.proxy.settleWrites(to: table)
                } catch {
                    warnings.append(
                        "Earlier conditional writes to \(table.qualifiedName) may still take effect untracked: \(error)"
                    )
                }
            }
            if let keyspace = found.keyspaceWithEvents { await node.changeRecorder?.writeEvents(in: keyspace, of: node) }
            done(warnings)
        }
    }
}
