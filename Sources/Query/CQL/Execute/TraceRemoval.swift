// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// A `TRUNCATE` of a table of `system_traces`.
///
/// Those are no part of the schema that nodes agree on, by which other tables get new data; and every node has all that was
/// traced. So what this node has is deleted everywhere, partition by partition.
struct TraceRemoval: Sendable {
    let processor: QueryProcessor
    let table: TableSchema
    let deletion: Deletion
    /// The nodes beside this one.
    let others: [NodeID]
    let completion: QueryProcessor.Completion

    /// How many partitions are deleted at the same time.
    private static let pageSize: Int32 = 100

    /// Deletes the partitions behind a place of their table.
    func start(after state: [UInt8]? = nil) {
        let query = "SELECT DISTINCT session_id FROM \(table.keyspace).\(table.name)"
        let parameters = QueryParameters(pageSize: Self.pageSize, pagingState: state)
        processor.query(query, parameters, StatementOrigin()) { outcome in
            guard case .success(.rows(let rows)) = outcome.result else { return completion(outcome) }
            remove(rows.arrays.compactMap { $0.first ?? nil }, next: rows.metadata.pagingState)
        }
    }

    private func remove(_ ids: [[UInt8]], next state: [UInt8]?) {
        let parts = WriteParts(ids.count * 2 + 1, .all, .simple) { error in
            if let error { return completion(StatementOutcome(.failure(error))) }
            guard let state else { return completion(StatementOutcome(.success(.void))) }
            start(after: state)
        }
        for id in ids { remove(id, parts) }
        parts.finish(nil)
    }

    private func remove(_ id: [UInt8], _ parts: WriteParts) {
        let mutation = mutation(deleting: id)
        let proxy = processor.proxy
        let token = id.withView { Model.Token(partitionKey: $0) }
        proxy.write(mutation, token: token, in: table.keyspace, at: .one) {
            parts.finish($0.map { CQLError($0, .one, writing: .simple, proxy) })
        }
        let wanted = others.count
        proxy.write(mutation, token: token, toNodes: others) { count, failure in
            let reason = failure?.text ?? "no answer came in time"
            let text = "only \(count) of \(wanted) other nodes have deleted a trace; truncate the table again: \(reason)"
            parts.finish(count == wanted ? nil : CQLError(.server, text))
        }
    }

    private func mutation(deleting id: [UInt8]) -> [UInt8] {
        var key = ByteWriter()
        id.withView { Key.appendPartition($0, to: &key) }
        key.append(Key.partitionDeletion)
        var value = ByteWriter()
        EntryHeader.appendPartitionDeletion(deletion, to: &value)
        var mutation = MutationWriter()
        mutation.begin(table: table.storageID)
        mutation.add(key: key.view, value: value.view)
        return mutation.bytes.array
    }
}

extension QueryProcessor {
    /// Empties a table of `system_traces` on all nodes, which have to be there for it.
    func truncateTraces(_ name: String, _ completion: @escaping Completion) {
        guard let table = SystemSchema.traceTables.first(where: { $0.name == name }) else {
            return completion(StatementOutcome(.failure(.invalid("table \(name) does not exist"))))
        }
        let others = proxy.otherOwners
        let alive = others.count(where: proxy.isAlive)
        guard alive == others.count else {
            return completion(StatementOutcome(.failure(.unavailable(.all, others.count + 1, alive + 1))))
        }
        TraceRemoval(
            processor: self,
            table: table,
            deletion: Deletion(timestamp: clock.next(), localTime: node.environment.clock.secondsSinceEpoch()),
            others: others,
            completion: completion
        ).start()
    }
}
