// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
package import Model
package import Storage

/// A program that can take the summaries of a time series collection instead of their rows.
package protocol SummaryProgram: ScanProgram, SummarySink {
    /// Whether it is meant for a `SummaryFold`, and not for a page.
    var wantsSummaries: Bool { get }
    /// Whether other replicas must have the same rows.
    var isCompared: Bool { get }

    /// Makes one output of what several such programs have finished with.
    func joining(_ outputs: [[UInt8]]) -> [UInt8]?
}

/// Folds all that this node has of a time series collection, on all shards at once and from summaries where it can.
///
/// A summary cannot be cut at a token, so there are no pages. The digest is that of a `ReplicaFold` of the same rows.
final class SummaryFold: @unchecked Sendable {  // Owner: each shard for its own `Lane`, and between the phases the last of them.
    private final class Lane {
        let shard: Shard
        let program: (any SummaryProgram)?
        var read: SummaryRead?
        var totals: SummaryRead.Totals = SummaryRead.Totals()
        var output: [UInt8] = []

        init(_ shard: Shard, _ program: (any SummaryProgram)?) { (self.shard, self.program) = (shard, program) }
    }

    /// The replicas of a table that was written within so many nanoseconds would hardly agree on all its rows.
    private static let quietTime: UInt64 = 20_000_000

    private let storageID: UUID
    private let now: Int64
    private let node: Node
    private let lanes: [Lane]

    /// - Parameter programs: one for each shard, or none if only the digest is wanted.
    init(of storageID: UUID, programs: [any SummaryProgram], now: Int64, on node: Node) {
        (self.storageID, self.now, self.node) = (storageID, now, node)
        lanes = node.shards.map { Lane($0, programs.isEmpty ? nil : programs[$0.index]) }
    }

    /// `done` is called on a shard's executor. It gets nil if the rows must be scanned as usual.
    func start(_ done: @escaping @Sendable (FoldAnswer?) -> Void) {
        onEachShard(plan) { [self] isPlanned in
            guard isPlanned, lanes.contains(where: { $0.read?.isWorthwhile == true }) else { return done(nil) }
            onEachShard(run) { [self] in done($0 ? answer : nil) }
        }
    }

    private func onEachShard(
        _ step: @escaping @Sendable (_ shard: Int, _ done: @escaping @Sendable (Bool) -> Void) -> Void,
        then next: @escaping @Sendable (Bool) -> Void
    ) {
        let countdown: Countdown<Int> = Countdown(lanes.count) { next($0 == nil) }
        for shard in node.shards { shard.executor.yield { step(shard.index) { countdown.finish($0 ? nil : shard.index) } } }
    }

    @Sendable private func plan(_ index: Int, _ done: @escaping @Sendable (Bool) -> Void) {
        let lane: Lane = lanes[index]
        guard let table = lane.shard.store.table(storageID: storageID), let factory = node.scanPrograms.summarizers else {
            return done(false)
        }
        let isBusy: Bool = node.environment.clock.monotonicNanoseconds() < table.lastWriteTime + Self.quietTime
        guard !isBusy || lane.program?.isCompared != true else { return done(false) }
        lane.read = SummaryRead(of: table, in: lane.shard.store, into: lane.program, now: now, factory)
        lane.read?.plan(isHurried: !node.proxy.scansInPlace, done)
    }

    @Sendable private func run(_ index: Int, _ done: @escaping @Sendable (Bool) -> Void) {
        lanes[index].read.take()?.run { [self] totals in
            let lane: Lane = lanes[index]
            guard let totals, let output = lane.program.map({ $0.finish() }) ?? [] else { return done(false) }
            (lane.totals, lane.output) = (totals, output)
            done(true)
        }
    }

    private var answer: FoldAnswer? {
        var answer: FoldAnswer = FoldAnswer()
        for lane in lanes {
            answer.digest &+= lane.totals.digest
            answer.rowCount += lane.totals.rowCount
        }
        guard let program = lanes[0].program else { return answer }
        guard let output = lanes.count == 1 ? lanes[0].output : program.joining(lanes.map(\.output)) else { return nil }
        answer.output = output
        return answer
    }
}

extension StorageProxy {
    /// Runs a `SummaryFold` on a lone node, with one program for each shard. `completion` gets nil if the rows must be scanned.
    package func foldSummaries(
        of table: TableSchema,
        programs: [any SummaryProgram],
        durable: Bool,
        completion: @escaping @Sendable (FoldedRange?) -> Void
    ) {
        let now: Int64 = node.environment.clock.secondsSinceEpoch()
        SummaryFold(of: table.storageID, programs: programs, now: now, on: node).start { [node] answer in
            let page: FoldedRange? = answer.map { .page(output: $0.output, rowCount: $0.rowCount, remaining: nil, isOwn: true) }
            guard durable, page != nil else { return completion(page) }
            node.whenDurable { completion($0 == nil ? page : nil) }
        }
    }
}
