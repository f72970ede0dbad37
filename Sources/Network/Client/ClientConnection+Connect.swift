// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Glibc
internal import Reactor

extension ClientConnection {
    /// The ports from which a client dials a shard.
    private static let localPorts = 49_152..<65_536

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
        on eventLoop: EventLoop
    ) async throws(ClientError) -> Greeted {
        let timeout = settings.connectTimeout
        let place = ConnectionSecurity.place(host, port)
        var dialer = settings.security.dialer(host: host, port: port, timeout: timeout, handshakeTimeout: timeout)
        if var address {
            address.port = port
            dialer.target = .addresses([address])
        }
        let connection: ClientConnection
        do {
            connection = try await dial(dialer, from: shard.map { localPorts(for: $0, at: port) }, on: eventLoop) {
                ClientConnection($0, to: place, settings: settings, version: version)
            }
        } catch {
            throw settings.security.tlsFailure(error, at: place) ?? ClientError(.connection, "cannot connect to \(host):\(port): \(error)")
        }
        let silence = "\(host):\(port) accepted the connection, but sent no CQL response within \(Double(timeout) / 1e9) s"
        connection.limitHandshake(to: timeout, orFail: ClientError(.connection, silence))
        defer { connection.endHandshake() }
        do throws(ClientError) {
            let (sharding, isLoggedIn) = try await connection.handshake(settings, place)
            return Greeted(
                connection: connection,
                sharding: sharding,
                isLoggedIn: isLoggedIn,
                localHost: connection.localAddress?.host ?? "",
                address: connection.remoteAddress
            )
        } catch {
            connection.close()
            throw settings.security.tlsNeeded(at: place, by: error.message) ?? error
        }
    }

    /// The ports from which a connection to a shard-aware port lands on a shard. Clients of different servers start at different ones.
    private static func localPorts(for shard: (number: Int, count: Int), at port: Int) -> [Int] {
        let first = localPorts.lowerBound + (port % 97) * shard.count
        let start = first - first % shard.count + shard.number
        return Array(stride(from: start, to: localPorts.upperBound, by: shard.count).prefix(200))
    }

    /// Connects from the first of the ports that is free; nil stands for any port.
    private static func dial(
        _ dialer: Dialer,
        from ports: [Int]?,
        on eventLoop: EventLoop,
        attach: @escaping @Sendable (Connection) -> ClientConnection
    ) async throws(NetworkError) -> ClientConnection {
        guard let ports else { return try await dialer.connect(on: eventLoop, attach: attach) }
        var dialer = dialer
        for port in ports {
            dialer.localPort = port
            do {
                return try await dialer.connect(on: eventLoop, attach: attach)
            } catch {
                guard case .system(let code) = error, code == EADDRINUSE || code == EADDRNOTAVAIL else { throw error }
            }
        }
        throw .system(EADDRINUSE)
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

extension LoopGroup {
    static func forClient(threads: Int) throws(ClientError) -> LoopGroup {
        do {
            return try LoopGroup(clientThreads: threads)
        } catch {
            throw ClientError(.connection, "cannot start the client's event loops: \(error)")
        }
    }
}
