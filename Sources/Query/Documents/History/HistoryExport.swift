// SPDX-License-Identifier: Apache-2.0

package import BSON
package import Model
internal import Node

/// The history as a backup needs it.
extension DocumentService {
    /// The databases among `keyspaces`, or among all if it is empty, that have a history.
    package func databasesWithHistory(among keyspaces: [String]) -> [String] { histories(among: keyspaces).map(\.database) }

    /// Picks one time after all acknowledged writes, and closes it in each of those databases.
    package func closeHistories(among keyspaces: [String]) async throws(DocumentError) -> (time: Int64, databases: [String]) {
        let operation: Operation = Operation(self)
        while true {
            let histories: [History] = histories(among: keyspaces)
            var time: Int64 = node.clock.now()
            for history in histories { time = max(time, history.horizon, try await history.currentTime(operation)) }
            for history in histories { try await history.close(time, operation) }
            // A transaction before that time may have written to a database whose history has just started.
            let databases: [String] = histories.map(\.database)
            if databases == databasesWithHistory(among: keyspaces) { return (time, databases) }
        }
    }

    /// One page of the writes after `start` and up to the closed time `end`, as a mutation for each table id.
    ///
    /// `position` is the previous page's `next`. Returns nil if the history does not reach back to `start`.
    package func changes(
        in database: String,
        after start: Int64,
        upTo end: Int64,
        from position: [UInt8]?
    ) async throws(DocumentError) -> (mutations: [UUID: [UInt8]], next: [UInt8]?)? {
        guard let history = History(database, in: node.schema), history.horizon <= start else { return nil }
        let page = try await history.readWithImages(after: position ?? History.position(after: start), upTo: end, Operation(self))
        guard History(database, in: node.schema).map({ $0.horizon <= start }) == true else { return nil }
        var mutations: [UUID: [UInt8]] = [:]
        for record in page.records where record.kind != .other && !record.isRow {
            // A restore gives the rows its own table, so any storage id will do, also for a collection that is dropped.
            var mutation: RowMutation = RowMutation(timestamp: record.time)
            if let document = record.after {
                mutation.put(document, position: record.cappedPosition, at: DocumentRow.key(record.id), in: history.table)
            } else {
                mutation.delete(at: DocumentRow.key(record.id), in: history.table)
            }
            mutations[record.table, default: []] += mutation.bytes
        }
        return (mutations, page.next)
    }

    private func histories(among keyspaces: [String]) -> [History] {
        let schema: Schema = node.schema
        return schema.keyspaceNames.filter { keyspaces.isEmpty || keyspaces.contains($0) }.compactMap { History($0, in: schema) }
    }
}
