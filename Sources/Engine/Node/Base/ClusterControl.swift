// SPDX-License-Identifier: Apache-2.0

package import Cluster
package import Environment
package import Model
internal import Storage

/// What a node asks of its control plane. Any thread may call it.
package protocol ClusterControl: AnyObject, Sendable {
    /// The control plane's executor, which the disk may hold up.
    var control: any Executor { get }
    /// Why the journal takes no more writes; nil if it does.
    var journalRefusal: String? { get }
    /// Whether the journal has no room for writes that may reach no replica.
    var isJournalFull: Bool { get }
    /// Whether the operator allows repairs that nobody has asked for.
    var repairsBySchedule: Bool { get }

    /// Stores an entry, and sends a copy to the node that `neighbor` then names. `done` gets whether it is durable.
    func store(_ entry: JournalEntry, neighbor: @escaping @Sendable () -> NodeID?, done: @escaping @Sendable (Bool) -> Void)
    func changeSchema<Failure: Error>(
        _ plan: @escaping @Sendable (Schema) throws(Failure) -> [SchemaEdit],
        done: @escaping @Sendable (Result<Schema, SchemaChangeError<Failure>>) -> Void
    )
    /// `done` gets the nodes that have not confirmed that they track a table's writes; nil if all have.
    func awaitTracking(of table: TableSchema, done: @escaping @Sendable (String?, _ isCertain: Bool) -> Void)
    /// Repairs all tokens of a table, also those of other nodes. `done` gets the reason of a failure, or nil.
    func repairEverywhere(_ table: TableSchema, done: @escaping @Sendable (String?) -> Void)
    /// Compares all tokens of a table among some of its replicas, with rests. `done` gets the reason of a failure, or nil.
    func repair(_ table: TableSchema, among ids: Set<NodeID>, done: @escaping @Sendable (String?) -> Void)
    /// The ranges of a keyspace whose rows on this node are no leftovers.
    func keptRanges(of keyspace: String) -> [TokenRange]
    /// The ranges in which a table's leftovers may be the last copy.
    func lastCopies(of storageID: UUID) -> [TokenRange]
    func note(_ event: NodeEvent)
}

package enum NodeEvent: Sendable {
    case repaired(RepairMessage)
    /// No batch from before this time is left, in microseconds since 1970.
    case batchesSettled(Int64)
    case lostRows
    /// A cleanup or a scrub begins or ends, so rebuilds must not pass over what they have fetched.
    case removingRows
    case cleanedUp
    /// Comes once a second, on the first shard.
    case diskChecked
}

/// A write that the node acknowledges without a schema lease.
package struct JournalEntry: Sendable {
    /// Writes whose timestamps lag by more microseconds are never omitted, or much of the table could survive a `TRUNCATE`.
    private static let lagMax: Int64 = 30_000_000

    package var mutation: [UInt8]
    /// In microseconds since 1970.
    package let arrival: Int64
    package let tables: [TableSchema]
    /// Whether a hint is enough to acknowledge it.
    package var mayBeHinted: Bool = false

    package var isCounter: Bool { tables.contains(where: \.isCounter) }

    /// By how much the oldest timestamp precedes the arrival; nil if a full journal cannot leave the write to the replicas.
    package var lagIfOmittable: Int64? {
        guard !isCounter, !mayBeHinted, let oldest = try? MutationReader.oldestTimestamp(in: mutation) else { return nil }
        return oldest < arrival - Self.lagMax ? nil : arrival - min(oldest, arrival)
    }

    /// Nil if no table of the mutation takes late writes.
    package init?(_ mutation: [UInt8], arrival: Int64, in schema: Schema) {
        var ids: Set<UUID> = []
        try? MutationReader.forEachEntry(of: mutation) { id, _, _ in _ = ids.insert(id) }
        self.mutation = mutation
        self.arrival = arrival
        tables = ids.sorted().compactMap { schema.table(storageID: $0) }.filter(\.takesLateWrites)
        if tables.isEmpty { return nil }
    }
}

/// The replica set that a node presents to MongoDB's drivers.
package struct ReplicaSetStatus: Equatable, Sendable {
    package let name: String
    /// This node's host and port.
    package let address: String
    /// The addresses of all members, in the same order on each.
    package var hosts: [String]
    /// The data center and rack of each of `hosts`, which drivers see as tags.
    package var locations: [String: NodeLocation]
    package var unreachable: Set<String> = []
    package var primary: String?
    /// Rises with each election.
    package var term: Int64 = 1

    /// A set of one node.
    package init(name: String, address: String, location: NodeLocation, isPrimary: Bool) {
        self.name = name
        self.address = address
        hosts = [address]
        locations = [address: location]
        primary = isPrimary ? address : nil
    }
}
