// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
package import Environment
package import Model

/// What a CQL server listens on and how much it takes.
package struct CQLServerSettings: Sendable {
    /// The address to listen on.
    package var host = "127.0.0.1"
    /// The port for all clients; 0 lets the system choose.
    package var port = 9042
    /// The port on which a client's own port chooses the shard; nil for none, 0 for any.
    package var shardAwarePort: Int?
    /// Whether drivers are told of shards, in the way ScyllaDB does.
    package var announcesShards = true
    /// How many shards there are, and how tokens map to them.
    package var shards: ShardMap
    /// The most bytes of a frame's body.
    package var frameLimit = FrameDecoder.defaultBodyLimit
    /// How many connections there may be at once; more are closed at once.
    package var connectionLimit = 10_000
    /// A second limit, shared with other servers.
    package var sharedQuota: ConnectionQuota?
    /// Nil for plain connections only.
    package var tls: ServerTLS?
    /// How many requests of one connection may be in work; reading stops above it.
    package var requestLimit = 1024
    /// How many bytes of requests of one connection may be in work; reading stops above it.
    package var requestByteLimit = 64 << 20
    /// How many bytes the requests of all connections may take until they are answered. Each shard has its part, above which a
    /// connection has one in work at a time, and long ones wait.
    package var requestSpaceMax = Int.max
    /// How many bytes of responses may wait for a client that reads slowly; reading stops above it.
    package var responseByteLimit = 1 << 20
    /// Where responses count that are being sent: the node's, without a bound if there is none.
    package var answerSpace = AnswerSpace(sizeMax: .max)
    /// How long a client may take nothing of its responses, or send nothing more of a long request, before it is cut off, in
    /// nanoseconds. One that is slow isn't.
    package var stallTimeout: UInt64 = 60_000_000_000
    /// How long a connection keeps the memory of a long request or response for the next, in nanoseconds. Most clients that have
    /// read a long page read little afterwards, and there may be thousands of them: together they keep some times what all get in
    /// this time.
    package var longMessageMemoryTime: UInt64 = 1_000_000_000
    /// Nil if clients need not log in.
    package var authenticator: (any CQLAuthenticator)?
    /// How long a connection may take to log in, in nanoseconds.
    package var loginTimeout: UInt64 = 30_000_000_000
    /// The CQL version that SUPPORTED names.
    package var cqlVersion = "3.4.7"
    /// Told why clients are turned away or have to wait, in a sentence.
    package var notice: @Sendable (String) -> Void = { _ in }

    package init(shards: ShardMap) { self.shards = shards }

    /// The answer to OPTIONS on a connection of `shard`, asked in `version`.
    func supported(
        version: ProtocolVersion,
        shard: Int,
        shardAwarePort: Int?
    ) -> [String: [String]] {
        var options = [
            "CQL_VERSION": [cqlVersion],
            "COMPRESSION": version == .v5 ? ["lz4"] : ["lz4", "snappy"],
            "PROTOCOL_VERSIONS": ProtocolVersion.allCases.map(\.name),
        ]
        guard announcesShards else { return options }
        options["SCYLLA_SHARD"] = [String(shard)]
        options["SCYLLA_NR_SHARDS"] = [String(shards.count)]
        options["SCYLLA_PARTITIONER"] = ["org.apache.cassandra.dht.Murmur3Partitioner"]
        options["SCYLLA_SHARDING_ALGORITHM"] = ["biased-token-round-robin"]
        options["SCYLLA_SHARDING_IGNORE_MSB"] = [String(shards.ignoredBits)]
        if let shardAwarePort { options["SCYLLA_SHARD_AWARE_PORT"] = [String(shardAwarePort)] }
        // Drivers that use TLS look for this name alone.
        if let shardAwarePort, tls != nil { options["SCYLLA_SHARD_AWARE_PORT_SSL"] = [String(shardAwarePort)] }
        return options
    }
}

/// A listener or a connection could not be made.
package struct TransportError: Error, Equatable, CustomStringConvertible, Sendable {
    /// What failed, where and why.
    package let message: String
    /// Whether the cause is that another program has the port.
    package let isPortInUse: Bool

    package init(_ message: String, isPortInUse: Bool = false) { (self.message, self.isPortInUse) = (message, isPortInUse) }

    package var description: String { message }
}
