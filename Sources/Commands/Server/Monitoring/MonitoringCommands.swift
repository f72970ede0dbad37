// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import BSON
internal import Documents
internal import Node

/// The admin commands that show problems, top partitions and request counters.
enum MonitoringCommands {
    static let all: [NodeCommand] = [
        NodeCommand("doctor", .look, "List current problems, each with what to do.") { arguments, context in
            await Doctor.examine(context, for: context.node.privileges(of: arguments.principal))
        },
        NodeCommand(
            "toppartitions",
            .look,
            "Show the hottest and the largest partitions.",
            [
                NodeCommand.keyspace, NodeCommand.tables,
                .init("milliseconds", .text, "How long reads and writes are sampled; 0 for not at all. Default: 10000."),
                .init("count", .text, "The partitions in each list. Default: 10."),
                .init("capacity", .text, "The partitions that each shard tracks. Default: 256."),
            ],
            needs: TopPartitionSearch.dataNeeds
        ) { (arguments, context) throws(AdminFailure) in try await TopPartitionSearch(arguments, context).run() },
        NodeCommand("requeststats", .look, "Show request counts and latency histograms since the start.") { _, context in
            await requests(context)
        },
        NodeCommand("historystats", .look, "Show open transactions and change streams, and the history behind them.") {
            _,
            context in
            await history(context)
        },
        historySwitch("enablehistory", "Start the history of a database.") { (service, name) throws(DocumentError) in
            try await service.enableHistory(of: name)
        },
        historySwitch("disablehistory", "Delete the history of a database, and stop adding to it.") {
            (service, name) throws(DocumentError) in
            try await service.disableHistory(of: name)
        },
    ]

    private static func historySwitch(
        _ name: String,
        _ meaning: String,
        _ change: @escaping @Sendable (DocumentService, String) async throws(DocumentError) -> Void
    ) -> NodeCommand {
        NodeCommand(name, .change, meaning, [.init("keyspace", .text, "The database.")]) {
            (arguments, context) throws(AdminFailure) in
            guard let database = arguments.text("keyspace") else {
                throw AdminFailure(.badRequest, "\(name) needs the argument keyspace")
            }
            do throws(DocumentError) { try await change(context.documents, database) } catch {
                throw AdminFailure(.failed, error.message)
            }
            return await history(context)
        }
    }

    static func history(_ context: AdminContext) async -> HistoryStatistics {
        var answer: HistoryStatistics = HistoryStatistics()
        answer.databases = await context.documents.historyUsage().map {
            HistoryStatistics.Database(name: $0.database, bytes: $0.bytes, horizon: $0.horizon)
        }
        answer.retentionSeconds = Int(context.documents.settings.historyRetention / 1_000_000_000)
        answer.bytesMax = context.documents.historySpace
        answer.openTransactions = context.documents.transactionCounts.open
        answer.openChangeStreams = context.documents.changeStreamCount
        answer.lastBackup = context.lastBackup.time > 0 ? context.lastBackup.time : nil
        answer.followedBackup = context.followedBackup.time > 0 ? context.followedBackup.time : nil
        answer.openWrites = await context.node.openWriteCount()
        return answer
    }

    private static func requests(_ context: AdminContext) async -> RequestTotals {
        let counters: RequestCounters = await context.latencies.totals()
        return RequestTotals(
            uptimeMilliseconds: context.millisecondsSince(context.startedAt),
            bucketSeconds: RequestCounters.bounds.map { Double($0) / 1e9 },
            operations: RequestOperation.allCases.map { operation in
                RequestTotals.Operation(
                    protocol: operation.protocolName,
                    operation: operation.name,
                    requests: counters.requests(operation),
                    errors: RequestErrorKind.allCases.reduce(0) { $0 + counters.errors(operation, $1) },
                    seconds: counters.seconds(operation),
                    buckets: counters.buckets(operation)
                )
            }
        )
    }

    private struct RequestTotals: Encodable, Sendable {
        struct Operation: Encodable, Sendable {
            let `protocol`: String
            let operation: String
            let requests: Int
            let errors: Int
            let seconds: Double
            /// The requests up to each of `bucketSeconds` and above the one before, then those above the last.
            let buckets: [Int]
        }

        let uptimeMilliseconds: Int
        let bucketSeconds: [Double]
        let operations: [Operation]
    }
}
