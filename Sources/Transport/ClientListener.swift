// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// A client's connection as its listener sees it.
///
/// Used on the connection's event loop only.
protocol ServedConnection: AnyObject, Sendable {
    var id: UInt64 { get }
    var eventLoop: any EventLoop { get }
    /// How many requests have arrived.
    var takenCount: Int { get }
    /// Resumes a connection that waited in its shard's `RequestSpace`.
    func goOn()
    /// Takes no more requests, and closes once the running ones are answered.
    func drain()
    /// Closes at once.
    func close()
}

/// What the client ports of every protocol have in common: binding, the limits on connections and memory, and a graceful stop.
final class ClientListener<Connection: ServedConnection>: Sendable {
    let loops: ShardLoops
    let notices: RareNotices
    private let connectionLimit: Int
    /// A connection stops being writable above this many unsent bytes.
    let watermark: ChannelOptions.Types.WriteBufferWaterMark
    private let registries: [ConnectionRegistry<Connection>]
    private let nextID = Atomic<UInt64>(1)
    private let isClosed = Atomic(false)
    private let openCount = Atomic<Int>(0)

    /// - Parameter requestCounts: the requests that an earlier listener has served, by shard.
    init(_ limits: some ListenerLimits, loops: ShardLoops, requestCounts: [Int] = []) {
        self.loops = loops
        notices = RareNotices(limits.notice)
        connectionLimit = limits.connectionLimit
        let high = max(limits.responseByteLimit, 2)
        watermark = .init(low: high / 2, high: high)
        registries = (0..<loops.count).map { shard in
            ConnectionRegistry(
                requestCount: shard < requestCounts.count ? requestCounts[shard] : 0,
                requestSpaceMax: max(limits.requestSpaceMax / loops.count, 1)
            )
        }
    }

    var connectionCount: Int { openCount.load(ordering: .relaxed) }

    func registry(_ shard: Int) -> ConnectionRegistry<Connection> { registries[shard] }

    /// Opens a port.
    ///
    /// - Parameters:
    ///   - name: what the port is for, in the error.
    ///   - steering: sees each accepted channel first.
    ///   - initialize: adds the protocol's handler to an accepted channel, on that channel's loop.
    /// - Throws: `TransportError` when the port can't be bound.
    func bind(
        host: String,
        port: Int,
        for name: String,
        steering: (any ChannelHandler & Sendable)? = nil,
        initialize: @escaping @Sendable (any Channel) throws -> Void
    ) async throws -> any Channel {
        let bootstrap = ServerBootstrap(group: loops.group)
            .serverChannelOption(.backlog, value: 1024)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .serverChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    if let steering { try channel.pipeline.syncOperations.addHandler(steering) }
                }
            }
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            // A client that vanished without a word doesn't keep its connection for ever.
            .childChannelOption(.socketOption(.so_keepalive), value: 1)
            .childChannelOption(.allowRemoteHalfClosure, value: true)
            .childChannelOption(.writeBufferWaterMark, value: watermark)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture { try initialize(channel) }
            }
        do {
            return try await bootstrap.bind(host: host, port: port).get()
        } catch {
            throw TransportError.cannotListen(for: name, on: "\(host):\(port)", error)
        }
    }

    /// Counts an accepted channel until it closes.
    ///
    /// Called on the channel's loop.
    ///
    /// - Throws: `TransportError` at the connection limit and during shutdown; the channel is then to be closed.
    func admit(_ channel: any Channel) throws -> AcceptedClient {
        guard !isClosed.load(ordering: .relaxed) else { throw TransportError("no more clients are served") }
        let client = AcceptedClient(
            id: nextID.wrappingAdd(1, ordering: .relaxed).oldValue,
            shard: loops.shard(of: channel.eventLoop) ?? 0,
            remoteAddress: channel.remoteAddress.map { "\($0.ipAddress ?? "?"):\($0.port ?? 0)" } ?? "?"
        )
        let count = openCount.wrappingAdd(1, ordering: .relaxed).newValue
        channel.closeFuture.whenComplete { _ in
            _ = self.openCount.wrappingSubtract(1, ordering: .relaxed)
        }
        guard count <= connectionLimit else {
            notices.tell(
                "Clients are turned away, since \(connectionLimit) are connected, which is the limit"
                    + " (see native_transport_max_concurrent_connections)"
            )
            throw TransportError("there are \(connectionLimit) connections, which is the limit")
        }
        return client
    }

    /// Runs `body` on every shard's loop, with that shard's connections.
    func forEachShard(_ body: @escaping @Sendable (ConnectionRegistry<Connection>) -> Void) {
        for (registry, executor) in zip(registries, loops.executors) { executor.execute { body(registry) } }
    }

    /// Closes the ports, lets running requests finish, and closes all connections: after `gracePeriod` nanoseconds at the latest.
    func shutdown(ports: [any Channel], gracePeriod: UInt64) async {
        for port in ports { try? await port.close().get() }
        // An accepted channel may still be on its way from one loop to another, where nobody would close it.
        isClosed.store(true, ordering: .relaxed)
        forEachShard { registry in
            for handler in registry.handlers { handler.drain() }
        }
        // All shards begin at once: one after the other, each would have the whole period to itself.
        let ends = zip(registries, loops.executors).map { registry, executor in
            let done = executor.eventLoop.makePromise(of: Void.self)
            executor.execute {
                registry.whenEmpty { done.succeed(()) }
                executor.schedule(after: gracePeriod) {
                    for handler in registry.handlers { handler.close() }
                }
            }
            return done.futureResult
        }
        for end in ends { try? await end.get() }
    }
}

/// The settings that a `ClientListener` enforces.
protocol ListenerLimits {
    var connectionLimit: Int { get }
    var requestSpaceMax: Int { get }
    var responseByteLimit: Int { get }
    var notice: @Sendable (String) -> Void { get }
}

/// A client whose connection was accepted.
package struct AcceptedClient: Sendable {
    /// Unique among the connections of one server.
    package let id: UInt64
    /// The shard on whose event loop the connection lives.
    package let shard: Int
    /// The client's address and port.
    package let remoteAddress: String
}

/// The connections of one loop.
final class ConnectionRegistry<Connection: ServedConnection>: @unchecked Sendable {  // Owner: the loop.
    private var byID: [UInt64: Connection] = [:]
    private var onEmpty: (() -> Void)?
    /// How many requests came on connections that are closed.
    private(set) var closedRequestCount: Int
    /// The memory that their requests take.
    let requestSpace: RequestSpace

    init(requestCount: Int, requestSpaceMax: Int) {
        closedRequestCount = requestCount
        requestSpace = RequestSpace(sizeMax: requestSpaceMax)
    }

    var handlers: [Connection] { Array(byID.values) }

    func add(_ handler: Connection) { byID[handler.id] = handler }

    func remove(_ handler: Connection) {
        if byID.removeValue(forKey: handler.id) != nil { closedRequestCount += handler.takenCount }
        guard byID.isEmpty, let action = onEmpty else { return }
        onEmpty = nil
        action()
    }

    /// Calls `action` once there are no connections.
    func whenEmpty(_ action: @escaping () -> Void) {
        if byID.isEmpty {
            action()
        } else {
            onEmpty = action
        }
    }
}
