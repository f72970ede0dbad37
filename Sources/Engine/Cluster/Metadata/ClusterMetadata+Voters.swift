// SPDX-License-Identifier: Apache-2.0

package import Model

/// A group of nodes that may fail together: a data center, or a zone of one.
package struct FailureDomain: Hashable, Sendable {
    package let dataCenter: String
    /// Nil for the whole data center.
    package let rack: String?
    package let members: [NodeID]

    /// The data centers and zones of the nodes that own tokens, sorted, without those that are all of their cluster or data center.
    package static func all(of nodes: [NodeRecord]) -> [FailureDomain] {
        let owners = nodes.filter { $0.state.ownsTokens && !$0.isLost }
        let centers = Dictionary(grouping: owners, by: \.location.dataCenter).sorted { $0.key < $1.key }
        let zones = centers.flatMap { center, members -> [FailureDomain] in
            let racks = Dictionary(grouping: members, by: \.location.rack).sorted { $0.key < $1.key }
            return racks.count > 1 ? racks.map { FailureDomain(dataCenter: center, rack: $0.key, members: $0.value.map(\.id)) } : []
        }
        guard centers.count > 1 else { return zones }
        return centers.map { FailureDomain(dataCenter: $0.key, rack: nil, members: $0.value.map(\.id)) } + zones
    }

    /// Whether its loss leaves no majority of some voters.
    package func hasHalf(of voters: [NodeID]) -> Bool { voters.count(where: members.contains) * 2 >= voters.count }
}

/// The choice of the voters.
extension ClusterMetadata {
    /// Who should vote: an odd number of nodes that own tokens, spread over data centers and then
    /// racks, today's voters before others where that is equal.
    ///
    /// Three voters are chosen instead of five if only those survive the loss of a large data center or zone.
    ///
    /// - Parameters:
    ///   - max: How many at most.
    ///   - excluding: Those that must not, since they are down for long.
    package func recommendedVoters(max: Int = 5, excluding: [NodeID] = []) -> [NodeID] {
        var candidates = nodes.filter { ($0.state == .normal || $0.state == .moving) && !excluding.contains($0.id) }
        let wanted = min(max, MetadataLimits.votersMax, candidates.count)
        var chosen: [NodeRecord] = []
        while chosen.count < wanted - (wanted + 1) % 2 || chosen.isEmpty {
            let best = candidates.indices.min { a, b in
                rank(candidates[a], after: chosen).lexicographicallyPrecedes(rank(candidates[b], after: chosen))
            }
            guard let best else { break }
            chosen.append(candidates.remove(at: best))
        }
        let most = chosen.map(\.id).sorted()
        let three = chosen.prefix(3).map(\.id).sorted()
        return survivesMore(three, than: most) ? three : most
    }

    /// Whether fewer data centers could take the majority from some voters than from others; or as many, and fewer zones.
    package func survivesMore(_ some: [NodeID], than others: [NodeID]) -> Bool {
        guard some != others else { return false }
        let domains = FailureDomain.all(of: nodes)
        func exposure(_ voters: [NodeID]) -> (dataCenters: Int, zones: Int) {
            let fatal = domains.filter { $0.hasHalf(of: voters) }
            return (fatal.count { $0.rack == nil }, fatal.count { $0.rack != nil })
        }
        return exposure(some) < exposure(others)
    }

    /// The lower, the better a next voter; ties go to the first by id.
    private func rank(_ node: NodeRecord, after chosen: [NodeRecord]) -> [Int] {
        [
            chosen.count { $0.location.dataCenter == node.location.dataCenter },
            chosen.count { $0.location == node.location },
            voters.contains(node.id) ? 0 : 1,
        ]
    }
}
