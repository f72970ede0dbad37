// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model
internal import Node
internal import Storage
import Synchronization

/// Adds up what one statement reads, over its pages and replicas.
///
/// SSTables and blocks are sums over all replicas. Rows and tombstones count once, however many replicas have read them.
/// Safe to use from any thread.
final class ReadMeter: Sendable {
    private struct State {
        var own: ReadUsage = ReadUsage()
        var replicas: [NodeID: ReadUsage] = [:]
        /// Rows that only replicas have seen, and their tombstones.
        var remote: ReadFigures = ReadFigures()
        /// False if a replica was not asked for its usage.
        var isComplete: Bool = true
    }

    private let state: Mutex<State> = Mutex(State())

    var replicas: [NodeID: ReadUsage] { state.withLock { $0.replicas } }

    /// Nil if some of the reads were not counted.
    var figures: ReadFigures? {
        state.withLock { state in
            guard state.isComplete else { return nil }
            var figures: ReadFigures = state.own.figures
            guard !state.replicas.isEmpty else { return figures }
            figures.rowsRead += state.remote.rowsRead
            figures.rowsFiltered += state.remote.rowsFiltered
            figures.tombstones = state.remote.tombstones
            for replica in state.replicas.values.map(\.figures) {
                figures.sstables += replica.sstables
                figures.blocks += replica.blocks
            }
            return figures
        }
    }

    /// Adds what the coordinator has read, from its own store or from the answers of replicas.
    func add(_ usage: ReadUsage) { state.withLock { $0.own.add(usage) } }

    /// Adds what replicas have used for one request.
    ///
    /// Pass `countsRows` if the coordinator does not count the rows of the answer itself.
    func add(_ usages: [ReplicaUsage], countsRows: Bool = false) {
        let filtered = usages.reduce(0) { max($0, $1.usage.rowsFiltered) }
        state.withLock { state in
            if usages.isEmpty { state.isComplete = false }
            for answer in usages { state.replicas[answer.replica, default: ReadUsage()].add(answer.usage) }
            state.remote.rowsRead += countsRows ? usages.reduce(0) { max($0, $1.usage.rowsRead) } : filtered
            state.remote.rowsFiltered += filtered
            state.remote.tombstones += usages.reduce(0) { max($0, $1.usage.tombstones) }
        }
    }

    /// Runs the evaluation of a write that reads first, and adds what it has read.
    func measure<Value>(_ lookup: RowLookup, _ evaluate: () throws(CQLError) -> Value) throws(CQLError) -> Value {
        switch lookup {
        case .answers(let answers, _):
            for answer in answers { add(answer.usages, countsRows: true) }
            return try evaluate()
        case .fragments, .rows: return try evaluate()
        case .overlay(let stored, _): return try measure(stored, evaluate)
        case .shard(let shard):
            var usage: ReadUsage = ReadUsage()
            shard.store.blocks.beginCount()
            let result: Result<Value, CQLError> = Result(catching: evaluate)
            shard.store.blocks.endCount(into: &usage)
            // An evaluation that waits for the disk fails and is repeated.
            if case .success = result { add(usage) }
            return try result.get()
        }
    }

    /// A completion that puts the figures into the outcome.
    func reporting(to completion: @escaping QueryProcessor.Completion) -> QueryProcessor.Completion {
        { [self] outcome in
            var outcome: StatementOutcome = outcome
            outcome.figures = figures
            completion(outcome)
        }
    }
}

extension ReadFigures {
    /// Of a write that the coordinator reads nothing for; nil if replicas read for counters or views, which is not counted.
    init?(writing tables: [TableSchema], in schema: Schema) {
        guard !tables.contains(where: { $0.isCounter || schema.hasViews(of: $0) }) else { return nil }
        self.init()
    }
}
