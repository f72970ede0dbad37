// SPDX-License-Identifier: Apache-2.0

import Transport

/// Divides the process's limit on file descriptors, so that clients cannot take those of storage, peers or operators.
struct DescriptorBudget: Sendable {
    /// Standard streams, listeners, the manifest and metadata logs, and the admin port's event loop.
    private static let perNode: Int = 32
    /// An event loop and the commit log's segments.
    private static let perIdleShard: Int = 7
    /// Those, and the files that flushes and compactions write.
    private static let perBusyShard: Int = 16

    /// The most files that are open for reading, which are nearly all SSTables.
    let readableFiles: Int
    let adminConnections: Int
    /// The most connections on the internode port that have not identified themselves.
    let handshakes: Int
    /// Shared by the CQL, shard-aware and document ports.
    let clients: ConnectionQuota

    /// - Throws: `ConfigurationProblem` if the limit is too low for the shards to start.
    init(limit: Int, shardCount: Int, isClustered: Bool) throws(ConfigurationProblem) {
        let reserved: Int = Self.perNode + Self.perBusyShard * shardCount
        guard limit >= Self.perNode + Self.perIdleShard * shardCount + 16 else {
            throw ConfigurationProblem(
                "the limit of \(limit) open files is too low for num_shards \(shardCount);"
                    + " raise it to at least \(2 * reserved) (ulimit -n, or LimitNOFILE in systemd), or use fewer shards"
            )
        }
        let spare: Int = max(limit - reserved, 16)
        let peers: Int = isClustered ? spare / 4 : 0
        // Hints, streamed files, snapshots and name lookups.
        let other: Int = spare / 16
        readableFiles = spare / 4
        adminConnections = min(spare / 8, 64)
        handshakes = min(max(peers / 2, 2), 1024)
        clients = ConnectionQuota(
            limit: spare - peers - other - readableFiles - adminConnections,
            origin: "set by the limit of \(limit) open files; raise ulimit -n, or LimitNOFILE in systemd"
        )
    }
}
