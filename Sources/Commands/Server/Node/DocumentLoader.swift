// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import ControlPlane
internal import Documents
import Model
internal import Node

/// Loads the units of documents and claims in the same way as those of a restore.
struct DocumentLoader: UnitLoading {
    let node: Node

    /// The request that brings a unit takes as much again.
    var unitSize: Int { BulkLoader.unitSize(on: node, concurrency: 2) }

    func obstacle(into table: TableSchema) -> String? {
        guard node.isEnabled(.unitLoads) else { return "the feature level is below \(ClusterFeature.unitLoads.level.rawValue)" }
        return node.loader.obstacle(into: table)
    }

    func hasNoEntries(_ table: TableSchema) async -> Bool { (try? await RowExport(table, at: .quorum, on: node).isEmpty()) == true }

    func load(into table: TableSchema, count: Int, size: Int, mutation: @escaping @Sendable (Int) -> [UInt8]) async -> String? {
        do {
            let loader = BulkLoader(try RowTranslation(from: table, to: table), on: node)
            return try await loader.loadAsFiles(count: count, size: size, mutation)
        } catch {
            return "\(error)"
        }
    }
}
