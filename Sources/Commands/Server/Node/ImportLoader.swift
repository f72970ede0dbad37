// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import CQL
internal import Cluster
internal import ControlPlane
import Model
internal import Node

/// Loads the units of an import in the same way as those of a restore.
struct ImportLoader: FileLoader {
    private static let frameSizeMin: Int = RestoreUnit.storedSizeMax + (1 << 20)

    let node: Node
    let frameSizeMax: Int

    /// One more share is for the requests themselves.
    var unitSize: Int { BulkLoader.unitSize(on: node, concurrency: BulkStatement.loadConcurrency + 1) }

    func obstacle(into table: TableSchema) -> String? {
        guard node.isEnabled(.unitLoads) else { return "the feature level is below \(ClusterFeature.unitLoads.level.rawValue)" }
        guard frameSizeMax >= Self.frameSizeMin else {
            return "native_transport_max_frame_size is below \(Self.frameSizeMin >> 20) MiB"
        }
        if let reason = node.loader.obstacle(into: table) { return reason }
        // The node may have missed a TRUNCATE, and only rows get into the journal from which later writes are replayed.
        return node.coordinator?.lacksLease == true ? "the node cannot confirm that its schema is current" : nil
    }

    func load(_ unit: RestoreUnit, into table: TableSchema) async -> String? {
        do {
            let loader = BulkLoader(try RowTranslation(from: table, to: table), on: node)
            return try await loader.loadAsFiles(count: unit.blocks.count, size: unit.size) { index in
                guard let mutation = unit.blocks[index].mutation() else { throw RestoreError("a mutation cannot be decompressed") }
                return mutation
            }
        } catch {
            return "\(error)"
        }
    }
}
