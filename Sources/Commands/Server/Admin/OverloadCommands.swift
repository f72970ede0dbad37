// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Admission
internal import Documents
internal import Environment
import Model
internal import Node

/// The admin commands for rate limits, circuit breakers and running requests.
enum OverloadCommands {
    static let all: [NodeCommand] = [
        NodeCommand("getratelimits", .look, "Show the rate limits of the node, roles and partitions.") { _, context in
            limits(context)
        },
        NodeCommand(
            "setratelimit",
            .change,
            "Set the rate limit of this node until it restarts, or of a role.",
            [
                .init("requests", .text, "Requests per second; 0 for no limit."),
                .init("role", .text, "The role. Default: the node."),
            ],
            setLimit
        ),
        NodeCommand("listbreakers", .look, "List the circuit breakers of statements that have failed.") { _, context in
            breakers(context.admission)
        },
        NodeCommand("resetbreakers", .change, "Close all circuit breakers.") { _, context in
            BreakerReset(closed: context.admission.breakers.reset())
        },
        NodeCommand("listrefusals", .look, "List who was refused by which limit.") { _, context in refusals(context.admission) },
        NodeCommand("listrequests", .look, "List running requests.") { _, context in
            RequestList(requests: context.admission.running.all.map { describe($0, context) })
        },
        NodeCommand("cancelrequest", .change, "Cancel a running request.", [.init("id", .text, "Its id in listrequests.")], cancel),
    ]

    private static func limits(_ context: AdminContext) -> RateLimits {
        let schema: Schema = context.node.schema
        return RateLimits(
            node: context.admission.limits.nodeRate,
            roles: schema.roles.all.compactMap { role in role.requestsPerSecondMax.map { .init(role: role.name, requests: $0) } },
            tables: schema.tables.compactMap { table in
                let limit: PartitionRateLimit = table.options.partitionRateLimit
                let name: String = "\(table.keyspace).\(table.name)"
                return limit.isEmpty ? nil : .init(table: name, reads: Int(limit.reads), writes: Int(limit.writes))
            }
        )
    }

    private static func setLimit(_ arguments: AdminArguments, _ context: AdminContext) async throws(AdminFailure) -> RateLimits {
        let rate: Int = try number("requests", arguments, max: RequestLimits.rateMax)
        guard let name = arguments.text("role") else {
            context.settings.override(.requestRate) { $0.requestsPerSecondMax = rate }
            if !context.settings.current.isRateLimitingEnabled {
                context.settings.override(.rateLimiting) { $0.isRateLimitingEnabled = true }
            }
            return limits(context)
        }
        let plan: @Sendable (Schema) throws(AdminFailure) -> [SchemaEdit] = { (schema) throws(AdminFailure) in
            guard var role = schema.roles[name] else {
                throw AdminFailure(.badRequest, "there is no role \(AdminService.quoted(name))")
            }
            role.requestsPerSecondMax = rate == 0 ? nil : rate
            return [.putRole(role)]
        }
        try await context.changeSchema(of: "the role", plan)
        return limits(context)
    }

    private static func breakers(_ admission: AdmissionControl) -> BreakerList {
        let now: UInt64 = admission.clock.monotonicNanoseconds()
        let all: [BreakerList.Breaker] = admission.breakers.all.map { shape, state in
            var breaker: BreakerList.Breaker = .init(table: shape.table, statement: shape.text)
            if !shape.tokens.isEmpty { breaker.tokens = shape.tokens.map { String($0) } }
            (breaker.role, breaker.timeoutMilliseconds) = (shape.role, shape.timeLimit.map { Int($0) })
            (breaker.failures, breaker.reason, breaker.refusals) = (state.failures, state.reason.rawValue, state.refusals)
            if let probeAt = state.probeAt {
                breaker.state = state.isProbing ? "probing" : "open"
                breaker.probeInMilliseconds = Int((max(probeAt, now) - now) / 1_000_000)
            }
            return breaker
        }
        return BreakerList(breakers: all.sorted { ($1.failures, $0.table, $0.statement) < ($0.failures, $1.table, $1.statement) })
    }

    private static func refusals(_ admission: AdmissionControl) -> RefusalList {
        let all: [RefusalList.Entry] = admission.refusals.all.map { key, count in
            var entry: RefusalList.Entry = .init(host: key.host, limit: key.limit.rawValue)
            (entry.role, entry.table, entry.count) = (key.role, key.table, count.count)
            entry.secondsAgo = Int((admission.clock.monotonicNanoseconds() - count.last) / 1_000_000_000)
            return entry
        }
        return RefusalList(refusals: all.sorted { ($1.count, $0.host, $0.limit) < ($0.count, $1.host, $1.limit) })
    }

    private static func cancel(_ arguments: AdminArguments, _ context: AdminContext) throws(AdminFailure) -> RequestList {
        let id: Int = try number("id", arguments, max: Int(Int32.max))
        guard let entry = context.admission.running.all.first(where: { $0.id == id }) else {
            throw AdminFailure(.failed, "no request \(id) is running on this node; it may have ended, see listrequests")
        }
        entry.request.stop(.cancelled)
        return RequestList(requests: [describe(entry, context)])
    }

    private static func describe(_ entry: RunningRequests.Entry, _ context: AdminContext) -> RequestList.Request {
        let summary: RequestSummary = entry.request.summary
        var request: RequestList.Request = .init(id: entry.id, table: summary.table, statement: summary.shape)
        (request.language, request.role, request.client) = (
            summary.language.rawValue, summary.requester.role, summary.requester.client
        )
        request.milliseconds = context.millisecondsSince(entry.start)
        return request
    }

    private static func number(_ name: String, _ arguments: AdminArguments, max: Int) throws(AdminFailure) -> Int {
        let text: String = arguments.text(name) ?? ""
        guard let number = Int(text), (0...max).contains(number) else {
            throw AdminFailure(.badRequest, "\(name): expected a whole number from 0 to \(max), got \(AdminService.quoted(text))")
        }
        return number
    }
}

extension AdminContext {
    fileprivate var admission: AdmissionControl { documents.admissionControl }
}

extension AdmissionSettings {
    init(_ configuration: Configuration) {
        self.init()
        requestsPerSecond = configuration.isRateLimitingEnabled ? configuration.requestsPerSecondMax : 0
        breakerFailures = configuration.circuitBreakerFailures
        breakerOpenTime = configuration.circuitBreakerOpenTime.nanoseconds
        readTimeLimit = configuration.rangeRequestTimeout.nanoseconds
        slowQueryThreshold = configuration.slowQueryThreshold.nanoseconds
        documentTimeLimit = configuration.documentRequestTimeout.nanoseconds
    }
}
