// SPDX-License-Identifier: Apache-2.0

package import Access
internal import Bytes
package import CQLProtocol
internal import Cluster
internal import Environment
package import Model
internal import Node
internal import Storage

/// A request whose client wants to know what becomes of it.
package struct RequestTrace: Sendable {
    /// What the client finds the trace by in `system_traces`.
    package let id: UUID
    /// What was asked, in the words that programs know from Cassandra.
    let request: String
    let parameters: [String: String]
    /// The client's address, of 4 or 16 bytes; nil if it isn't known.
    let client: [UInt8]?
    /// The shard of the client's connection.
    let shard: Int
    /// In microseconds since 1970.
    let startedAt: Int64
    /// By the clock that time is measured with, in nanoseconds.
    let start: UInt64
}

extension QueryProcessor {
    /// How long traces are kept, in seconds.
    private static let traceLifetime: UInt32 = 86_400
    /// The longest text that a trace has of a statement or an error, in Unicode scalars, of which a character may have many.
    private static let tracedTextMax = 10_000

    private static func shown(_ text: String) -> String { String(text.unicodeScalars.prefix(tracedTextMax)) }

    /// Only what is shown is searched for passwords: a text may have megabytes.
    private static func shown(statement text: String) -> String { shown(PasswordRedaction.redacted(shown(text))) }

    /// Begins the trace of a request that has just come.
    ///
    /// - Parameters:
    ///   - client: its address and port.
    ///   - shard: that of its connection.
    ///   - caller: who may read it without a grant.
    package func trace(_ request: Request, of client: String, on shard: Int, caller: Caller = .unrestricted) -> RequestTrace {
        let startedAt = clock.next()
        let random: UInt64 = node.environment.random.next()
        let (name, parameters) = description(of: request)
        return RequestTrace(
            id: TimeUUID.make(microseconds: startedAt, clockAndNode: OwnTraces(caller)?.marking(random) ?? random),
            request: name,
            parameters: parameters,
            client: client.lastIndex(of: ":").flatMap { try? CQLType.inet.parse(text: String(client[..<$0])) },
            shard: shard,
            startedAt: startedAt,
            start: node.environment.clock.monotonicNanoseconds()
        )
    }

    private func description(of request: Request) -> (name: String, parameters: [String: String]) {
        switch request {
        case .query(let text, let parameters):
            ("Execute CQL3 query", Self.description(of: text, parameters))
        case .execute(let id, _, let parameters):
            ("Execute CQL3 prepared query", Self.description(of: text(of: id), parameters))
        case .prepare(let text, _):
            ("Preparing CQL3 query", ["query": Self.shown(statement: text)])
        case .batch(let batch):
            ("Execute batch of CQL3 queries", ["consistency_level": batch.consistency.description])
        case .options, .startup, .register, .authResponse:
            (request.opcode.name, [:])
        }
    }

    private static func description(of text: String?, _ parameters: QueryParameters) -> [String: String] {
        var description = [
            "consistency_level": parameters.consistency.description,
            "serial_consistency_level": (parameters.serialConsistency ?? .serial).description,
        ]
        description["query"] = text.map { shown(statement: $0) }
        description["page_size"] = parameters.pageSize.map { String($0) }
        return description
    }

    /// Has every node keep what has come of a traced request: drivers ask any of them for it.
    package func keep(_ trace: RequestTrace, _ outcome: StatementOutcome) {
        let elapsed = (node.environment.clock.monotonicNanoseconds() - trace.start) / 1000
        let liveness = Liveness(
            timestamp: trace.startedAt,
            ttl: Self.traceLifetime,
            expiry: trace.startedAt / 1_000_000 + Int64(Self.traceLifetime)
        )
        var mutation = MutationWriter(capacity: 1024)
        for table in SystemSchema.traceTables {
            var rows = VirtualRows(table, liveness: liveness)
            if table.name == "sessions" {
                rows.append(session(trace, elapsed))
            } else {
                for event in events(trace, outcome, elapsed) { rows.append(event) }
            }
            rows.append(to: &mutation)
        }
        let bytes = mutation.bytes.array
        let token = trace.id.bytes.withView { Model.Token(partitionKey: $0) }
        proxy.write(bytes, token: token, in: SystemSchema.traceTables[0].keyspace, at: .one) { _ in }
        proxy.write(bytes, token: token, toNodes: proxy.otherOwners.filter(proxy.isAlive)) { _, _ in }
    }

    /// The row of `system_traces.sessions`. That it has a duration tells drivers that the trace is whole.
    private func session(_ trace: RequestTrace, _ elapsed: UInt64) -> VirtualRows.Row {
        let parameters = trace.parameters.sorted { $0.key < $1.key }
        let (address, port) = ownAddress
        var row: VirtualRows.Row = [
            "session_id": ValueCoding.uuid(trace.id),
            "command": ValueCoding.text("QUERY"),
            "coordinator": address,
            "coordinator_port": ValueCoding.int32(port),
            "duration": ValueCoding.int32(Int32(clamping: elapsed)),
            "parameters": ValueCoding.map(
                parameters.map { (key: ValueCoding.text($0.key), value: ValueCoding.text($0.value)) }
            ),
            "request": ValueCoding.text(trace.request),
            "started_at": ValueCoding.timestamp(milliseconds: trace.startedAt / 1000),
        ]
        row["client"] = trace.client
        return row
    }

    /// The rows of `system_traces.events`.
    private func events(
        _ trace: RequestTrace,
        _ outcome: StatementOutcome,
        _ elapsed: UInt64
    ) -> [VirtualRows.Row] {
        var events: [(activity: String, elapsed: UInt64)] = [("Taken up by shard \(trace.shard)", 0)]
        let cost = outcome.cost
        if cost != ReadCost() {
            let found = "\(cost.fragments) row fragments and \(cost.tombstones) deletions"
            events.append(("Looked at \(found), and at \(cost.blocks) blocks of SSTables", elapsed))
        }
        switch outcome.result {
        case .success: events.append(("Done", elapsed))
        case .failure(let error): events.append(("Failed: \(Self.shown(error.message))", elapsed))
        }
        let (address, port) = ownAddress
        return events.enumerated().map { index, event in
            // Later than those before it, so that they stay in order.
            let time = trace.startedAt + Int64(clamping: event.elapsed) + Int64(index)
            let id = TimeUUID.make(microseconds: time, clockAndNode: node.environment.random.next())
            return [
                "session_id": ValueCoding.uuid(trace.id),
                "event_id": ValueCoding.uuid(id),
                "activity": ValueCoding.text(event.activity),
                "source": address,
                "source_elapsed": ValueCoding.int32(Int32(clamping: event.elapsed)),
                "source_port": ValueCoding.int32(port),
                "thread": ValueCoding.text("shard \(trace.shard)"),
            ]
        }
    }

    /// Where other nodes reach this one.
    private var ownAddress: (ip: [UInt8], port: Int32) {
        guard let record = proxy.member(NodeID(node.hostID)) else { return (system.listenAddress, system.listenPort) }
        return (record.address.ip, Int32(record.address.port))
    }
}
