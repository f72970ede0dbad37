// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Documents
internal import Environment
import Foundation
import Model
internal import Node

/// Records this node's history and reports it to any member, so that every console shows all nodes.
final class ClusterReports: Sendable {
    /// Nodes send it to each other as JSON, so its names stay, and those of the reports.
    private enum Question: Codable {
        case node(seconds: Int)
        case indexes(database: String, collection: String)
    }

    private struct NodeReport: Codable, Sendable {
        let version: String
        let uptimeSeconds: Int
        let processors: Int
        let memoryLimitBytes: Int?
        let diskSizeBytes: Int?
        let latest: NodeHistory.Sample?
        let history: [NodeHistory.Sample]
    }

    private struct IndexReport: Codable, Sendable {
        let name: String
        let uses: Int64
        /// In milliseconds since 1970.
        let since: Int64
    }

    private struct Answer<Report: Codable & Sendable>: Encodable, Sendable {
        struct Member: Encodable, Sendable {
            let hostId: String
            var report: Report?
            /// Why there is no report.
            var error: String?
        }

        let nodes: [Member]
    }

    static let commands: [NodeCommand] = [
        NodeCommand(
            "nodestats",
            .look,
            "Show every node's version, uptime, CPU, memory, disk and requests.",
            [.init("seconds", .text, "How much history to include, up to \(NodeHistory.span). Default: 0.")]
        ) { (arguments, context) throws(AdminFailure) in
            let text: String = arguments.text("seconds") ?? "0"
            guard let seconds = Int(text), (0...NodeHistory.span).contains(seconds) else {
                throw AdminFailure(.badRequest, "seconds: expected 0 to \(NodeHistory.span), got \(AdminService.quoted(text))")
            }
            return await ask(.node(seconds: seconds), for: NodeReport.self, context.node)
        },
        NodeCommand(
            "indexstats",
            .look,
            "Show how often the queries of every node have used a collection's indexes.",
            [.init("keyspace", .text, "The database."), .init("table", .text, "The collection.")]
        ) { (arguments, context) throws(AdminFailure) in
            let (database, name): (String, String) = (arguments.text("keyspace") ?? "", arguments.text("table") ?? "")
            guard try context.tables(keyspace: database, names: [name])[0].collection != nil else {
                throw AdminFailure(.badRequest, "\(AdminService.quoted(name)) is a table; indexstats takes a collection")
            }
            return await ask(.indexes(database: database, collection: name), for: [IndexReport].self, context.node)
        },
    ]

    private let context: AdminContext
    private let history: Collected<NodeHistory>
    private let recorder: Task<Void, Never>

    init(_ context: AdminContext) {
        let history: Collected<NodeHistory> = Collected(NodeHistory())
        (self.context, self.history) = (context, history)
        recorder = Task {
            let (ticks, tick) = AsyncStream.makeStream(of: Void.self)
            tick.yield()
            for await _ in ticks {
                let reading: NodeHistory.Reading = await ClusterReports.read(context)
                history.change { $0.append(reading) }
                context.node.environment.background.schedule(after: UInt64(NodeHistory.interval) * 1_000_000_000) { tick.yield() }
            }
        }
        context.node.reporter.change { $0 = { [weak self] question in self?.answer(question) } }
    }

    deinit { recorder.cancel() }

    /// Call it before the shards stop.
    func stop() async {
        recorder.cancel()
        await recorder.value
    }

    private static func read(_ context: AdminContext) async -> NodeHistory.Reading {
        let counters: RequestCounters = await context.latencies.totals()
        let (environment, folder): (Environment, String) = (context.node.environment, context.node.options.dataDirectory)
        var reading: NodeHistory.Reading = NodeHistory.Reading()
        reading.time = environment.clock.microsecondsSinceEpoch() / 1000
        reading.uptime = Double(context.millisecondsSince(context.startedAt)) / 1000
        reading.cpuSeconds = Double(clock()) / 1e6
        reading.memoryBytes = ProcessMemory()?.resident
        if let size = MachineLimits.diskSize(at: folder), let free = try? environment.fileSystem.freeSpace(folder) {
            reading.diskUsedBytes = max(size - free, 0)
        }
        for operation in RequestOperation.allCases {
            let name: String = operation.protocolName
            reading.requests[name, default: 0] += counters.requests(operation)
            for kind in RequestErrorKind.allCases { reading.errors[name, default: 0] += counters.errors(operation, kind) }
            for (index, count) in counters.buckets(operation).enumerated() { reading.buckets[index] += count }
        }
        return reading
    }

    private func answer(_ question: [UInt8]) -> [UInt8]? {
        switch try? JSONDecoder().decode(Question.self, from: Data(question)) {
        case nil: return nil
        case .node(let seconds)?:
            let history: NodeHistory = history.value
            let report: NodeReport = NodeReport(
                version: ProductVersion.text,
                uptimeSeconds: context.millisecondsSince(context.startedAt) / 1000,
                processors: ProcessLimits.processorCount,
                memoryLimitBytes: context.node.options.memory,
                diskSizeBytes: MachineLimits.diskSize(at: context.node.options.dataDirectory),
                latest: history.latest,
                history: history.samples(seconds: seconds)
            )
            return Self.json(report)
        case .indexes(let database, let collection)?:
            let reports: [IndexReport] = context.documents.indexUses(database: database, collection: collection).map {
                IndexReport(name: $0.name, uses: $0.uses, since: $0.since)
            }
            return Self.json(reports)
        }
    }

    private static func json(_ value: some Encodable) -> [UInt8]? { try? Array(JSONEncoder().encode(value)) }

    private static func ask<Report>(_ question: Question, for type: Report.Type, _ node: Node) async -> Answer<Report> {
        let reports: [MemberReport] = await withCheckedContinuation { continuation in
            node.askMembers(json(question) ?? []) { continuation.resume(returning: $0) }
        }
        let members: [Answer<Report>.Member] = reports.map { report in
            var member: Answer<Report>.Member = .init(hostId: report.hostID.description)
            do {
                member.report = try JSONDecoder().decode(type, from: Data(report.answer.get()))
            } catch {
                member.error = (error as? MemberReport.Failure)?.rawValue ?? "unreadable answer"
            }
            return member
        }
        return Answer(nodes: members)
    }
}
