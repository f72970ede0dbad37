// SPDX-License-Identifier: Apache-2.0

package import Model

/// From whom a node takes SSTables over, and for which ranges.
package enum CopyPlan {
    /// A range that a node will have, and who has its rows and is up.
    package struct Wanted: Sendable {
        package let range: TokenRange
        package let sources: [NodeID]

        package init(_ range: TokenRange, sources: [NodeID]) {
            self.range = range
            self.sources = sources
        }
    }

    /// What one node gives.
    package struct Part: Sendable, Equatable {
        package let source: NodeID
        /// In order.
        package let ranges: [TokenRange]
    }

    /// The part of a node's tokens that must be wanted: files may take four times the space of what is read in
    /// them, until they are compacted.
    private static let shareMin = 1.0 / 4

    /// Spreads the ranges over all their sources, so that each gives about as much.
    ///
    /// - Parameters:
    ///   - wanted: in order, apart from each other.
    ///   - isPreferred: whether a node is asked before others that give less.
    package static func spread(_ wanted: [Wanted], isPreferred: (NodeID) -> Bool) -> [Part] {
        var shares: [NodeID: (fraction: Double, ranges: [TokenRange])] = [:]
        for part in wanted {
            let ranks = part.sources.map { (isPreferred($0) ? 0 : 1, shares[$0]?.fraction ?? 0, $0) }
            guard let (_, _, source) = ranks.min(by: { $0 < $1 }) else { continue }
            shares[source, default: (0, [])].fraction += part.range.fraction
            shares[source]?.ranges.appendMerging(part.range)
        }
        return shares.sorted { $0.key < $1.key }.map { Part(source: $0.key, ranges: $0.value.ranges) }
    }

    /// For sources that can only send whole files: just those nodes count of whose rows enough are wanted.
    ///
    /// - Parameters:
    ///   - wanted: in order, apart from each other.
    ///   - map: who has what now.
    ///   - isPreferred: whether a node is asked before others that have more.
    package static func parts(
        of wanted: [Wanted],
        in map: ReplicaMap,
        isPreferred: (NodeID) -> Bool
    ) -> [Part] {
        var left = wanted
        var refused: Set<NodeID> = []
        var parts: [Part] = []
        while true {
            var shares: [NodeID: Double] = [:]
            for part in left {
                for source in part.sources where !refused.contains(source) {
                    shares[source, default: 0] += part.range.fraction
                }
            }
            let best = shares.max { a, b in
                (isPreferred(a.key) ? 1 : 0, a.value, a.key) < (isPreferred(b.key) ? 1 : 0, b.value, b.key)
            }
            guard let best else { return parts }
            let held = map.ranges(of: best.key).reduce(0) { $0 + $1.fraction }
            guard best.value >= held * shareMin else {
                refused.insert(best.key)
                continue
            }
            var ranges: [TokenRange] = []
            for part in left where part.sources.contains(best.key) { ranges.appendMerging(part.range) }
            left.removeAll { $0.sources.contains(best.key) }
            parts.append(Part(source: best.key, ranges: ranges))
        }
    }
}
