// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model
internal import Reactor

/// How a client's connections are opened.
extension CQLClient {
    /// The connections to a host.
    struct Opened {
        var connections: [ClientConnection]
        var version: ProtocolVersion
        var shards: ShardMap?
        var localHost: String
        var isLoggedIn: Bool
        var remoteHost: String?
    }

    /// Opens all connections to a host, in the newest version that both sides speak.
    static func open(
        _ host: String,
        _ settings: ClientSettings,
        _ version: ProtocolVersion,
        _ group: LoopGroup
    ) async throws(ClientError) -> Opened {
        let first: ClientConnection.Greeted
        do throws(ClientError) {
            first = try await ClientConnection.connect(
                host: host,
                port: settings.port,
                settings: settings,
                version: version,
                on: group.next()
            )
        } catch {
            // Cassandra 3.11 knows version 5 as a beta.
            let isRefused = error.message.contains("unsupported protocol version") || error.message.contains("USE_BETA")
            guard version == .v5, isRefused else {
                throw error
            }
            return try await open(host, settings, .v4, group)
        }
        var opened = Opened(connections: [first.connection], version: version, localHost: first.localHost, isLoggedIn: first.isLoggedIn)
        opened.remoteHost = first.address?.host
        do throws(ClientError) {
            try await openOthers(host, settings, first, group, &opened)
        } catch {
            for connection in opened.connections { connection.close() }
            throw error
        }
        return opened
    }

    /// Opens the rest of the connections, to the address where the first has ended up: a name may have several, and behind
    /// each another server.
    private static func openOthers(
        _ host: String,
        _ settings: ClientSettings,
        _ first: ClientConnection.Greeted,
        _ group: LoopGroup,
        _ opened: inout Opened
    ) async throws(ClientError) {
        let version = opened.version
        guard case .perShard = settings.connections, let sharding = first.sharding, sharding.count > 1,
            let port = sharding.shardAwarePort
        else {
            var count = 1
            if case .count(let wanted) = settings.connections { count = max(wanted, 1) }
            for _ in 1..<max(count, 1) {
                let other = try await ClientConnection.connect(
                    host: host,
                    port: settings.port,
                    at: first.address,
                    settings: settings,
                    version: version,
                    on: group.next()
                )
                opened.connections.append(other.connection)
            }
            if let sharding = first.sharding, sharding.count == 1, count == 1 {
                opened.shards = ShardMap(count: 1, ignoredBits: sharding.ignoredBits)
            }
            return
        }
        let dialer = ShardDialer(host: host, settings: settings, first: first, sharding: sharding, group: group)
        opened.connections = await dialer.connections(shardAwarePort: port)
        if opened.connections.count == sharding.count {
            opened.shards = ShardMap(count: sharding.count, ignoredBits: sharding.ignoredBits)
        }
    }
}
