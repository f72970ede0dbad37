// SPDX-License-Identifier: Apache-2.0

internal import Reactor
internal import Synchronization

/// A client's connection as its listener sees it.
///
/// Used on the connection's event loop only.
protocol ServedConnection: ConnectionDelegate, Sendable {
    var id: UInt64 { get }
    var eventLoop: EventLoop { get }
    /// How many requests have arrived.
    var takenCount: Int { get }
    /// Whether the client has yet to send its first message.
    var isSilent: Bool { get }
    /// Resumes a connection that waited in its shard's `RequestSpace`.
    func goOn()
    /// Takes no more requests, and closes once the running ones are answered.
    func drain()
    /// Closes at once.
    func close()
}

/// What the client ports of every protocol have in common: binding, the limits on connections and memory, and a graceful stop.
final class ClientListener<Served: ServedConnection>: Sendable {
    /// A connection that has sent no request for this many nanoseconds since it opened gives way when the port is full.
    ///
    /// Drivers greet at once. It is not closed earlier, since a proxy may open connections ahead of their use.
    private static var greetingTime: UInt64 { 10_000_000_000 }

    let loops: LoopGroup
    let notices: RareNotices
    let stalls: StallPolicy
    private let ownQuota: ConnectionQuota
    private let sharedQuota: ConnectionQuota?
    private let tls: ServerTLS?
    /// A connection stops being writable above this many unsent bytes.
    private let highWatermark: Int
    private let registries: [ConnectionRegistry<Served>]
    private let nextID = Atomic<UInt64>(1)
    private let isClosed = Atomic(false)

    /// - Parameter requestCounts: the requests that an earlier listener has served, by shard.
    init(_ limits: some ListenerLimits, loops: LoopGroup, requestCounts: [Int] = []) {
        self.loops = loops
        notices = RareNotices(limits.notice)
        stalls = StallPolicy(timeout: limits.stallTimeout, parkedSizeMax: limits.requestSpaceMax, notices: notices)
        ownQuota = ConnectionQuota(limit: limits.connectionLimit, origin: "set by native_transport_max_concurrent_connections")
        sharedQuota = limits.sharedQuota
        tls = limits.tls
        highWatermark = limits.responseByteLimit
        registries = (0..<loops.count).map { shard in
            ConnectionRegistry(
                requestCount: shard < requestCounts.count ? requestCounts[shard] : 0,
                requestSpaceMax: max(limits.requestSpaceMax / loops.count, 1)
            )
        }
    }

    var connectionCount: Int { ownQuota.count }

    private var quotas: [ConnectionQuota] { [ownQuota, sharedQuota].compactMap { $0 } }

    func registry(_ shard: Int) -> ConnectionRegistry<Served> { registries[shard] }

    /// Opens a port.
    ///
    /// - Parameters:
    ///   - name: what the port is for, in the error.
    ///   - isShardAware: whether a client's own port chooses its shard.
    ///   - makeHandler: makes the protocol's handler of an accepted connection, on that connection's loop.
    /// - Throws: `TransportError` when the port can't be bound.
    func bind(
        host: String,
        port: Int,
        for name: String,
        speaking wire: ClientProtocol,
        isShardAware: Bool = false,
        makeHandler: @escaping @Sendable (Connection, AcceptedClient) -> Served
    ) throws -> PortListener {
        do {
            return try PortListener(address: SocketAddress.resolve(host, port: port)[0], name: name, notices: notices) { socket in
                self.accept(socket, for: name, isShardAware: isShardAware) { self.serve($0, speaking: wire, makeHandler) }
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
        start: @escaping @Sendable (Connection) -> Void
    ) {
        let quotas: [ConnectionQuota] = self.quotas
        if let full = quotas.firstIndex(where: { !$0.acquire(notices: notices) }) {
            for quota in quotas[..<full] { quota.release() }
            notices.tell("Refusing connections for \(name): \(quotas[full].limit) clients is the limit (\(quotas[full].origin))")
            sharedQuota?.noteRefusal()
            return socket.refuse()
        }
        let loop = isShardAware ? loops.executors[socket.remotePort % loops.count] : loops.next()
        socket.serve(on: loop, onClose: { for quota in quotas { quota.release() } }, start: start)
    }

    /// Gives an accepted connection its handler, on that connection's loop.
    func serve(_ connection: Connection, speaking wire: ClientProtocol, _ makeHandler: (Connection, AcceptedClient) -> Served) {
        guard !isClosed.load(ordering: .relaxed) else { return connection.close() }
        let client = AcceptedClient(
            id: nextID.wrappingAdd(1, ordering: .relaxed).oldValue,
            shard: loops.shard(of: connection.loop) ?? 0,
            remoteAddress: connection.clientAddress
        )
        let handler = makeHandler(connection, client)
        registries[client.shard].add(handler)
        connection.highWatermark = highWatermark
        connection.delegate = handler
        tls?.protect(connection, speaking: wire)
        watchGreeting(of: handler, on: connection)
    }

    private func watchGreeting(of handler: Served, on connection: Connection) {
        var wasSilent = false
        let timer = connection.loop.timer(after: Self.greetingTime) {
            wasSilent = handler.isSilent
            for quota in self.quotas where wasSilent { quota.silent.insert(connection) { handler.isSilent } }
        }
        connection.onClose = { [release = connection.onClose] in
            timer.cancel()
            release?()
            for quota in self.quotas where wasSilent { quota.silent.remove(connection) }
        }
    }

    /// Runs `body` on every shard's loop, with that shard's connections.
    func forEachShard(_ body: @escaping @Sendable (ConnectionRegistry<Served>) -> Void) {
        for (registry, executor) in zip(registries, loops.executors) { executor.execute { body(registry) } }
    }

    /// The bytes of the requests in flight on all shards, and their limit.
    func requestMemory() async -> (used: Int, limit: Int) {
        var sum: (used: Int, limit: Int) = (0, 0)
        for (registry, executor) in zip(registries, loops.executors) {
            sum.used += await executor.run { registry.requestSpace.used } ?? 0
            sum.limit += min(registry.requestSpace.sizeMax, .max - sum.limit)
        }
        return sum
    }

    /// Closes the ports, lets running requests finish, and closes all connections: after `gracePeriod` nanoseconds at the latest.
    func shutdown(ports: [PortListener], gracePeriod: UInt64) async {
        for port in ports { await port.close() }
        // An accepted connection may still be on its way to its loop, where nobody would close it.
        isClosed.store(true, ordering: .relaxed)
        forEachShard { registry in
            for handler in registry.handlers { handler.drain() }
        }
        // All shards begin at once: one after the other, each would have the whole period to itself.
        for (registry, loop) in zip(registries, loops.executors) {
            loop.schedule(after: gracePeriod) { for handler in registry.handlers { handler.close() } }
        }
        for (registry, loop) in zip(registries, loops.executors) {
            await withCheckedContinuation { done in
                if !loop.submit({ registry.whenEmpty { done.resume() } }) { done.resume() }
            }
        }
    }
}

/// The settings that a `ClientListener` enforces.
protocol ListenerLimits {
    var connectionLimit: Int { get }
    var sharedQuota: ConnectionQuota? { get }
    var tls: ServerTLS? { get }
    var requestSpaceMax: Int { get }
    var responseByteLimit: Int { get }
    var stallTimeout: UInt64 { get }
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
final class ConnectionRegistry<Served: ServedConnection>: @unchecked Sendable {  // Owner: the loop.
    private var byID: [UInt64: Served] = [:]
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

    var handlers: [Served] { Array(byID.values) }

    func add(_ handler: Served) { byID[handler.id] = handler }

    func remove(_ handler: Served) {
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
