// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Ring
internal import Model

/// The nodes of a cluster and what they own, as one of them tells it.
struct ClusterTopology: Sendable {
    struct Node: Hashable, Sendable {
        let id: NodeID
        /// Where clients reach it.
        let host: String
        let port: Int
        let location: NodeLocation
        let tokens: [Token]

        /// Whether a connection to the one is a connection to the other.
        func hasAddress(of other: Node) -> Bool { host == other.host && port == other.port }
    }

    /// In order of their ids.
    private(set) var nodes: [Node] = []
    /// The names of all keyspaces.
    private(set) var keyspaces: Set<String> = []
    /// Which nodes of `nodes` are replicas, by keyspace.
    private var maps: [String: ReplicaMap] = [:]

    init() {}

    /// Asks a node.
    ///
    /// - Throws: `ClientError`, also when an answer isn't what the tables `system.local` and `system.peers_v2` are.
    static func read(from client: CQLClient, port: Int) async throws(ClientError) -> ClusterTopology {
        let columns = "host_id, data_center, rack, tokens"
        let local = try await client.cells("SELECT \(columns) FROM system.local")
        let peers: [[[UInt8]?]]
        do throws(ClientError) {
            peers = try await client.cells("SELECT \(columns), native_address, native_port, peer FROM system.peers_v2")
        } catch {
            // ScyllaDB and Cassandra 3 have only the older table, in which all nodes use one port.
            guard case .invalid? = error.serverError?.kind else { throw error }
            peers = try await client.cells("SELECT \(columns), rpc_address, peer FROM system.peers").map {
                $0.prefix(5) + [nil] + $0.dropFirst(5)
            }
        }
        let keyspaces = try await client.cells("SELECT keyspace_name, replication FROM system_schema.keyspaces")
        // The node that is asked is reached where it was asked, whatever it calls itself.
        guard let own = try Node(local.first ?? [], host: client.host, port: port) else {
            throw ClientError(.protocolViolation, "system.local has no host id, data center or rack")
        }
        var topology = ClusterTopology()
        topology.nodes = [own]
        // A peer that is joining, or has left, may have an incomplete row. It serves no requests.
        for row in peers where row.count >= 6 {
            // A node that listens on all addresses is reached where its peers reach it.
            let address = ([row[4]] + row.dropFirst(6)).compactMap { $0 }.first { $0.contains { $0 != 0 } }
            let number = row[5]?.withView { Int32(cql: $0) }.map { Int($0) }
            guard let host = address?.withView({ InetText.text($0) }), let node = try Node(row, host: host, port: number ?? port),
                !node.tokens.isEmpty, !topology.nodes.contains(where: { $0.id == node.id })
            else { continue }
            topology.nodes.append(node)
        }
        topology.nodes.sort { $0.id < $1.id }
        topology.setMaps(try keyspaces.map { row throws(ClientError) in try replication(row) })
        return topology
    }

    private mutating func setMaps(_ keyspaces: [(name: String, strategy: ReplicationStrategy?)]) {
        self.keyspaces = Set(keyspaces.map(\.name))
        let owners = nodes.filter { !$0.tokens.isEmpty }
        guard let first = owners.first else { return }
        let records = owners.map { node in
            let address = NodeAddress(ip: [0, 0, 0, 0], port: 0)
            return NodeRecord(
                id: node.id,
                address: address,
                clientAddress: address,
                location: node.location,
                state: .normal,
                tokens: node.tokens
            )
        }
        var made: [ReplicationStrategy: ReplicaMap] = [:]
        for keyspace in keyspaces {
            // Any node serves what each has for itself.
            guard let strategy = keyspace.strategy, strategy != .local else { continue }
            let map = made[strategy] ?? ReplicaMap(strategy, nodes: records, local: first.id)
            made[strategy] = map
            maps[keyspace.name] = map
        }
    }

    /// The replicas of a partition, the primary first; none if that can't be told.
    func replicas(of token: Token, in keyspace: String) -> [NodeID] {
        maps[keyspace]?.replicas(of: token).natural ?? []
    }

    private static func replication(
        _ row: [[UInt8]?]
    ) throws(ClientError) -> (name: String, strategy: ReplicationStrategy?) {
        guard row.count == 2, let name = row[0], let map = row[1] else {
            throw ClientError(.protocolViolation, "system_schema.keyspaces has a keyspace without replication")
        }
        let words = try texts(map, isMap: true)
        var options: [String: String] = [:]
        for index in stride(from: 0, to: words.count - 1, by: 2) { options[words[index]] = words[index + 1] }
        return (String(decoding: name, as: UTF8.self), ReplicationStrategy(options: options))
    }

    /// The elements of a set of texts, or keys and values of a map in turn.
    fileprivate static func texts(_ bytes: [UInt8], isMap: Bool = false) throws(ClientError) -> [String] {
        do throws(MalformedBytes) {
            return try bytes.withView { (view) throws(MalformedBytes) in
                var elements = try isMap ? ElementReader(map: view) : ElementReader(collection: view)
                var texts: [String] = []
                while !elements.isAtEnd { texts.append(String(cql: try elements.next() ?? .empty)) }
                return texts
            }
        } catch {
            throw ClientError(.protocolViolation, "a system table has a truncated collection: \(error)")
        }
    }
}

extension ClusterTopology.Node {
    /// - Parameter row: host_id, data_center, rack, tokens, and more.
    /// - Returns: nil if one of the first three is null.
    fileprivate init?(_ row: [[UInt8]?], host: String, port: Int) throws(ClientError) {
        guard row.count >= 4, let id = row[0]?.withView({ UUID($0) }), let dataCenter = row[1], let rack = row[2] else { return nil }
        let tokens = row[3] ?? []
        self.init(
            id: NodeID(id),
            host: host,
            port: port,
            location: NodeLocation(
                dataCenter: String(decoding: dataCenter, as: UTF8.self),
                rack: String(decoding: rack, as: UTF8.self)
            ),
            tokens: tokens.isEmpty ? [] : try ClusterTopology.texts(tokens).compactMap { Int64($0).map { Token($0) } }.sorted()
        )
    }
}

extension CQLClient {
    /// The rows of a query's first page.
    fileprivate func cells(_ text: String) async throws(ClientError) -> [[[UInt8]?]] {
        guard case .result(.rows(let rows)) = try await query(text).response else {
            throw ClientError(.protocolViolation, "the server answered \(text) without rows")
        }
        return rows.arrays
    }
}
