// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Client
internal import Model

/// A connection to a Tholos cluster.
///
/// A session finds the other nodes, reconnects, and sends prepared statements to the shard that owns their partition. Create one for the
/// whole application, use it from any task, and `close()` it at the end.
public final class TholosSession: Sendable {
    private let client: ClusterClient

    private init(_ client: ClusterClient) { self.client = client }

    /// Connects to the cluster through the first of `hosts` that answers.
    ///
    /// - Parameters:
    ///   - hosts: names or addresses of some nodes.
    ///   - port: their CQL port.
    ///   - keyspace: the keyspace of unqualified table names.
    ///   - requestTimeout: how long to wait for each response.
    ///   - login: for a cluster that requires one.
    ///   - tls: nil for plain connections.
    ///   - loadBalancing: which nodes get the requests.
    /// - Returns: a session that is ready for requests.
    /// - Throws: if no host answers, the login or TLS fails, or the keyspace or data center does not exist.
    public static func connect(
        hosts: [String] = ["127.0.0.1"],
        port: Int = 9042,
        keyspace: String? = nil,
        requestTimeout: Duration = .seconds(30),
        login: TholosLogin? = nil,
        tls: TholosTLS? = nil,
        loadBalancing: TholosLoadBalancing = TholosLoadBalancing()
    ) async throws(TholosError) -> TholosSession {
        guard (1...65_535).contains(port) else { throw TholosError(.invalidArgument, "port: expected 1 to 65535, got \(port)") }
        var settings: ClientSettings = ClientSettings(hosts: hosts, port: port, security: try ConnectionSecurity(login, tls))
        settings.keyspace = keyspace
        settings.requestTimeout = UInt64(min(max(requestTimeout / .nanoseconds(1), 0), 1e18))
        let routing: RoutingSettings = try loadBalancing.routing()
        return TholosSession(
            try await translating { () async throws(ClientError) in try await ClusterClient.connect(settings, routing) }
        )
    }

    /// Closes all connections.
    ///
    /// Requests in flight fail.
    public func close() async { await client.close() }

    /// Prepares a statement with `?` markers, to be executed many times.
    public func prepare(_ cql: String) async throws(TholosError) -> TholosStatement {
        TholosStatement(try await Self.translating { () async throws(ClientError) in try await client.prepare(cql) })
    }

    /// Executes a statement and returns its first page, which is empty unless it yields rows.
    ///
    /// With `values`, the statement is prepared first, which takes a second request.
    @discardableResult
    public func execute(
        _ cql: String,
        _ values: [any TholosBindable] = [],
        options: TholosOptions = TholosOptions()
    ) async throws(TholosError) -> TholosPage {
        guard values.isEmpty else { return try await execute(prepare(cql), values, options: options) }
        let parameters: QueryParameters = try options.parameters(.none)
        return try TholosPage(
            await Self.translating { () async throws(ClientError) in
                try await client.query(cql, parameters, isIdempotent: options.isIdempotent)
            }
        )
    }

    /// Executes a prepared statement with one value for each marker, and returns its first page.
    @discardableResult
    public func execute(
        _ statement: TholosStatement,
        _ values: [any TholosBindable] = [],
        options: TholosOptions = TholosOptions()
    ) async throws(TholosError) -> TholosPage {
        let parameters: QueryParameters = try options.parameters(statement.bind(values))
        return try TholosPage(
            await Self.translating { () async throws(ClientError) in
                try await client.execute(statement.prepared, parameters, isIdempotent: options.isIdempotent)
            }
        )
    }

    /// All rows of a query.
    ///
    /// Each page is fetched when the previous one has been consumed.
    public func rows(_ cql: String, _ values: [any TholosBindable] = [], options: TholosOptions = TholosOptions()) -> TholosRows {
        TholosRows(options: options) { (options) async throws(TholosError) in try await self.execute(cql, values, options: options)
        }
    }

    /// All rows of a prepared query.
    ///
    /// Each page is fetched when the previous one has been consumed.
    public func rows(
        _ statement: TholosStatement,
        _ values: [any TholosBindable] = [],
        options: TholosOptions = TholosOptions()
    ) -> TholosRows {
        TholosRows(options: options) { (options) async throws(TholosError) in
            try await self.execute(statement, values, options: options)
        }
    }

    private static func translating<Value>(_ body: () async throws(ClientError) -> Value) async throws(TholosError) -> Value {
        do throws(ClientError) { return try await body() } catch { throw TholosError(error) }
    }
}

/// A prepared statement.
///
/// It is prepared again automatically if a node has forgotten it.
public struct TholosStatement: Sendable {
    let prepared: PreparedStatement

    init(_ prepared: PreparedStatement) { self.prepared = prepared }

    func bind(_ values: [any TholosBindable]) throws(TholosError) -> BoundValues {
        let markers: [ColumnSpecification] = prepared.markers
        guard values.count == markers.count else {
            throw TholosError(.invalidArgument, "the statement has \(markers.count) markers, but got \(values.count) values")
        }
        var builder: BoundValuesBuilder = BoundValuesBuilder()
        for (value, marker) in zip(values, markers) {
            builder.append(try value.tholosValue.encoded(as: marker.type, marker: marker.name))
        }
        return builder.finish()
    }
}

/// The options of one request.
public struct TholosOptions: Sendable {
    /// How many replicas must respond.
    public enum Consistency: UInt16, Sendable {
        case any, one, two, three, quorum, all, localQuorum, eachQuorum, serial, localSerial, localOne
    }

    /// The consistency level.
    public var consistency: Consistency
    /// The most rows of a page.
    public var pageSize: Int
    /// Where to continue: the `pagingState` of the previous page.
    public var pagingState: [UInt8]?
    /// Whether the request may be retried when its outcome is unknown.
    ///
    /// By default, only `SELECT` is.
    public var isIdempotent: Bool?

    /// Creates options; see the properties.
    public init(consistency: Consistency = .localOne, pageSize: Int = 5000, pagingState: [UInt8]? = nil, isIdempotent: Bool? = nil)
    {
        self.consistency = consistency
        self.pageSize = pageSize
        self.pagingState = pagingState
        self.isIdempotent = isIdempotent
    }

    func parameters(_ values: BoundValues) throws(TholosError) -> QueryParameters {
        guard pageSize > 0 else { throw TholosError(.invalidArgument, "pageSize: expected 1 or more, got \(pageSize)") }
        return QueryParameters(
            consistency: Model.Consistency(rawValue: consistency.rawValue) ?? .localOne,
            values: values,
            pageSize: Int32(clamping: pageSize),
            pagingState: pagingState
        )
    }
}
