// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model
import Synchronization

/// What one shard has seen of reads from replicas, and of increments: whom it asks first, and when it asks another. Used on
/// its executor only.
final class ReadStatistics: @unchecked Sendable {  // Owner: the shard's executor.
    private final class Table {
        let id: UUID
        let text: String
        let rule: SpeculationRule
        var latencies = ReadLatencies()
        /// What the rule comes to, looked at anew after some reads.
        var delay: UInt64?
        var readsLeft = 0
        /// For so many more reads `calmDelay` does not apply, because one took longer.
        var alertReadsLeft: Int = 0

        init(_ id: UUID, _ text: String) {
            self.id = id
            self.text = text
            rule = SpeculationRule(text)
        }
    }

    /// Reads between two looks at a percentile.
    private static let pace = 64
    /// The least delay for a percentile while no read takes as long. A timer for each few reads costs a tenth of their CPU time.
    private static let calmDelay: UInt64 = 10_000_000
    private static let tablesMax = 1000
    /// So many speculations may come at once after a calm time.
    private static let tokensMax = 20.0
    /// A chosen replica gets at most so many further reads, within so many nanoseconds.
    private static let burst: (count: Int, duration: UInt64) = (48, 4_000_000)

    private let clock: any Clock
    private let options: CoordinatorOptions
    @ShardOwned private var tables: [UUID: Table] = [:]
    /// The one that was asked for last. Mostly it is the next one, too.
    @ShardOwned private var lastTable: Table?
    @ShardOwned private var random: SplitMix64
    @ShardOwned private var tokens = ReadStatistics.tokensMax
    private let speculations = Atomic<UInt64>(0)
    @ShardOwned private var burst: (id: NodeID, readsLeft: Int, end: UInt64)?
    @ShardOwned var scores = ReplicaScores()
    /// The nodes that a `SilenceWatch` has just probed. All queries of the shard share a probe.
    @ShardOwned var probed: Set<NodeID> = []

    init(clock: any Clock, options: CoordinatorOptions, seed: UInt64) {
        self.clock = clock
        self.options = options
        random = SplitMix64(seed: seed)
    }

    var now: UInt64 { clock.monotonicNanoseconds() }

    /// How many reads have asked another replica. On any thread.
    var speculationCount: UInt64 { speculations.load(ordering: .relaxed) }

    /// A read begins: after how many nanoseconds another replica is to be asked; nil for never.
    func begin(_ schema: TableSchema) -> UInt64? {
        tokens = min(tokens + Double(options.speculationBudget) / 100, ReadStatistics.tokensMax)
        let table = table(schema)
        if table.readsLeft == 0 {
            table.delay = table.rule.delay(table.latencies, unknown: options.speculationDelay)
            table.readsLeft = ReadStatistics.pace
        } else {
            table.readsLeft -= 1
        }
        guard table.alertReadsLeft == 0, case .after(.percentile) = table.rule else { return table.delay }
        return table.delay.map { max($0, Self.calmDelay) }
    }

    private func table(_ schema: TableSchema) -> Table {
        let id = schema.storageID
        let text = schema.options.speculativeRetry
        if let lastTable, lastTable.id == id, lastTable.text == text { return lastTable }
        let table = find(id, text)
        lastTable = table
        return table
    }

    private func find(_ id: UUID, _ text: String) -> Table {
        if let table = tables[id], table.text == text { return table }
        if tables.count > ReadStatistics.tablesMax { tables = [:] }
        let table = Table(id, text)
        tables[id] = table
        return table
    }

    /// A read of a table has ended well after so many nanoseconds.
    func end(_ schema: TableSchema, after nanoseconds: UInt64) {
        let table = table(schema)
        table.latencies.note(nanoseconds)
        table.alertReadsLeft = nanoseconds >= Self.calmDelay ? Self.pace : max(table.alertReadsLeft - 1, 0)
    }

    /// Whether another replica may be asked: of each hundred reads some at most, so that a cluster that is slow as a whole
    /// doesn't get the more to do. Whoever wants it always has said that it is worth that.
    func maySpeculate(_ schema: TableSchema) -> Bool {
        if table(schema).rule != .always {
            guard tokens >= 1 else { return false }
            tokens -= 1
        }
        speculations.add(1, ordering: .relaxed)
        return true
    }

    /// Like `order`, but reads in quick succession ask the same replica first, so that they share packets and wake-ups.
    func orderInBursts(_ replicas: inout [Replica], in range: Range<Int>, at now: UInt64) {
        guard range.count > 1 else { return }
        guard let (id, readsLeft, end) = burst, readsLeft > 0, now < end, !scores.isOpen(id, at: now),
            let place = range.first(where: { replicas[$0].id == id })
        else {
            order(&replicas, in: range, at: now)
            burst = (replicas[range.lowerBound].id, Self.burst.count, now + Self.burst.duration)
            return
        }
        burst = (id, readsLeft - 1, end)
        if place != range.lowerBound { replicas.swapAt(range.lowerBound, place) }
        order(&replicas, in: range.dropFirst(), at: now)
    }

    /// - Parameter now: what the clock says, if the caller has asked it.
    func order(_ replicas: inout [Replica], in range: Range<Int>, at now: UInt64? = nil) {
        guard range.count > 1 else { return }
        scores.order(&replicas, in: range, at: now ?? self.now, using: &random)
    }
}
