// SPDX-License-Identifier: Apache-2.0

// What the commands answer that ask how much a node has to do, for whom, and how long that takes.

/// Of `tpstats`.
package struct PoolStatistics: Codable, Sendable, Equatable {
    /// A kind of work.
    package struct Pool: Codable, Sendable, Equatable {
        package var name: String
        /// What runs, what waits for that, and what was done since the start.
        package var active: Int?
        package var pending: Int?
        package var completed: Int?
        /// Writes that are held up since flushes or compactions are behind, now and since the start.
        package var blocked: Int?
        package var blockedTotal: Int?

        package init(_ name: String, active: Int? = nil, pending: Int? = nil, completed: Int? = nil) {
            self.name = name
            self.active = active
            self.pending = pending
            self.completed = completed
        }
    }

    /// Requests of other nodes that came to their turn when nobody waited for them any more.
    package struct Dropped: Codable, Sendable, Equatable {
        package var message: String
        package var count: Int

        package init(message: String, count: Int) {
            self.message = message
            self.count = count
        }
    }

    package var pools: [Pool]
    package var dropped: [Dropped]

    package init(pools: [Pool], dropped: [Dropped]) {
        self.pools = pools
        self.dropped = dropped
    }
}

/// What part of some numbers isn't above which; all are 0 if there were none.
package struct Percentiles: Codable, Sendable, Equatable {
    /// How many numbers there were.
    package var count = 0
    package var p50 = 0.0
    package var p75 = 0.0
    package var p95 = 0.0
    package var p98 = 0.0
    package var p99 = 0.0
    package var min = 0.0
    package var max = 0.0

    package init() {}
}

/// Of `proxyhistograms`: how long the requests of clients took in the last five to ten minutes, in microseconds.
package struct RequestTimes: Codable, Sendable, Equatable {
    package var read = Percentiles()
    package var write = Percentiles()
    /// Reads of no named partition.
    package var range = Percentiles()
    /// Serial reads, and writes with conditions.
    package var serialRead = Percentiles()
    package var conditionalWrite = Percentiles()

    package init() {}
}

/// Of `tablehistograms`.
package struct TablePercentiles: Codable, Sendable, Equatable {
    package struct Table: Codable, Sendable, Equatable {
        package var keyspace: String
        package var name: String
        /// How long this node took for its part, in microseconds, and how many SSTables a read has looked into: in the last
        /// five to ten minutes, of one request in seven.
        package var read = Percentiles()
        package var write = Percentiles()
        package var sstables = Percentiles()
        /// Bytes and rows of the partitions in each SSTable, up to the next power of two.
        package var partitionBytes = Percentiles()
        package var partitionRows = Percentiles()

        package init(keyspace: String, name: String) {
            self.keyspace = keyspace
            self.name = name
        }
    }

    package var tables: [Table]

    package init(tables: [Table]) { self.tables = tables }
}

/// Of `clientstats`.
package struct ClientStatistics: Codable, Sendable, Equatable {
    package struct Connection: Codable, Sendable, Equatable {
        /// The client's address and port.
        package var address: String
        package var shard: Int
        package var protocolVersion: Int
        /// Nil as long as it has chosen none.
        package var keyspace: String?
        /// The requests that have come, and those of them that aren't answered.
        package var requests: Int
        package var inWork: Int
        /// What the driver has said of itself.
        package var options: [String: String]
        /// The role that has logged in.
        package var user: String?
        /// Such as "TLSv1.3"; nil for a plain connection.
        package var tls: String?

        package init(
            address: String,
            shard: Int,
            protocolVersion: Int,
            keyspace: String?,
            requests: Int,
            inWork: Int,
            options: [String: String]
        ) {
            self.address = address
            self.shard = shard
            self.protocolVersion = protocolVersion
            self.keyspace = keyspace
            self.requests = requests
            self.inWork = inWork
            self.options = options
        }
    }

    /// In the order in which they came, by shard.
    package var connections: [Connection]

    package init(connections: [Connection]) { self.connections = connections }
}
