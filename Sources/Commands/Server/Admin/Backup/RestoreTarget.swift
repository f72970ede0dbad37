// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import BSON
import CQL
import CQLProtocol
internal import Cluster
internal import ControlPlane
internal import Documents
internal import Environment
import Model
internal import Node
internal import TextFormat

/// The cluster that a backup or snapshot is restored into: the steps that both have in common.
extension AdminContext {
    private var members: [NodeRecord] { node.coordinator?.view.nodes.filter { $0.state.ownsTokens } ?? [] }

    var replicationFit: ReplicationFit {
        let dataCenters: [String] = members.isEmpty ? [system.dataCenter] : members.map(\.location.dataCenter)
        let counts = Dictionary(dataCenters.map { ($0, 1) }, uniquingKeysWith: +)
        let automatic = node.proxy.isEnabled(.automaticReplication) ? node.proxy.automaticReplication : nil
        return ReplicationFit(nodes: counts, automatic: automatic)
    }

    func newID() -> UUID { UUID(random: node.environment.random.next(), node.environment.random.next()) }

    /// Plans with `add`, and adds the hidden tables that new collections need.
    func restorePlan(into schema: Schema, reusesIDs: Bool = true, _ add: (inout RestorePlan) -> Void) -> RestorePlan {
        var plan: RestorePlan = RestorePlan(into: schema, reusesIDs: reusesIDs, newID: newID)
        add(&plan)
        for table in CollectionTables.missingTables(in: plan.schema, newID: newID) { plan.apply(.putTable(table)) }
        return plan
    }

    /// What the plan says about access to a restored table, and about the later definitions that it loses.
    func details(of table: TableSchema, savedAs saved: TableSchema, grants: ViewGrants) -> [String] {
        let schema = node.schema
        let replaced = grants.replaces ? schema.table(saved.keyspace, saved.name) : nil
        let lost = replaced.map { losses(of: $0, becoming: saved.replacing(table.userTypes), in: grants.saved) } ?? []
        let masked = table.columns.filter { table.masks.byColumn[$0.id] != nil }.map(\.name)
        let details = PlannedRestore.details(["masks on": masked, PlannedRestore.loses: lost])
        var roles = schema.roles.all
        let ended = grants.endLater(on: saved, of: &roles)
        guard ended.isEmpty else { return details + ended }
        if schema.table(id: saved.id)?.isDroppedCollection == false || schema.roles.all.allSatisfy(\.isSuperuser) { return details }
        guard replaced == nil else { return details + ["keeps its present grants"] }
        return details + ["grants that ended with a drop must be given again, unless this plan lists them"]
    }

    /// What was added to a definition, changed in it or removed from it since it was saved.
    private func losses(of present: TableSchema, becoming saved: TableSchema, in source: Schema) -> [String] {
        let found = Self.parts(of: present, in: node.schema)
        let kept = Self.parts(of: saved, in: source)
        var lost = Array(found.filter { kept[$0.key] != $0.value }.keys)
        if !present.isDocumentView {
            lost += kept.keys.filter { found[$0] == nil }.map { "the removal of \($0)" }
            // Nothing counts the rows of a collection that a saved view replaces.
            if saved.isDocumentView { lost.append("all its documents") }
        }
        let altered = present.userTypes.filter { type in saved.userTypes.contains { $0.name == type.name && $0 != type } }
        return (lost + altered.map { "the present fields of the type \($0.name)" }).sorted()
    }

    /// Equal for indexes of one definition.
    private struct DefinedIndex: Hashable {
        let schema: IndexSchema

        static func == (left: Self, right: Self) -> Bool { left.schema.isDefined(as: right.schema) }

        func hash(into hasher: inout Hasher) { hasher.combine(schema.definition?.count) }
    }

    /// The parts of a table's definition, by what a plan calls them.
    private static func parts(of table: TableSchema, in schema: Schema) -> [String: AnyHashable] {
        var parts: [String: AnyHashable] = [:]
        guard let options = table.collection else {
            for column in table.statics + table.regulars { parts["the column \(column.name)"] = column.type.description }
            parts["its present primary key"] = [table.partitionKey, table.clustering].map { columns in
                columns.map { "\($0.name) \($0.type) \($0.isDescending)" }
            }
            for index in table.declaredIndexes {
                let column = table.column(id: index.column)?.name
                parts["the index \(index.name)"] =
                    [column, index.part, index.implementation, index.declaredOptions] as [AnyHashable]
            }
            if let view = table.view { parts["its present WHERE clause"] = view.namedConditions(in: schema) }
            for (name, value) in table.options.all where name != "extensions" { parts["the option \(name)"] = value }
            return parts
        }
        for index in CollectionTables.renewingCollations(of: table).indexes where !index.isImplied {
            if let title = CollectionTables.title(of: index) { parts["the \(title)"] = DefinedIndex(schema: index) }
        }
        parts["its present options"] = options
        return parts
    }

    /// Why rows cannot be written to a majority of the replicas of these keyspaces.
    func obstacles(toWriting keyspaces: Set<String>, in schema: Schema) -> [String] {
        guard !keyspaces.isEmpty else { return [] }
        var obstacles = isDrained ? ["this node is drained; restart it"] : []
        for keyspace in keyspaces.sorted().compactMap({ schema.keyspaces[$0] }) {
            if !replicationFit.hasQuorum(keyspace.replication) {
                let factors = ReplicationFit.text(keyspace.replication)
                obstacles.append("\(keyspace.name) has too few nodes for its replication \(factors); alter it")
                continue
            }
            obstacles += missingNodes(for: node.proxy.automaticReplication.fitted(keyspace.replication)).map {
                "the node \($0.address) is down, and \(keyspace.name) needs it for a majority of its replicas; start or remove it"
            }
        }
        return obstacles
    }

    /// The nodes that are down, in the ranges that therefore lack a majority. The keyspace need not exist yet.
    private func missingNodes(for replication: [String: String]) -> [NodeRecord] {
        guard let coordinator = node.coordinator, let strategy = ReplicationStrategy(options: replication) else { return [] }
        let view = coordinator.view
        let down = members.filter { $0.id != view.local && !coordinator.peers.isReachable($0.id) }
        guard !down.isEmpty else { return [] }
        let lost = ReplicaMap(strategy, nodes: view.nodes, local: view.local).ranges.map(\.replicas.natural)
            .filter { Set($0).subtracting(down.map(\.id)).count <= strategy.factor / 2 }
        return down.filter { lost.joined().contains($0.id) }
    }

    /// The warning for a keyspace whose rows only a majority of the replicas has confirmed.
    static func repairWarning(for keyspace: String) -> String {
        "some replicas of \(keyspace) missed rows, and hints may not hold them all; "
            + "run \(ShellWords.cited("tholos admin repair", [keyspace])) on each node that was down, once it is back"
    }

    /// Applies edits as one schema change, and tells clients of new objects.
    func restoreSchema(_ edits: @escaping @Sendable (Schema) throws -> [SchemaEdit]) async throws {
        let old: Schema = node.schema
        let new = try await completion { node.changeSchema(edits, done: $0) }.mapError { RestoreError.cause(of: $0) }.get()
        let applied = old.edits(toBecome: new, keeping: SchemaText.systemKeyspaces)
        clients.tell(SchemaNotice.notices(of: applied, after: old), to: SchemaAudience(before: old, after: new))
    }

    /// Applies edits as one schema change, and puts its events and those of the restore into the histories.
    func restoreSchema(notingRestores plan: @escaping @Sendable (Schema) throws -> ([SchemaEdit], [RestoreEvent])) async throws {
        try await restoreSchema { schema in
            var (edits, events) = try plan(schema)
            // Restored rows are in no record, so a higher `nextIndexID` tells the nodes to repair before they read only their own.
            for table in events.lazy.filter({ $0.kind != .replaced }).map(\.table) where table.collection != nil {
                let index: Int? = edits.lastIndex { if case .putTable(let other) = $0 { other.id == table.id } else { false } }
                if let index, case .putTable(let new) = edits[index] {
                    edits[index] = .putTable(new.changing(nextIndexID: new.nextIndexID + 1))
                } else if let current = schema.table(id: table.id) {
                    edits.append(.putTable(current.changing(nextIndexID: current.nextIndexID + 1)))
                }
            }
            return self.documents.adding(events, to: edits, in: schema)
        }
        await documents.writeCatalogEvents()
    }

    /// Makes change streams and snapshot reads of these tables fail: restored rows are in no history.
    func noteMerge(into tables: [TableSchema]) async throws {
        let events = tables.filter { TrackedKeyspace($0.keyspace, in: node.schema) != nil }.compactMap { RestoreEvent($0, .merged) }
        if !events.isEmpty { try await restoreSchema(notingRestores: { _ in ([], events) }) }
    }

    /// Waits up to half a minute for the builds of some materialized views, and returns those that go on.
    func awaitBuilds(of views: [TableSchema]) async -> [TableSchema] {
        func isBuilt(_ view: TableSchema) -> Bool {
            guard node.viewBuilder.progress(of: view).isBuilt else { return false }
            guard let coordinator = node.coordinator else { return true }
            return members.filter { $0.id != coordinator.view.local && coordinator.peers.isReachable($0.id) }
                .allSatisfy { coordinator.peers.hasBuilt(view, on: $0.id) == true }
        }
        for _ in 0..<600 where !views.allSatisfy(isBuilt) { await wait(milliseconds: 50) }
        return views.filter { !isBuilt($0) }
    }

    /// Rebuilds the unique indexes of restored collections, and returns those that had to be dropped.
    ///
    /// - Parameter name: what messages call a staging table.
    func rebuildUniqueIndexes(of tables: [TableSchema], named name: String? = nil) async throws -> [String] {
        var violations: [String] = []
        for table in tables where table.collection != nil {
            do throws(DocumentError) {
                try await documents.rebuildClaims(of: table.id, all: true)
            } catch {
                let text: String = "\(name ?? table.qualifiedName): \(error.message)"
                guard error.code == .duplicateKey else { throw AdminFailure(.failed, text) }
                violations.append(text)
            }
        }
        return violations
    }
}

extension AdminFailure {
    init(_ error: any Error) { self = error as? AdminFailure ?? AdminFailure(.failed, "\(error)") }
}
