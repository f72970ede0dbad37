// SPDX-License-Identifier: Apache-2.0

/// Tokens of a table that a replica hasn't written to since a repair has proven them to be the same on all replicas.
package struct RepairedRange: Hashable, Sendable {
    package let range: TokenRange
    /// The repair's number, which all replicas know it by.
    package let repair: UInt64

    package init(_ range: TokenRange, by repair: UInt64) {
        self.range = range
        self.repair = repair
    }
}
