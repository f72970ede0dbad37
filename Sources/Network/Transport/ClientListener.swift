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
    private let ownQuota: ConnectionQuota
    private let sharedQuota: ConnectionQuota?
    private let tls: ServerTLS?
    /// A connection stops being writable above this many unsent bytes.
    let watermark: ChannelOptions.Types.WriteBufferWaterMark
    private let registries: [ConnectionRegistry<Connection>]
    private let nextID = Atomic<UInt64>(1)
    private let isClosed = Atomic(false)

    /// - Parameter requestCounts: the requests that an earlier listener has served, by shard.
    init(_ limits: some ListenerLimits, loops: ShardLoops, requestCounts: [Int] = []) {
        self.loops = loops
        notices = RareNotices(limits.notice)
        ownQuota = ConnectionQuota(limit: limits.connectionLimit, origin: "set by native_transport_max_concurrent_connections")
        sharedQuota = limits.sharedQuota
        tls = limits.tls
        let high = max(limits.responseByteLimit, 2)
        watermark = .init(low: high / 2, high: high)
        registries = (0..<loops.count).map { shard in
            ConnectionRegistry(
                requestCount: shard < requestCounts.count ? requestCounts[shard] : 0,
                requestSpaceMax: max(limits.requestSpaceMax / loops.count, 1)
            )
        }
    }

    var connectionCount: Int { ownQuota.count }

    func registry(_ shard: Int) -> ConnectionRegistry<Connection> { registries[shard] }

    /// Opens a port.
    ///
    /// - Parameters:
    ///   - name: what the port is for, in the error.
    ///   - isShardAware: whether a client's own port chooses its shard.
    ///   - initialize: adds the protocol's handler to an accepted channel, on that channel's loop.
    /// - Throws: `TransportError` when the port can't be bound.
    func bind(
        host: String,
        port: Int,
        for name: String,
        speaking wire: ClientProtocol,
        isShardAware: Bool = false,
        initialize: @escaping @Sendable (any Channel) throws -> Void
    ) throws -> PortListener {
        do {
            return try PortListener(address: .makeAddressResolvingHost(host, port: port), name: name, notices: notices) { socket in
                self.accept(socket, for: name, isShardAware: isShardAware) { channel in
                    try self.tls?.protect(channel, speaking: wire)
                    try initialize(channel)
                }
            }
        } catch {
            throw TransportError.cannotListen(for: name, on: "\(host):\(port)", error)
        }
    }

    /// Puts a connection on a shard's loop and counts it until it closes, or refuses it at a limit.
    private func accept(
        _ socket: AcceptedSocket,
        for name: String,
        isShardAware: Bool,
        initialize: @escaping @Sendable (any Channel) throws -> Void
    ) {
        let quotas: [ConnectionQuota] = [ownQuota, sharedQuota].compactMap { $0 }
        if let full = quotas.firstIndex(where: { !$0.acquire() }) {
            for quota in quotas[..<full] { quota.release() }
            notices.tell("Refusing connections for \(name): \(quotas[full].limit) clients is the limit (\(quotas[full].origin))")
            sharedQuota?.noteRefusal()
            return socket.refuse()
        }
        let loop: any EventLoop = isShardAware ? loops.executors[socket.remotePort % loops.count].eventLoop : loops.group.next()
        socket.serve(on: loop) { [watermark] channel in
            try channel.syncOptions?.setOption(.allowRemoteHalfClosure, value: true)
            try channel.syncOptions?.setOption(.writeBufferWaterMark, value: watermark)
            try initialize(channel)
        }
        .flatMap { $0.closeFuture }
        .whenComplete { _ in for quota in quotas { quota.release() } }
    }

    /// Identifies an accepted channel, on that channel's loop.
    ///
    /// - Throws: `TransportError` during shutdown; the channel is then to be closed.
    func admit(_ channel: any Channel) throws -> AcceptedClient {
        guard !isClosed.load(ordering: .relaxed) else { throw TransportError("the port is closed") }
        return AcceptedClient(
            id: nextID.wrappingAdd(1, ordering: .relaxed).oldValue,
            shard: loops.shard(of: channel.eventLoop) ?? 0,
            remoteAddress: channel.remoteAddress.map { "\($0.ipAddress ?? "?"):\($0.port ?? 0)" } ?? "?"
        )
    }

    /// Runs `body` on every shard's loop, with that shard's connections.
    func forEachShard(_ body: @escaping @Sendable (ConnectionRegistry<Connection>) -> Void) {
        for (registry, executor) in zip(registries, loops.executors) { executor.execute { body(registry) } }
    }

    /// The bytes of the requests in flight on all shards, and their limit.
    func requestMemory() async -> (used: Int, limit: Int) {
        var sum: (used: Int, limit: Int) = (0, 0)
        for (registry, executor) in zip(registries, loops.executors) {
            sum.used += (try? await executor.eventLoop.submit { registry.requestSpace.used }.get()) ?? 0
            sum.limit += min(registry.requestSpace.sizeMax, .max - sum.limit)
        }
        return sum
    }

    /// Closes the ports, lets running requests finish, and closes all connections: after `gracePeriod` nanoseconds at the latest.
    func shutdown(ports: [PortListener], gracePeriod: UInt64) async {
        for port in ports { await port.close() }
        // An accepted channel may still be on its way to its loop, where nobody would close it.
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
    var sharedQuota: ConnectionQuota? { get }
    var tls: ServerTLS? { get }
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
    /// The bytes of the buffers that they keep for their next long message.
    var keptByteCount: Int = 0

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
