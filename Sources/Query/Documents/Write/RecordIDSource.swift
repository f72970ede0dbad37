// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model
internal import Node
internal import Synchronization

/// Gives out the ascending record ids of a node: the microsecond of its clock, followed by a counter.
final class RecordIDSource: Sendable {
    private static let counterBits: Int64 = 10
    /// By at most so many microseconds one call advances the hybrid clock, which must not follow a wrong wall clock.
    private static let stepMax: Int64 = 1000
    /// The ids of a second, by which the clocks of other nodes may be behind.
    private static let clockMargin: Int64 = 1_000_000 << counterBits
    /// No id overflows with it.
    private static let offsetMax: Int64 = .max >> 2

    private let node: Node
    private let next: Atomic<Int64> = Atomic(1)

    init(_ node: Node) { self.node = node }

    /// The first of `count` consecutive ids.
    func reserve(_ count: Int, in collection: Collection) -> Int64 {
        // The hybrid clock stands still until a starting node has compared its time with the others'.
        let wallTime = node.wallTime
        let seen = node.clock.now()
        next.max(min(max(wallTime, seen), .max >> (Self.counterBits + 1)) << Self.counterBits, ordering: .relaxed)
        let (first, end) = next.add(Int64(count), ordering: .relaxed)
        // The reply takes the clock to the client's next node, and the clock's file keeps it over a restart.
        let used = (end >> Self.counterBits) + (node.proxy.isAlone ? 0 : 1)
        if used - seen <= Self.stepMax { node.clock.raise(to: used) { _ in } }
        return first + collection.recordIDOffset
    }

    /// Makes new documents follow those of a restored collection, which a clock that was ahead may have numbered.
    ///
    /// All nodes add the same offset, so their inserts keep their order. The hybrid clock stays as it is.
    func follow(restored collection: Collection, _ operation: Operation) async throws(DocumentError) {
        guard collection.keepsInsertionOrder else { return }
        var query: Query = try Query(filter: nil, sort: ["$natural": -1], context: operation.context)
        query.limit = 1
        let newest: [Document] = try await QueryStream(query, on: .collection(collection), operation).collect()
        let next: Int64 = reserve(1, in: collection)
        guard let last = newest.first?.recordID, last >= next else { return }
        let offset: Int64 = min(last - (next - collection.recordIDOffset), Self.offsetMax - Self.clockMargin) + Self.clockMargin
        try await operation.catalog.change { [id = collection.table.id] schema in
            guard let table = schema.liveTable(id: id), table.recordIDOffset < offset else { return [] }
            return [.putTable(table.changing(recordIDOffset: offset))]
        }
    }
}

extension DocumentChange {
    /// Takes the next place in the insertion order, unless it has one or cannot need one.
    mutating func reserveRecordID(in collection: Collection, _ operation: Operation) {
        guard collection.keepsInsertionOrder, recordID == nil, !isDeletion else { return }
        recordID = operation.writeState.recordIDs.reserve(1, in: collection)
    }
}
