// SPDX-License-Identifier: Apache-2.0

package import Model

/// Whether enough of a range's owners are up for a node that takes the place of one of them.
///
/// The node must get every acknowledged write for which it will count. It counts at the local levels of its own data center, and at
/// `QUORUM`. So it needs a quorum of its own data center, and half of all owners, since any majority has one of those.
/// The other data centers keep their replicas, and with them what their local levels have acknowledged.
package enum TransferSources: Equatable, Sendable {
    /// Each data center has a quorum.
    case eachQuorum
    /// Another data center has none, so all owners must be read except these, which are down.
    case allBut([NodeID])
    /// It has to wait until one of these is back, or is given up.
    case blocked(by: [NodeID])

    /// - Parameters:
    ///   - lost: the owners that are down for good. Nobody waits for their writes.
    ///   - dataCenter: that of the node that gains the range.
    ///   - needsMajority: whether half of the owners are too few, as for reading the clocks of a tracked keyspace.
    package init(
        of owners: [Replica],
        lost: [NodeID],
        _ factors: ReplicationFactors,
        dataCenter: String,
        needsMajority: Bool = false
    ) {
        let present = owners.filter { !lost.contains($0.id) }
        let down = present.filter { !$0.isAlive }
        func lacksQuorum(_ group: [Replica], of factor: Int) -> Bool {
            group.count(where: \.isAlive) < min(factor / 2 + 1, group.count)
        }
        guard !factors.byDataCenter.isEmpty else {
            self = lacksQuorum(present, of: factors.total) ? .blocked(by: down.map(\.id)) : .eachQuorum
            return
        }
        let lacking = factors.byDataCenter.filter { name, factor in
            lacksQuorum(present.filter { $0.dataCenter == name }, of: factor)
        }
        let liveCount = present.count - down.count
        if lacking.isEmpty {
            self = .eachQuorum
        } else if lacking.contains(where: { $0.name == dataCenter }) {
            self = .blocked(by: down.filter { $0.dataCenter == dataCenter }.map(\.id))
        } else if 2 * liveCount < owners.count + (needsMajority ? 1 : 0) {
            self = .blocked(by: down.map(\.id))
        } else {
            self = .allBut(down.map(\.id))
        }
    }
}
