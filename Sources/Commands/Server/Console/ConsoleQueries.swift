// SPDX-License-Identifier: Apache-2.0

import Access
import AdminProtocol
internal import Admission
internal import Assembly
internal import BSON
import Bytes
import CQL
import CQLProtocol
internal import Documents
internal import Environment
import Model
internal import MongoProtocol
internal import Node
internal import ShellLanguage
internal import TextFormat
import Transport

/// Runs the statements of the console's query page, with the permissions, limits and audit of a driver's.
///
/// A response is one page. Its JSON has every digit of its numbers, and the fields of documents in their order.
struct ConsoleQueries: Sendable {
    private typealias Members = [(String, JSON)]

    private static let pageSize: Int32 = 100
    private static let command: AdminCommandDescription = AdminCommandDescription(
        name: "query",
        meaning: "Run a statement.",
        arguments: [
            .init("language", .text, "cql or documents."),
            .init("statement", .text, "One statement."),
            .init("keyspace", .text, "The default keyspace, or the database of db."),
            .init("consistency", .text, "The consistency level of CQL. Default: LOCAL_ONE."),
            .init("explain", .flag, "Return the plan without running the statement."),
            .init("page", .text, "The value of next in the previous response."),
            .init("close", .flag, "Close the cursor of page instead of reading it."),
        ]
    )

    private let database: Database
    private let clients: ServedClients
    private let reach: (cql: QueryReach, documents: QueryReach)

    private var node: Node { database.node }

    init(_ database: Database, clients: ServedClients, configuration: Configuration) {
        self.database = database
        self.clients = clients
        let documentHost: String? = configuration.documentPort.number > 0 ? configuration.documentHost : nil
        reach = (
            QueryReach(host: configuration.rpcAddress, adminHost: configuration.adminHost),
            QueryReach(host: documentHost, adminHost: configuration.adminHost)
        )
    }

    func answer(_ body: [UInt8], for caller: Caller) async -> HTTPResponse {
        let arguments: AdminArguments
        do { arguments = try AdminArguments(body, of: Self.command) } catch { return AdminService.response(error, status: 400) }
        let language: String = arguments.text("language") ?? ""
        guard language == "cql" || language == "documents" else {
            return ConsoleGate.failure(400, "language: expected cql or documents, got \(AdminService.quoted(language))")
        }
        let isCQL: Bool = language == "cql"
        guard caller.principal != .unrestricted || (isCQL ? reach.cql : reach.documents).includes(caller.client ?? "") else {
            let text: String =
                "logins are off and \(isCQL ? "rpc_address" : "document_address") is not the admin port's address, "
                + "so these queries are accepted only from this machine; turn on logins to allow them"
            node.audit.record(AuditEvent(.refusal, user: nil, client: caller.client, port: .admin, action: "query", error: text))
            return ConsoleGate.failure(403, text)
        }
        guard clients.count != nil else {
            return ConsoleGate.failure(
                503,
                "this node serves no clients now: it is starting or stopping, its disk fails, or after disablebinary"
            )
        }
        // Only the statement runs on the shard. Rendering a large page there would hold up its other requests.
        let shard: Shard = node.shards[Int(node.environment.random.next() % UInt64(node.shards.count))]
        do throws(ShellError) {
            let members: Members = try await isCQL ? cql(arguments, caller, on: shard) : documents(arguments, caller, on: shard)
            return HTTPResponse(status: 200, body: Array(JSON.object(members).line(.plain).utf8) + [0x0A])
        } catch {
            return ConsoleGate.failure(error.name == "Unauthorized" ? 403 : 400, error.description)
        }
    }

    // MARK: CQL

    private func cql(_ arguments: AdminArguments, _ caller: Caller, on shard: Shard) async throws(ShellError) -> Members {
        let level: String = arguments.text("consistency") ?? "LOCAL_ONE"
        guard let consistency = Consistency(name: level) else {
            throw .usage("unknown consistency level \(AdminService.quoted(level))")
        }
        var parameters: QueryParameters = QueryParameters(consistency: consistency, pageSize: Self.pageSize)
        if let page = arguments.text("page") {
            guard let state = Base64.decode(page) else { throw Self.badPage }
            parameters.pagingState = state
        }
        try admit(caller)
        let text = arguments.text("statement") ?? ""
        let statement = arguments.flag("explain", default: false) ? StatementText.explaining(text) : text
        let origin = StatementOrigin(keyspace: arguments.text("keyspace"), shard: shard, caller: caller)
        let outcome: StatementOutcome = await withCheckedContinuation { [parameters] continuation in
            shard.run { _ in
                database.cql.query(statement, parameters, origin) { continuation.resume(returning: $0) }
            }
        }
        var members: Members = [("warnings", .array(outcome.warnings.map(JSON.text)))]
        switch outcome.result {
        case .failure(let error): throw ShellError(code: error.code, message: error.message)
        case .success(.setKeyspace(let name)): members.append(("keyspace", .text(name)))
        case .success(.rows(let result)):
            let columns: [ColumnSpecification] = result.metadata.columns.columns
            let heads: [JSON] = columns.map { .object([("name", .text($0.name)), ("type", .text($0.type.description))]) }
            let rows: [JSON] = result.arrays.map { row in .array(zip(row, columns).map { .encoded(ValueText.json($0, $1.type)) }) }
            members += [("columns", .array(heads)), ("rows", .array(rows))]
            if let state = result.metadata.pagingState { members.append(("next", .text(Base64.encode(state)))) }
        case .success: break
        }
        return members
    }

    /// Counts a statement against the rate limits of the node and the role, as `RequestGate` does for a connection.
    private func admit(_ caller: Caller) throws(ShellError) {
        let (admission, role) = (database.cql.admission, caller.principal.name)
        let rate: Int = caller.principal.role(in: node.schema)?.requestsPerSecondMax ?? 0
        let now: UInt64 = admission.clock.monotonicNanoseconds()
        guard case .refused(let refusal) = admission.limits.admit(admission.limits.account(of: role), roleRate: rate, now: now)
        else { return }
        admission.refusals.record(refusal, of: Requester(role: role, client: caller.client ?? ""), now: now)
        throw ShellError(code: CQLError(refusal).code, message: refusal.message)
    }

    private static var badPage: ShellError { .usage("page: expected the value of next in the previous response") }

    // MARK: Documents

    private func documents(_ arguments: AdminArguments, _ caller: Caller, on shard: Shard) async throws(ShellError) -> Members {
        let connection: ConnectionState = ConnectionState(client: caller.client ?? "", principal: caller.principal)
        let send: OperationRunner.Send = { (command, name) throws(ShellError) in
            let request = CommandRequest(body: command.merging(["$db": .string(name)]))
            let reply: Document = await withTaskExecutorPreference(shard.executor) {
                await database.documents.run(request, connection: connection)
            }
            if let failure = ServerFailure(reply) { throw ShellError(failure) }
            return reply
        }
        let runner: OperationRunner = OperationRunner(send: send)
        if let page = arguments.text("page") {
            let parts: [Substring] = page.split(separator: ":", maxSplits: 1)
            guard parts.count == 2, let id = Int64(parts[0]) else { throw Self.badPage }
            let cursor: DocumentCursor = DocumentCursor(["cursor": ["id": .int64(id), "ns": .string(String(parts[1]))]])
            guard let getMore = cursor.getMore, !arguments.flag("close", default: false) else {
                await runner.discard(cursor)
                return []
            }
            return Self.members(
                DocumentCursor(try await send(getMore.merging(["batchSize": .int32(Self.pageSize)]), cursor.database))
            )
        }
        let outcome: OperationRunner.Outcome = try await runner.run(
            arguments.text("statement") ?? "",
            database: arguments.text("keyspace") ?? OperationRunner.defaultDatabase,
            constructors: Constructors(clock: node.environment.clock, random: node.environment.random),
            explains: arguments.flag("explain", default: false)
        )
        switch outcome {
        case .help(let text): return [("text", .text(text))]
        case .login: throw .usage("db.auth does not work in the console; log out, and log in as the other user")
        case .value(let value): return [("value", .encoded(ExtendedJSON.text(value)))]
        case .cursor(let cursor, _): return Self.members(cursor)
        }
    }

    private static func members(_ cursor: DocumentCursor) -> Members {
        let documents: Members = [("documents", .array(cursor.batch.map { .encoded(ExtendedJSON.text(.document($0))) }))]
        guard let collection = cursor.getMore?["collection"]?.asString else { return documents }
        return documents + [("next", .text("\(cursor.id):\(cursor.database).\(collection)"))]
    }
}
