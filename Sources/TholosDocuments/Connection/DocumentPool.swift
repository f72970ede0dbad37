// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Client
internal import DocumentDriver
internal import MongoProtocol
internal import Synchronization
package import TholosClient

/// What runs a session's MongoDB commands: a cluster, or a folder in this process.
package protocol DocumentTransport: Sendable {
    /// For how long a request is retried while its nodes are unavailable.
    var reconnectWait: Duration { get }

    /// The nodes to try, the best first; at least one.
    func nodes() throws(TholosError) -> [String]

    /// Returns the reply, which may report a failure. The server may hold the command for `wait` before it answers.
    func send(_ request: CommandRequest, to node: String, wait: Duration) async throws(TholosError) -> Document

    func close() async
}

/// Connections to the document ports of the nodes that a CQL client has found, with the same login and TLS.
final class DocumentPool: DocumentTransport {
    private struct Host {
        let requests: Semaphore = Semaphore(64)
        var idle: [DocumentClient] = []
        var lastFailure: Instant?
    }

    private struct State {
        var hosts: [String: Host] = [:]
        var busy: [ObjectIdentifier: DocumentClient] = [:]
        var isClosed: Bool = false
    }

    /// For so long after a failure, a node is tried last.
    private static let penalty: Duration = .seconds(5)

    private let cluster: ClusterClient
    private let port: Int
    private let state: Mutex<State> = Mutex(State())

    init(_ cluster: ClusterClient, port: Int) {
        self.cluster = cluster
        self.port = port
    }

    var reconnectWait: Duration { .nanoseconds(cluster.settings.requestTimeout) }

    func nodes() throws(TholosError) -> [String] {
        guard !state.withLock({ $0.isClosed }) else { throw .closed }
        let hosts: [String]
        do { hosts = try cluster.hosts() } catch { throw TholosError(error) }
        closeIdleConnections(except: hosts)
        let failed = hosts.filter { hasFailed($0, since: .now - Self.penalty) }
        return hosts.filter { !failed.contains($0) } + failed
    }

    /// A node that stops closes its CQL port first, and then waits for its document clients to leave.
    private func closeIdleConnections(except hosts: [String]) {
        state.withLock { state in
            for (name, host) in state.hosts where !host.idle.isEmpty && !hosts.contains(name) {
                state.hosts[name]?.idle = []
                Task { [idle = host.idle] in for client in idle { await client.close() } }
            }
        }
    }

    private func hasFailed(_ host: String, since time: Instant) -> Bool {
        state.withLock { $0.hosts[host]?.lastFailure.map { $0 > time } ?? false }
    }

    func send(_ request: CommandRequest, to host: String, wait: Duration) async throws(TholosError) -> Document {
        // Change streams wait most of the time, and must neither keep requests out nor queue behind them.
        guard wait == .zero else { return try await exchange(request, with: host, wait: wait) }
        let arrival = Instant.now
        let requests = state.withLock { state in
            let known = state.hosts[host] ?? Host()
            state.hosts[host] = known
            return known.requests
        }
        try await requests.acquire()
        defer { requests.release() }
        // Otherwise each request of a queue would wait for its own timeout.
        guard arrival.duration(to: .now) < .milliseconds(100) || !hasFailed(host, since: arrival) else {
            throw TholosError(ClientError(.connection, "\(host) failed while the request waited for a connection").unsent)
        }
        return try await exchange(request, with: host, wait: wait)
    }

    private func exchange(_ request: CommandRequest, with host: String, wait: Duration) async throws(TholosError) -> Document {
        guard !Task.isCancelled else { throw .cancelled }
        let client = try takeClient(of: host)
        let timeout = Duration.nanoseconds(cluster.settings.requestTimeout) + wait
        let result: Result<Document, TholosError>
        let isNodesFault: Bool
        do {
            let reply = try await client.run(request, timeout: timeout)
            result = .success(reply)
            isNodesFault = ServerFailure(reply).map { [.hostUnreachable, .shutdownInProgress].contains($0.code) } ?? false
        } catch {
            result = .failure(TholosError(error, at: client.place))
            isNodesFault = !Task.isCancelled
        }
        let isClosed = state.withLock { state in
            state.busy[ObjectIdentifier(client)] = nil
            if isNodesFault { state.hosts[host, default: Host()].lastFailure = .now }
            if !state.isClosed { state.hosts[host, default: Host()].idle.append(client) }
            return state.isClosed
        }
        guard isClosed else { return try result.get() }
        await client.close()
        return try result.mapError { _ in TholosError.closed }.get()
    }

    private func takeClient(of host: String) throws(TholosError) -> DocumentClient {
        try state.withLock { (state) throws(TholosError) in
            guard !state.isClosed else { throw .closed }
            let client = state.hosts[host]?.idle.popLast() ?? newClient(of: host)
            state.busy[ObjectIdentifier(client)] = client
            return client
        }
    }

    private func newClient(of host: String) -> DocumentClient {
        var handshake = DocumentClient.Handshake()
        handshake.connectMilliseconds = Int64(cluster.settings.connectTimeout / 1_000_000)
        handshake.portName = "documentPort:"
        return DocumentClient(
            host: host,
            port: port,
            timeoutSeconds: Int(cluster.settings.requestTimeout / 1_000_000_000),
            security: cluster.settings.security,
            handshake: handshake
        )
    }

    func close() async {
        let clients = state.withLock { state in
            state.isClosed = true
            defer { state.hosts = [:] }
            return state.hosts.values.flatMap(\.idle) + state.busy.values
        }
        for client in clients { await client.close() }
    }
}
