// SPDX-License-Identifier: Apache-2.0

/// The memory that requests hold, in bytes.
package struct RequestMemoryFacts: Codable, Sendable, Equatable {
    package struct Part: Codable, Sendable, Equatable {
        /// Such as `prepared_statements`.
        package var kind: String
        package var used: Int
        package var limit: Int

        package init(kind: String, used: Int, limit: Int) { (self.kind, self.used, self.limit) = (kind, used, limit) }
    }

    /// The budget that `kinds` share, whose limits add up to more.
    package var limit: Int
    package var used: Int
    package var kinds: [Part]
    /// The messages of both client ports that have no answer yet, which have a limit of their own.
    package var requestsInFlight: Part

    package init(limit: Int, kinds: [Part], requestsInFlight: Part) {
        (self.limit, self.kinds, self.requestsInFlight) = (limit, kinds, requestsInFlight)
        used = kinds.reduce(0) { $0 + $1.used }
    }
}
