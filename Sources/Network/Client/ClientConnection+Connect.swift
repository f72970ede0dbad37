// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Glibc
internal import NIOCore
internal import NIOPosix

extension ClientConnection {
    /// The ports from which a client dials a shard.
    private static let localPorts = 49_152..<65_536

    /// A server that confirms nothing for 30 seconds is taken as lost, in milliseconds. Who loses power or the way here can't
    /// say that it goes: requests would be sent there for a quarter of an hour, and events waited for without end.
    private static let silenceMax: ChannelOptions.Types.SocketOption.Value = 30_000
    /// After how many seconds without anything to send it is asked whether it is there, and how often then.
    private static let probeInterval: ChannelOptions.Types.SocketOption.Value = 10
    /// TCP_KEEPIDLE, TCP_KEEPINTVL and TCP_USER_TIMEOUT of tcp(7).
    private static let idle = ChannelOptions.Types.SocketOption(level: .tcp, name: .init(rawValue: 4))
    private static let interval = ChannelOptions.Types.SocketOption(level: .tcp, name: .init(rawValue: 5))
    private static let silence = ChannelOptions.Types.SocketOption(level: .tcp, name: .init(rawValue: 18))

    /// A connection, and what it goes over.
    private struct Way: Sendable {
        let connection: ClientConnection
        let channel: any Channel
    }

    private typealias Initializer = @Sendable (any Channel) -> EventLoopFuture<Way>

    /// A connection after its handshake.
    struct Greeted: Sendable {
        let connection: ClientConnection
        let sharding: Sharding?
        /// Whether the server asked for a login.
        let isLoggedIn: Bool
        /// This machine's address, as the host sees it.
        let localHost: String
        /// The host's address.
        let address: SocketAddress?
    }

    /// Connects and does the handshake.
    ///
    /// - Parameters:
    ///   - address: the one of the host's addresses to go to; nil for the first that answers.
    ///   - shard: the shard to land on, out of so many, on a shard-aware port. Needs an address.
    static func connect(
        host: String,
        port: Int,
        at address: SocketAddress? = nil,
        settings: ClientSettings,
        version: ProtocolVersion,
        shard: (number: Int, count: Int)? = nil,
        on eventLoop: any EventLoop
    ) async throws(ClientError) -> Greeted {
        let bootstrap = ClientBootstrap(group: eventLoop)
            .connectTimeout(.nanoseconds(Int64(clamping: settings.connectTimeout)))
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelOption(idle, value: probeInterval)
            .channelOption(interval, value: probeInterval)
            .channelOption(silence, value: silenceMax)
        // Called for each of the host's addresses that is tried: what has ended at one doesn't begin again at the next.
        let initializer: Initializer = { channel in
            channel.eventLoop.makeCompletedFuture {
                let connection = ClientConnection(settings: settings, version: version, eventLoop: eventLoop)
                try channel.pipeline.syncOperations.addHandler(connection)
                return Way(connection: connection, channel: channel)
            }
        }
        let way: Way
        do {
            if var address {
                address.port = port
                way = try await dial(bootstrap, address, shard, initializer)
            } else {
                way = try await bootstrap.connect(host: host, port: port, channelInitializer: initializer)
            }
        } catch {
            throw ClientError(.connection, "cannot connect to \(host):\(port): \(ClientError.reason(error))")
        }
        let connection = way.connection
        let timeout = TimeAmount.nanoseconds(Int64(clamping: settings.connectTimeout))
        let tls = try await settings.security.startTLS(on: way.channel, host: host, port: port, timeout: timeout)
        let place = ConnectionSecurity.place(host, port)
        let timer = eventLoop.scheduleTask(in: timeout) {
            let sentence = "\(host):\(port) accepted the connection, but sent no CQL response within \(seconds(timeout)) s"
            connection.close(because: ClientError(.connection, sentence))
        }
        defer { timer.cancel() }
        do throws(ClientError) {
            let (sharding, isLoggedIn) = try await connection.handshake(settings, place)
            return Greeted(
                connection: connection,
                sharding: sharding,
                isLoggedIn: isLoggedIn,
                localHost: way.channel.localAddress?.ipAddress ?? "",
                address: way.channel.remoteAddress
            )
        } catch {
            connection.close()
            throw tls.failure ?? settings.security.tlsNeeded(at: place, by: error.message) ?? error
        }
    }

    fileprivate static func seconds(_ time: TimeAmount) -> Double { Double(time.nanoseconds) / 1e9 }

    private static func dial(
        _ bootstrap: ClientBootstrap,
        _ remote: SocketAddress,
        _ shard: (number: Int, count: Int)?,
        _ initializer: @escaping Initializer
    ) async throws -> Way {
        guard let shard else { return try await bootstrap.connect(to: remote, channelInitializer: initializer) }
        let any = remote.protocol == .inet6 ? "::" : "0.0.0.0"
        // A port that is in use is passed over; clients on one machine start at different places.
        let first = localPorts.lowerBound + ((remote.port ?? 0) % 97) * shard.count
        let start = first - first % shard.count + shard.number
        var last: (any Error)?
        for attempt in 0..<200 {
            let local = start + attempt * shard.count
            guard local < localPorts.upperBound else { break }
            do {
                let address = try SocketAddress(ipAddress: any, port: local)
                return try await bootstrap.bind(to: address).connect(to: remote, channelInitializer: initializer)
            } catch let error as IOError where error.errnoCode == EADDRINUSE
                || error.errnoCode == EADDRNOTAVAIL
            {
                last = error
            }
        }
        throw last ?? ClientError(.connection, "no local port is free for shard \(shard.number)")
    }

    /// OPTIONS, STARTUP and, where the server wants it, the password.
    private func handshake(_ settings: ClientSettings, _ place: String) async throws(ClientError) -> (Sharding?, isLoggedIn: Bool) {
        var sharding: Sharding?
        if case .supported(let options) = try await send(.options).response {
            sharding = Sharding(options)
        }
        var options = ["CQL_VERSION": "3.0.0", "DRIVER_NAME": settings.driverName]
        if settings.codec != .none {
            options["COMPRESSION"] = version == .v5 ? "lz4" : settings.codec.name
        }
        let reply = try await send(.startup(options)).response
        switch reply {
        case .ready:
            return (sharding, false)
        case .authenticate(let authenticator):
            guard let credentials = settings.credentials else { throw settings.security.loginNeeded(at: place) }
            let token = [0] + Array(credentials.user.utf8) + [0] + Array(credentials.password.utf8)
            let verdict: Response
            do {
                verdict = try await send(.authResponse(token)).response
            } catch {
                guard case .badCredentials? = error.serverError?.kind else { throw error }
                throw .loginFailed(credentials, at: place, error.message)
            }
            guard case .authSuccess = verdict else {
                throw .security("\(authenticator) did not accept the password alone; only SASL PLAIN is supported")
            }
            return (sharding, true)
        default:
            throw ClientError(.protocolViolation, "the server did not answer STARTUP with READY")
        }
    }
}

extension ClientConnection.Sharding {
    /// What SUPPORTED says; nil when the server has no shards or another way to share them out.
    init?(_ options: [String: [String]]) {
        func number(_ key: String) -> Int? { options[key]?.first.flatMap { Int($0) } }
        guard let count = number("SCYLLA_NR_SHARDS"), count >= 1, count <= 65_536,
            let shard = number("SCYLLA_SHARD"), shard >= 0, shard < count,
            let ignoredBits = number("SCYLLA_SHARDING_IGNORE_MSB"), ignoredBits >= 0,
            ignoredBits < 48,
            options["SCYLLA_SHARDING_ALGORITHM"]?.first == "biased-token-round-robin",
            options["SCYLLA_PARTITIONER"]?.first?.hasSuffix("Murmur3Partitioner") == true
        else { return nil }
        self.init(
            shard: shard,
            count: count,
            ignoredBits: ignoredBits,
            shardAwarePort: number("SCYLLA_SHARD_AWARE_PORT")
        )
    }
}

extension ClientError {
    /// Why there is no connection, in a few words.
    package static func reason(_ error: any Error) -> String {
        if let failure = error as? NIOConnectionError {
            return failure.connectionErrors.first.map { reason($0.error) } ?? "no such host"
        }
        if let failure = error as? IOError { return String(cString: strerror(failure.errnoCode)) }
        if case ChannelError.connectTimeout(let time) = error { return "timed out after \(ClientConnection.seconds(time)) s" }
        return "\(error)"
    }
}
