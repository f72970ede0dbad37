// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Client
internal import Environment
internal import Model
internal import Storage
internal import ToolSupport

/// Sends `BULK` statements (`BulkStatement`) for one table to an embedded database or a cluster.
struct BulkConnection: Sendable {
    typealias Insert = @Sendable (_ mutation: [UInt8]) async throws(ImportError) -> Void

    private static let otherServer: ImportError = .usage(
        "the node cannot load Cassandra's SSTables; it must run this version of Tholos"
    )

    /// Opens and closes the database.
    let target: any ImportTarget
    let connection: DatabaseConnection
    var table: TableName
    private let environment: Environment

    init(to table: TableName, embedded: String?, node: ClientSettings, environment: Environment) async throws(ImportError) {
        self.table = table
        self.environment = environment
        if let embedded {
            let opened = try await EmbeddedImportTarget(folder: embedded, environment: environment)
            (target, connection) = (opened, .embedded(opened.embedded))
        } else {
            let opened = try await RemoteImportTarget(host: node.hosts[0], port: node.port, security: node.security)
            (target, connection) = (opened, .cluster(opened.client))
        }
    }

    init(to table: TableName, through target: RemoteImportTarget, environment: Environment) {
        self.table = table
        self.environment = environment
        self.target = target
        connection = target.connection
    }

    var name: String { target.name }

    func close() async throws(ImportError) { try await target.close() }

    /// Refuses a server that does not know `BULK` statements, whether or not the table exists.
    func requireTholos() async throws(ImportError) {
        do { _ = try await connection.query("BULK DESCRIBE \(table.cql)") } catch {
            if case .syntax? = error.serverError?.kind { throw Self.otherServer }
        }
    }

    func schema() async throws(ImportError) -> TableSchema { try await Self.schema(of: table, connection) }

    static func schema(of table: TableName, _ connection: DatabaseConnection) async throws(ImportError) -> TableSchema {
        let result: StatementResult
        do throws(ClientError) {
            result = try await connection.query("BULK DESCRIBE \(table.cql)")
        } catch {
            switch error.serverError?.kind {
            case .syntax?: throw Self.otherServer
            case .invalid? where error.message.contains("does not exist"):
                throw .usage("the table \(table) does not exist; create it first, as Cassandra's DESCRIBE shows it")
            case .invalid?, .unauthorized?: throw .usage("cannot import into \(table): \(error.message)")
            default: throw .failure("cannot read the schema of \(table): \(error)")
            }
        }
        guard case .rows(let rows) = result, let bytes = rows.arrays.first?.first ?? nil else {
            throw .failure("the node returned no schema for \(table)")
        }
        do throws(MalformedBytes) {
            return try bytes.withView { (view) throws(MalformedBytes) in
                var reader = ByteReader(view)
                return try TableSchema.decode(from: &reader)
            }
        } catch {
            throw .failure("cannot read the schema of \(table): \(error)")
        }
    }

    func hasRows() async -> Bool { await target.hasRows(table) }

    /// Stores the record, unless the table has it already or was truncated since `original` was read.
    func remember(_ record: SourceRecord, in original: TableSchema) async throws {
        let current = try await schema()
        guard current.storageID == original.storageID, SourceRecord(of: current) != record else { return }
        _ = try await connection.query("ALTER TABLE \(table.cql) WITH extensions = \(record.extensions(of: current))")
    }

    /// Returns a function that writes a mutation.
    ///
    /// Writes are idempotent, so it retries when the database is overloaded or slow, or a connection breaks.
    func prepareInsert(at consistency: Consistency) async throws(ImportError) -> Insert {
        let send: DatabaseConnection.Execute
        do { send = try await connection.prepare("BULK INSERT INTO \(table.cql) VALUES (?, ?)") } catch {
            throw .failure("\(error)")
        }
        return { (mutation) throws(ImportError) in
            let parameters = QueryParameters(consistency: consistency, values: Self.values(mutation, routedBy: mutation))
            for attempt in 0... {
                do throws(ClientError) {
                    return try await send(parameters)
                } catch {
                    guard attempt < 5, Self.isTransient(error) else {
                        throw .failure("a write to \(table) failed: \(error.advice(at: consistency))")
                    }
                    await environment.background.pause(nanoseconds: 200_000_000 << attempt)
                }
            }
        }
    }

    private static func isTransient(_ error: ClientError) -> Bool {
        switch (error.kind, error.serverError?.kind) {
        case (.timeout, _), (.connection, _), (_, .overloaded), (_, .writeTimeout): true
        default: false
        }
    }

    /// The request goes to a replica of the first partition.
    ///
    /// Files are in token order, so the others mostly have the same replicas.
    static func values(_ payload: [UInt8]?, routedBy mutation: [UInt8]) -> BoundValues {
        var builder = BoundValuesBuilder(capacity: (payload?.count ?? 0) + 256)
        builder.append { writer in
            mutation.withView { view in
                var entries = MutationReader(view)
                guard (try? entries.nextGroup()) != nil, let first = try? entries.nextEntry() else { return }
                var key = ByteReader(first.key)
                _ = try? Key.readPartitionKey(from: &key, into: &writer)
            }
        }
        builder.append(payload)
        return builder.finish()
    }
}
