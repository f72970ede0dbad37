// SPDX-License-Identifier: Apache-2.0

internal import ControlPlane
internal import Environment
internal import Node
import Storage

/// Gives a `BulkLoader` the mutations that this node reads from a snapshot or a backup, in batches that fit its memory.
struct PageLoader {
    /// Returns the next mutation; nil after the last.
    typealias Pages = () async throws -> [UInt8]?

    let batchSize: Int
    private let loader: BulkLoader
    private let node: Node

    /// - Parameter concurrency: how many of them the node may run at once.
    init(_ translation: RowTranslation, on node: Node, concurrency: Int) {
        // A batch stays in memory beside its sorted copy, and beside the pages of its files.
        batchSize = BulkLoader.unitSize(on: node, concurrency: 2 * concurrency)
        loader = BulkLoader(translation, on: node)
        self.node = node
    }

    /// Loads each batch as a unit. The result is `.files` only if all have gone as files.
    func load(_ pages: Pages) async throws -> BulkLoader.Outcome {
        var obstacle: String?
        var needsRepair = false
        try await forEachBatch(of: pages) { batch, size in
            let outcome = try await loader.load(count: batch.count, size: size) { batch[$0] }
            guard case .rows(let reason, let isIncomplete) = outcome else { return }
            obstacle = reason
            needsRepair = needsRepair || isIncomplete
        }
        return obstacle.map { BulkLoader.Outcome.rows(reason: $0, needsRepair: needsRepair) } ?? .files
    }

    /// Only writes the files. Call it within `BulkLoader.obstacle(in:)`.
    func stage(_ pages: Pages) async throws -> [StagedUnit] {
        var staged: [StagedUnit] = []
        try await forEachBatch(of: pages) { batch, size in
            let unit = try await loader.stage(count: batch.count, size: size) { batch[$0] }
            if let unit { staged.append(unit) }
        }
        return staged
    }

    private func forEachBatch(of pages: Pages, _ body: ([[UInt8]], _ size: Int) async throws -> Void) async throws {
        let memory = MemoryReservation(node.memory, .documents)
        var batch: [[UInt8]] = []
        while let page = try await pages() {
            batch.append(page)
            memory.force(to: memory.size + page.count)
            guard memory.size >= batchSize else { continue }
            try await body(exchange(&batch, with: []), memory.size)
            memory.resize(to: 0)
        }
        if !batch.isEmpty { try await body(batch, memory.size) }
    }
}
