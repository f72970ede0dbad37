// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Reactor

/// Opens one connection to each shard of the node that a first connection has reached.
///
/// Behind a tunnel, NAT or firewall the shard-aware port may be closed, silent, or another server's. The regular port is used then.
struct ShardDialer {
    let host: String
    let settings: ClientSettings
    let first: ClientConnection.Greeted
    let sharding: ClientConnection.Sharding
    let group: LoopGroup

    /// The connections in shard order, `first` among them.
    ///
    /// Fewer than the shards if some could not be reached.
    func connections(shardAwarePort: Int) async -> [ClientConnection] {
        var byShard: [ClientConnection?] = [ClientConnection?](repeating: nil, count: sharding.count)
        byShard[sharding.shard] = first.connection
        var probe: ClientSettings = settings
        // A firewall that drops packets must not cost the whole connect timeout.
        probe.connectTimeout /= 3
        var isSameNode: Bool = false
        for shard in byShard.indices where byShard[shard] == nil {
            guard let other = await connect(port: shardAwarePort, probe, shard: shard) else { break }
            if !isSameNode { isSameNode = await hostID(other) == hostID(first) }
            guard isSameNode, other.connection.isOpen, other.sharding?.shard == shard else {
                other.connection.close()
                break
            }
            byShard[shard] = other.connection
        }
        // The node chooses the shard here. Duplicates stay open until the end, in case it chooses the one with the fewest connections.
        var duplicates: [ClientConnection] = []
        while byShard.contains(where: { $0 == nil }), duplicates.count < 2 * sharding.count {
            guard let other = await connect(port: settings.port, settings, shard: nil) else { break }
            if let shard = other.sharding?.shard, other.sharding?.count == sharding.count, byShard[shard] == nil {
                byShard[shard] = other.connection
            } else {
                duplicates.append(other.connection)
            }
        }
        for connection in duplicates { connection.close() }
        return byShard.compactMap { $0 }
    }

    private func connect(port: Int, _ settings: ClientSettings, shard: Int?) async -> ClientConnection.Greeted? {
        try? await ClientConnection.connect(
            host: host,
            port: port,
            at: first.address,
            settings: settings,
            version: first.connection.version,
            shard: shard.map { ($0, sharding.count) },
            on: group.next()
        )
    }

    private func hostID(_ greeted: ClientConnection.Greeted) async -> [UInt8]? {
        let message: ResponseMessage? = try? await greeted.connection.send(
            .query("SELECT host_id FROM system.local", QueryParameters())
        )
        guard case .result(.rows(let rows)) = message?.response else { return nil }
        return rows.arrays.first?.first ?? nil
    }
}
