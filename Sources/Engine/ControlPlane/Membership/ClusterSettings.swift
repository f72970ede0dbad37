// SPDX-License-Identifier: Apache-2.0

package import Model

/// What a node brings along when it joins a cluster.
package struct ClusterSettings: Sendable {
    /// Nodes of another cluster's name are refused.
    package var clusterName: String
    /// Where other nodes reach this one.
    package var address: NodeAddress
    /// Where clients reach it.
    package var clientAddress: NodeAddress
    package var location: NodeLocation
    /// Nodes to ask for the cluster at first. If all are new, one of them founds it; see `FounderElection`.
    package var seeds: [NodeAddress]
    /// The seeds' names that had no address at the start.
    package var unresolvedSeeds: [String] = []
    /// How many tokens the node gets.
    package var tokenCount = 16
    /// The tokens that it gets in place of chosen ones; sorted.
    package var initialTokens: [Token]?
    /// The replicas for which tokens are chosen so that all nodes own about the same.
    package var allocationFactor = 3
    /// The dead node whose place this one takes, when it joins.
    package var replaces: NodeAddress?
    /// Whether the node serves although its peers have purged tombstones that it missed.
    package var acceptsMissedDeletions: Bool = false
    /// Whether this node repairs its ranges by itself.
    package var repairsBySchedule = true
    /// Tables with a shorter grace are repaired by schedule as if it were this, in seconds.
    package var repairGraceMin: Int64 = 86_400
    /// How old deletions are, at least, that are purged since a repair has proven them, beside their table's delay; in
    /// seconds. As long as states of conditional writes are kept: who catches up with one is given its write anew.
    package var purgeAgeMin: Int64 = 10_800

    /// Whether the seeds name no other node.
    package var isOnlySeed: Bool { unresolvedSeeds.isEmpty && seeds.allSatisfy { $0 == address } }

    package init(
        clusterName: String,
        address: NodeAddress,
        clientAddress: NodeAddress,
        location: NodeLocation,
        seeds: [NodeAddress] = []
    ) {
        self.clusterName = clusterName
        self.address = address
        self.clientAddress = clientAddress
        self.location = location
        self.seeds = seeds
    }
}
