// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import BSON
import CQL
import CQLProtocol
internal import Cluster
internal import Documents
internal import Environment
import Model
internal import Node

/// The cluster that a backup or snapshot is restored into: the steps that both have in common.
struct RestoreTarget: Sendable {
    let context: AdminContext

    private var node: Node { context.node }
    private var members: [NodeRecord] { node.coordinator?.view.nodes.filter { $0.state.ownsTokens } ?? [] }

    var fit: ReplicationFit {
        let dataCenters: [String] = members.isEmpty ? [context.system.dataCenter] : members.map(\.location.dataCenter)
        return ReplicationFit(nodes: Dictionary(dataCenters.map { ($0, 1) }, uniquingKeysWith: +))
    }

    /// Plans with `add`, and adds the hidden tables that new collections need.
    func plan(into schema: Schema, _ add: (inout RestorePlan) -> Void) -> RestorePlan {
        let newID: () -> UUID = { [random = node.environment.random] in UUID(random: random.next(), random.next()) }
        var plan: RestorePlan = RestorePlan(into: schema, newID: newID)
        add(&plan)
        for table in CollectionTables.missingTables(in: plan.schema, newID: newID) { plan.apply(.putTable(table)) }
        return plan
    }

    /// Why rows cannot be written to all replicas of these keyspaces.
    func obstacles(toWriting keyspaces: Set<String>, in schema: Schema) -> [String] {
        guard !keyspaces.isEmpty else { return [] }
        let down: [NodeRecord] = members.filter {
            $0.id != node.coordinator?.view.local && node.coordinator?.isAlive($0.id) == false
        }
        var obstacles: [String] = down.map { "the node \($0.address) is down; start or remove it" }
        if context.isDrained { obstacles.append("this node is drained; restart it") }
        for keyspace in keyspaces.compactMap({ schema.keyspaces[$0] }) where !fit.hasQuorum(keyspace.replication) {
            obstacles.append(
                "\(keyspace.name) has too few nodes for its replication \(ReplicationFit.text(keyspace.replication)); alter it"
            )
        }
        return obstacles
    }

    /// Applies edits as one schema change, and tells clients of new objects.
    func changeSchema(_ edits: @escaping @Sendable (Schema) throws(RestoreError) -> [SchemaEdit]) async throws(AdminFailure) {
        let old: Schema = node.schema
        let result: Result<Schema, SchemaChangeError<RestoreError>> = await withCheckedContinuation { continuation in
            node.changeSchema(edits) { continuation.resume(returning: $0) }
        }
        let new: Schema = try result.mapError { AdminFailure(RestoreError($0)) }.get()
        for edit in old.edits(toBecome: new, keeping: SchemaText.systemKeyspaces) {
            switch edit {
            case .putKeyspace(let name, _, _): context.clients.tell(SchemaNotice(.created, keyspace: name, target: .keyspace))
            case .putType(let type): context.clients.tell(SchemaNotice(.created, keyspace: type.keyspace, target: .type(type.name)))
            case .putTable(let table) where !CollectionTables.isHidden(table):
                let kind: SchemaNotice.Kind = old.table(id: table.id) == nil ? .created : .updated
                context.clients.tell(SchemaNotice(kind, keyspace: table.keyspace, target: .table(table.name)))
            default: break
            }
        }
    }

    /// Makes change streams and snapshot reads of the tables' databases fail: restored rows are in no history.
    func restartHistories(of tables: [TableSchema]) async throws(AdminFailure) {
        let keyspaces: [String] = Set(tables.filter { $0.collection != nil || $0.options.cdc }.map(\.keyspace)).sorted()
        guard !node.schema.restartingHistories(of: keyspaces).isEmpty else { return }
        try await changeSchema { $0.restartingHistories(of: keyspaces) }
    }

    /// Rebuilds the unique indexes of restored collections, and returns those that had to be dropped.
    func rebuildUniqueIndexes(of tables: [TableSchema]) async throws(AdminFailure) -> [String] {
        var violations: [String] = []
        for table in tables where table.collection != nil {
            do throws(DocumentError) {
                try await context.documents.rebuildClaims(of: table.id, all: true)
            } catch {
                let text: String = "\(table.qualifiedName): \(error.message)"
                guard error.code == .duplicateKey else { throw AdminFailure(.failed, text) }
                violations.append(text)
            }
        }
        return violations
    }
}

extension AdminFailure {
    init(_ error: RestoreError) { self.init(.failed, error.description) }
}
