// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import Admission
internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node

/// Takes a node's document commands through the rate limits and circuit breakers, and lists them while they run.
final class CommandAdmission: Sendable {
    /// Drivers need these to connect, to monitor the node and to clean up; operators, to end an overload.
    private static let unlimited: Set<String> = [
        "hello", "isMaster", "ismaster", "ping", "buildInfo", "buildinfo", "saslStart", "saslContinue", "logout", "endSessions",
        "killCursors", "abortTransaction", "currentOp", "killOp",
    ]
    /// Refusals by a rate limit leave the node at least this many nanoseconds apart.
    private static let refusalInterval: UInt64 = 250_000

    private let node: Node
    let control: AdmissionControl
    private let pacer: Pacer = Pacer()

    init(_ node: Node, _ control: AdmissionControl) {
        self.node = node
        self.control = control
    }

    /// Whether requests need `admit`. Even an async call that returns at once has its cost.
    var hasRateLimits: Bool { control.limits.nodeRate > 0 || schemaLimits.roles }

    /// Counts a request against the limits of the node and of its role, before it is parsed.
    func admit(_ request: CommandRequest, on connection: ConnectionState) async throws(DocumentError) {
        let principal: Principal = connection.principal
        // A client that has not logged in is refused anyway, and must not use up the node's limit.
        guard !connection.isAnonymous, !Self.unlimited.contains(request.body.first?.name ?? "") else { return }
        let rate: Int = connection.privileges(on: node)?.roles.first?.requestsPerSecondMax ?? 0
        let now: UInt64 = control.clock.monotonicNanoseconds()
        let account: RequestLimits.Account = control.limits.account(of: principal.name)
        guard case .refused(let refusal) = control.limits.admit(account, roleRate: rate, now: now) else { return }
        control.refusals.record(refusal, of: connection.requester, now: now)
        // A connection runs one command at a time, so a late reply slows a client that does not back off.
        if case let wait = pacer.reserve(Self.refusalInterval, now: now), wait > 0 {
            let executor: any Executor = node.shards[connection.id % node.shards.count].executor
            await executor.pause(nanoseconds: wait)
        }
        throw DocumentError(refusal)
    }

    /// Runs a command, unless one of its partitions is over its limit or its breaker is open.
    @inline(__always)
    func run(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let now: UInt64 = control.clock.monotonicNanoseconds()
        do throws(Refusal) {
            if let shape = watchedShape(of: invocation) {
                try control.admit(shape, from: invocation.connection.requester, now: now)
            }
            if schemaLimits.partitions { try NamedPartitions(invocation, in: node.schema).admit(control) }
        } catch {
            throw DocumentError(error)
        }
        // No timer: it could not fire while a long expression holds the shard.
        let working: Operation = invocation.working
        if let limit = control.documentTimeLimit, invocation.command.isDataCommand,
            invocation.maxTime == nil
        {
            working.setDefaultDeadline(now + limit)
        }
        let ticket: RunningRequests.Ticket = control.running.add(
            invocation,
            shard: invocation.connection.id,
            now: now,
            timeLimit: nil
        )
        defer {
            control.running.remove(ticket)
            if Collation.hasBrokenMarks { invocation.service.note(.combiningMarks) }
            if invocation.command.isWrite { invocation.service.slowQueryLog.note(write: invocation, start: now) }
        }
        do throws(DocumentError) {
            let reply: Document
            do throws(DocumentError) {
                reply = try await invocation.command.run(invocation)
            } catch {
                reply = try await invocation.restart(after: error)
            }
            record(.success, invocation)
            return reply
        } catch {
            switch error.code {
            case .maxTimeMSExpired: record(.failure(.timeout), invocation)
            case .exceededMemoryLimit, .queryExceededMemoryLimitNoDiskUseAllowed: record(.failure(.workLimit), invocation)
            default: record(.inconclusive, invocation)
            }
            // A wait for replicas or locks that the deadline has ended must not look like a fault on which drivers retry.
            let isHeldUp = error.code == .temporarilyUnavailable && invocation.command.isWrite && invocation.step == nil
            if error.code == .exceededTimeLimit || isHeldUp { try working.checkDeadline() }
            // An earlier attempt of a retryable write may have written, also through another node.
            throw working.hasWritten || working.retry != nil ? error.afterWrites : error
        }
    }

    private var schemaLimits: (roles: Bool, partitions: Bool) { control.schemaLimits(epoch: node.schemaEpoch, node.schema) }

    private func record(_ outcome: CircuitBreakers.Outcome, _ invocation: Invocation) {
        guard let shape = watchedShape(of: invocation, hasFailed: outcome.isFailure) else { return }
        control.breakers.record(outcome, of: shape, now: control.clock.monotonicNanoseconds())
    }

    /// Nil if the command has no breaker and needs none.
    private func watchedShape(of invocation: Invocation, hasFailed: Bool = false) -> StatementShape? {
        guard hasFailed || !control.breakers.isIdle, Command.queries.contains(invocation.arguments.owner),
            let namespace = try? invocation.namespace(), let table = Catalog.table(namespace, in: node.schema),
            hasFailed || control.breakers.watches(table), !NamedPartitions.isLookup(invocation)
        else { return nil }
        let timeLimit: UInt64? = invocation.maxTime.map { $0 * 1_000_000 }
        return StatementShape(
            CommandShape(invocation).text,
            on: table,
            role: invocation.connection.principal.name,
            timeLimit: timeLimit
        )
    }
}

extension Invocation: RunningRequest {
    var summary: RequestSummary {
        let name: Value? = arguments.owner == "getMore" ? arguments.value("collection") : isShown ? subject : nil
        let table: String = "\(database).\(name?.asString ?? "$cmd")"
        return RequestSummary(.documents, connection.requester, table: table, shape: CommandShape(self).text)
    }

    var mayIdle: Bool { arguments.owner == "getMore" }

    func stop(_: StopReason) { working.kill() }

    /// The operation that does its work: for a `getMore`, that of the command which opened the cursor.
    var working: Operation {
        guard arguments.owner == "getMore", case .int64(let id) = subject else { return operation }
        return service.cursors.cursor(id)?.operation ?? operation
    }

    /// Whether its fields may be shown.
    ///
    /// Those of other commands may hold passwords.
    var isShown: Bool {
        command.isDataCommand
            || ["createIndexes", "collMod", "validate", "currentOp"].contains(arguments.owner)
    }

    /// `maxTimeMS`, which `init` has checked.
    fileprivate var maxTime: UInt64? { arguments.value("maxTimeMS")?.asExactInt64.map { UInt64($0) } }
}

extension ConnectionState {
    var requester: Requester { Requester(role: principal.name, client: client) }
}

extension DocumentError {
    /// With these labels, current drivers back off and retry any command.
    fileprivate init(_ refusal: Refusal) {
        let labels: Value = ["SystemOverloadedError", "RetryableError", "NoWritesPerformed"]
        self.init(.ingressRequestRateLimitExceeded, refusal.message, details: ["errorLabels": labels])
    }
}
