// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model

/// Keeps features off until every member supports them.
///
/// Nodes gossip the level of their binary. Once all members have this one's, an entry of the metadata log raises the cluster's.
extension ClusterMember {
    /// Explains why some edits must wait for an upgrade; nil if they need not.
    func upgradeNeeded(for edits: [SchemaEdit]) -> String? {
        let metadata = group.metadata
        guard metadata.featureLevel < .current, let feature = metadata.feature(neededBy: edits), feature.level > metadata.levelInUse
        else { return nil }
        let behind = metadata.members.filter { level(of: $0.id) < feature.level }
        if behind.isEmpty {
            // Levels of releases 0.1.0 are not recorded, because those releases could not read the entry.
            return feature.level <= .documents ? nil : "the cluster is just enabling \(feature.rawValue); retry in a few seconds"
        }
        let names = behind.map { member in
            "\(member.address) (\(gossip.gossiper.state(of: member.id)?[.releaseVersion] ?? "down, version unknown"))"
        }
        return "not every node supports \(feature.rawValue) yet; upgrade \(names.joined(separator: ", ")) to Tholos"
            + " \(ProductVersion.text) or remove it, and the feature is enabled by itself"
    }

    /// The level of a node's binary, as it last announced; the lowest if it has not been heard of.
    private func level(of node: NodeID) -> FeatureLevel {
        guard let state = gossip.gossiper.state(of: node) else { return .tables }
        return state.level(.featureLevel) ?? (state[.readUsage] == nil ? .tables : .documents)
    }

    func raiseFeatureLevel() {
        guard group.metadata.featureLevel < .current, !membership.isBusy else { return }
        let members = group.metadata.members.map(\.id)
        guard let common = members.map(level(of:)).min(), common >= .replicationChanges, common > group.metadata.featureLevel else {
            return
        }
        step(.raiseFeatureLevel(common, supporters: members))
    }

    /// Calls `body` with a reason if the cluster uses a level that this binary lacks.
    ///
    /// The node cannot follow the metadata log then, and must stop.
    package func whenTooOld(_ body: @escaping @Sendable (String) -> Void) {
        control.execute { [self] in membership.whenTooOld = body }
    }

    /// Whether this binary is too old for its cluster, which is reported once.
    func isTooOld() -> Bool {
        let metadata = group.metadata
        let ahead = gossip.gossiper.states.first { state in
            // A member ignores the nodes of another cluster with the same name.
            state.level(.clusterLevel) ?? .tables > .current && (metadata.node(id) == nil || metadata.node(state.id) != nil)
        }
        guard let ahead else { return false }
        membership.whenTooOld.take()?(
            "Tholos \(ProductVersion.text) is too old for this cluster, which has enabled features of a newer release;"
                + " install the release that \(ahead.address) runs (\(ahead[.releaseVersion] ?? "unknown"))"
        )
        return true
    }
}

extension EndpointState {
    fileprivate func level(_ key: StateKey) -> FeatureLevel? { self[key].flatMap { UInt64($0) }.map(FeatureLevel.init) }
}
