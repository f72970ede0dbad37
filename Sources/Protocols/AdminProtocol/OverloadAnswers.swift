// SPDX-License-Identifier: Apache-2.0

/// The answer to `getratelimits` and `setratelimit`.
///
/// Rates are per second, and 0 is no limit.
package struct RateLimits: Codable, Sendable, Equatable {
    package struct Role: Codable, Sendable, Equatable {
        package let role: String
        package let requests: Int

        package init(role: String, requests: Int) {
            self.role = role
            self.requests = requests
        }
    }

    /// The limits on each partition of a table or collection.
    package struct Table: Codable, Sendable, Equatable {
        package let table: String
        package let reads: Int
        package let writes: Int

        package init(table: String, reads: Int, writes: Int) {
            self.table = table
            self.reads = reads
            self.writes = writes
        }
    }

    package let node: Int
    package let roles: [Role]
    package let tables: [Table]

    package init(node: Int, roles: [Role], tables: [Table]) {
        self.node = node
        self.roles = roles
        self.tables = tables
    }
}

/// The answer to `listbreakers`.
package struct BreakerList: Codable, Sendable, Equatable {
    package struct Breaker: Codable, Sendable, Equatable {
        package var role: String?
        package let table: String
        package let statement: String
        /// The tokens of the partitions that the statement names, as text since JSON readers round such numbers.
        package var tokens: [String]?
        /// The client's own time limit, rounded up to a power of two.
        package var timeoutMilliseconds: Int?
        /// `closed`, `open` or `probing`.
        package var state: String = "closed"
        package var failures: Int = 0
        package var reason: String = ""
        package var refusals: Int = 0
        package var probeInMilliseconds: Int?

        package init(table: String, statement: String) {
            self.table = table
            self.statement = statement
        }
    }

    package let breakers: [Breaker]

    package init(breakers: [Breaker]) { self.breakers = breakers }
}

/// The answer to `resetbreakers`.
package struct BreakerReset: Codable, Sendable, Equatable {
    /// How many breakers were open.
    package let closed: Int

    package init(closed: Int) { self.closed = closed }
}

/// The answer to `listrefusals`.
package struct RefusalList: Codable, Sendable, Equatable {
    package struct Entry: Codable, Sendable, Equatable {
        package var role: String?
        package let host: String
        package let limit: String
        package var table: String?
        package var count: Int = 0
        package var secondsAgo: Int = 0

        package init(host: String, limit: String) {
            self.host = host
            self.limit = limit
        }
    }

    package let refusals: [Entry]

    package init(refusals: [Entry]) { self.refusals = refusals }
}

/// The answer to `listrequests`, and to `cancelrequest` with the one request.
package struct RequestList: Codable, Sendable, Equatable {
    package struct Request: Codable, Sendable, Equatable {
        package let id: Int
        /// `cql` or `documents`.
        package var language: String = ""
        package var role: String?
        package var client: String = ""
        package let table: String
        /// Without its literals.
        package let statement: String
        package var milliseconds: Int = 0

        package init(id: Int, table: String, statement: String) {
            self.id = id
            self.table = table
            self.statement = statement
        }
    }

    package let requests: [Request]

    package init(requests: [Request]) { self.requests = requests }
}
