// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import CQL
internal import Cluster
internal import ControlPlane
internal import Environment
import Model
internal import Node
import Storage
import Transport

/// How much the node has to do, and how long that takes.
extension NodeCommand {
    static let measureCommands = [
        NodeCommand("tpstats", .look, "Show active, pending and dropped requests and tasks.") {
            (_, context) throws(AdminFailure) in
            PoolStatistics(pools: await pools(context), dropped: dropped(context))
        },
        NodeCommand("proxyhistograms", .look, "Show coordinator latency percentiles.") { (_, context) throws(AdminFailure) in
            await requestTimes(context.latencies)
        },
        NodeCommand(
            "tablehistograms",
            .look,
            "Show local latency and partition size percentiles of tables.",
            [keyspace, tables]
        ) { (arguments, context) throws(AdminFailure) in
            let tables = try context.tables(keyspace: arguments.text("keyspace"), names: arguments.texts("tables"))
            return await histograms(tables, context)
        },
    ]

    // MARK: Times

    private static func requestTimes(_ latencies: RequestLatencies) async -> RequestTimes {
        let counts = await latencies.counts()
        let times = { (kind: StatementKind) in Percentiles(counts[kind.rawValue], unit: 1000) }
        var answer = RequestTimes()
        answer.read = times(.read)
        answer.write = times(.write)
        answer.range = times(.rangeRead)
        answer.serialRead = times(.serialRead)
        answer.conditionalWrite = times(.conditionalWrite)
        return answer
    }

    private static func histograms(_ tables: [TableSchema], _ context: AdminContext) async -> TablePercentiles {
        let times = await context.times()
        let measures = await context.measures()
        return TablePercentiles(
            tables: tables.map { schema in
                var table = TablePercentiles.Table(keyspace: schema.keyspace, name: schema.name)
                if let times = times[schema.storageID] {
                    table.read = Percentiles(times.reads, unit: 1000)
                    table.write = Percentiles(times.writes, unit: 1000)
                    table.sstables = Percentiles(times.sstables)
                }
                if let files = measures[schema.storageID]?.files.values {
                    table.partitionBytes = Percentiles(files.map(\.statistics.bytesPerPartition))
                    table.partitionRows = Percentiles(files.map(\.statistics.rowsPerPartition))
                }
                return table
            }
        )
    }

    // MARK: Work

    private static func pools(_ context: AdminContext) async -> [PoolStatistics.Pool] {
        let waiting = await completion { done in context.node.measureWaiting { done($0) } }
        var pools = requests(waiting, await context.clients.facts(), context.node.tasks.admissions)
        if context.node.coordinator != nil {
            pools.append(.init("Internode-Requests", active: waiting.reduce(0) { $0 + $1.awaitedAnswers }))
        }
        for pool in context.pools {
            let load = pool.threads.load
            pools.append(.init(pool.name, active: load.running, pending: load.waiting, completed: load.done))
        }
        pools += background(context.node.tasks, Array(await context.measures().values))
        if let member = context.node.member {
            let hints = await completion { done in member.hints.report { done($0) } }
            let files = hints.waiting.reduce(0) { $0 + $1.files }
            let (active, done) = (hints.filesInWork, hints.deliveredFiles)
            pools.append(.init("HintsDispatcher", active: active, pending: max(files - active, 0), completed: done))
        }
        return pools
    }

    /// The requests of clients, by the shard of their connection.
    private static func requests(
        _ waiting: [WaitingRequests],
        _ clients: [CQLShardFacts],
        _ admissions: [WriteAdmission]
    ) -> [PoolStatistics.Pool] {
        waiting.enumerated().map { shard, waiting in
            let own = clients.indices.contains(shard) ? clients[shard] : nil
            var pool = PoolStatistics.Pool("Native-Transport-Requests-\(shard)", active: own?.inWorkCount ?? 0)
            pool.completed = own.map { $0.requestCount - $0.inWorkCount }
            pool.blocked = waiting.heldWrites
            pool.blockedTotal = admissions.first { $0.shard == shard }?.delayedWrites ?? 0
            return pool
        }
    }

    private static func background(_ tasks: BackgroundTasks, _ measures: [TableMeasures]) -> [PoolStatistics.Pool] {
        let (running, ended) = (tasks.all, tasks.endedCounts)
        let flushes = running.count { $0.kind == .flush }
        let compactions = running.count - flushes
        let flushed = ended[.flush] ?? 0
        // What has ended since it was counted doesn't wait.
        let (waitingFlushes, waitingCompactions) = measures.reduce((-flushes, -compactions)) {
            ($0.0 + $1.waitingMemtables, $0.1 + $1.compactions)
        }
        return [
            .init("MemtableFlushWriter", active: flushes, pending: max(waitingFlushes, 0), completed: flushed),
            .init(
                "CompactionExecutor",
                active: compactions,
                pending: max(waitingCompactions, 0),
                completed: ended.values.reduce(0, +) - flushed
            ),
        ]
    }

    private static func dropped(_ context: AdminContext) -> [PoolStatistics.Dropped] {
        let counts = context.node.coordinator?.expiredCounts ?? [:]
        // By the names that nodetool has for them, as far as it knows them.
        let names: [(MessageKind, String)] = [
            (.read, "READ_REQ"), (.write, "MUTATION_REQ"), (.counter, "COUNTER_MUTATION_REQ"), (.paxos, "PAXOS_REQ"),
            (.repair, "REPAIR_REQ"),
        ]
        return names.map { .init(message: $0.1, count: counts[$0.0] ?? 0) }
    }
}

extension Percentiles {
    /// - Parameter unit: what is to be counted as one.
    fileprivate init(_ histogram: Histogram, unit: Double = 1) {
        self.init()
        guard histogram.total > 0 else { return }
        count = histogram.total
        (min, max) = (Double(histogram.smallest) / unit, Double(histogram.largest) / unit)
        fill { Double(histogram.percentile($0)) / unit }
    }

    /// Those of several histograms together.
    fileprivate init(_ histograms: [SizeHistogram]) {
        self.init()
        var sum = SizeHistogram()
        for histogram in histograms { sum.add(histogram) }
        count = sum.total
        (min, max) = (Double(sum.extremes?.lowerBound ?? 0), Double(sum.extremes?.upperBound ?? 0))
        fill { Double(sum.percentile($0 / 100)) }
    }

    private mutating func fill(_ percentile: (Double) -> Double) {
        (p50, p75) = (percentile(50), percentile(75))
        (p95, p98, p99) = (percentile(95), percentile(98), percentile(99))
    }
}
