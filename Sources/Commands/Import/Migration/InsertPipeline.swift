// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import ToolSupport

/// Keeps a batch of inserts in flight on each connection, and reports them in the order in which they were added.
final class InsertPipeline {
    struct Outcome: Sendable {
        let name: CollectionName
        let count: Int
        let lastID: Value
        let refusals: [BatchWriter.Refusal]
    }

    private let migration: Migration
    private let report: (Outcome) throws -> Void
    private var inFlight: [Task<Outcome, any Error>] = []
    private var sentCount: Int = 0
    /// Whether a batch has failed. Later ones are not reported, since they would move a resume position past it.
    private var hasGap: Bool = false

    private init(_ migration: Migration, report: @escaping (Outcome) throws -> Void) {
        (self.migration, self.report) = (migration, report)
    }

    /// No insert is in flight when this returns or throws.
    static func run(
        _ migration: Migration,
        feed: (InsertPipeline) async throws -> Void,
        report: @escaping (Outcome) throws -> Void
    ) async throws {
        let pipeline: InsertPipeline = InsertPipeline(migration, report: report)
        do {
            try await feed(pipeline)
            try await pipeline.settle(leaving: 0)
        } catch {
            try? await pipeline.settle(leaving: 0)
            for task in pipeline.inFlight { _ = await task.result }
            throw error
        }
    }

    func add(_ documents: [Document], to definition: CollectionDefinition) async throws {
        let isOrdered: Bool = definition.isCapped || migration.ordered.contains(definition.name)
        for batch in documents.batches {
            try await settle(leaving: isOrdered ? 0 : migration.connections.count - 1)
            let writer: BatchWriter = migration.writer(for: definition.name, connection: sentCount % migration.connections.count)
            sentCount += 1
            let task: Task<Outcome, any Error> = Task { [metaField = definition.metaField, environment = migration.environment] in
                let refusals: [BatchWriter.Refusal] =
                    if let metaField {
                        try await writer.insert(measurements: batch, metaField: metaField, isOrdered: isOrdered) {
                            let seconds = UInt32(truncatingIfNeeded: environment.clock.secondsSinceEpoch())
                            return ObjectID(seconds: seconds, rest: environment.random.next())
                        }
                    } else {
                        try await writer.insert(batch, isOrdered: isOrdered)
                    }
                return Outcome(name: writer.name, count: batch.count, lastID: batch.last?.id ?? .null, refusals: refusals)
            }
            inFlight.append(task)
        }
    }

    private func settle(leaving count: Int) async throws {
        while inFlight.count > count, !hasGap {
            hasGap = true
            try report(try await inFlight.removeFirst().value)
            hasGap = false
        }
    }
}
