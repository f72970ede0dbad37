// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model
internal import Node

/// Keeps features off until every member supports them, and none holds the feature level.
///
/// Nodes gossip the level that they allow. Once all allow a higher one, an entry of the metadata log raises the cluster's.
extension ClusterMember {
    /// Explains why some edits must wait for an upgrade; nil if they need not.
    func upgradeNeeded(for edits: [SchemaEdit]) -> String? {
        let metadata = group.metadata
        guard metadata.featureLevel < .current, let feature = metadata.feature(neededBy: edits), feature.level > metadata.levelInUse
        else { return nil }
        if let advice = upgradeAdvice(for: feature.level) { return "not every node supports \(feature.rawValue) yet; \(advice)" }
        // Levels of releases 0.1.0 are not recorded, because those releases could not read the entry.
        if feature.level <= .documents { return nil }
        if allowedLevel < feature.level { return feature.refusal(at: metadata.featureLevel) }
        return "the cluster is just enabling \(feature.rawValue); retry in a few seconds"
    }

    /// Names the members whose binaries are not known to support a level; nil if there are none.
    private func upgradeAdvice(for level: FeatureLevel) -> String? {
        let names = group.metadata.members.compactMap { member -> String? in
            let state = gossip.gossiper.state(of: member.id)
            guard state?.supportedLevel ?? .tables < level else { return nil }
            return "\(member.address) (\(state?[.releaseVersion] ?? "down, version unknown"))"
        }
        return names.isEmpty ? nil : "upgrade \(names.joined(separator: ", ")) to Tholos \(ProductVersion.text) or remove it"
    }

    /// The members, and the nodes that are about to register. Without those, a founder would raise the level before they can object.
    private var peers: [NodeID] { Set(group.metadata.members.map(\.id) + gossip.gossiper.live).sorted() }

    /// The highest level that all nodes allow, as they last announced. A member that has not been heard of allows the lowest.
    var allowedLevel: FeatureLevel {
        peers.reduce(node.options.allowedFeatureLevel) { min($0, gossip.gossiper.state(of: $1)?.allowedLevel ?? .tables) }
    }

    /// The nodes whose setting `feature_level` keeps the cluster below their binary's level.
    var featureLevelHolders: [NodeAddress] {
        let states = peers.compactMap { gossip.gossiper.state(of: $0) }
        return states.filter { max($0.allowedLevel, group.metadata.featureLevel) < $0.supportedLevel }.map(\.address).sorted()
    }

    /// Whether the latest news of a node is that it has not enabled a feature.
    func wasLastSeen(_ peer: NodeID, without feature: ClusterFeature) -> Bool {
        guard let state = gossip.gossiper.state(of: peer), let level = state.level(.clusterLevel),
            let epoch = state[.metadataEpoch].flatMap({ UInt64($0) })
        else { return false }
        // Gossip may be older than the node's own report of an epoch.
        return level < feature.level && epoch >= adoption.ofOthers[peer, default: 0]
    }

    /// Raises the level as far as all nodes allow.
    func raiseFeatureLevel() {
        guard group.metadata.featureLevel < .current, !membership.isBusy else { return }
        let level = allowedLevel
        guard level >= .replicationChanges, level > group.metadata.featureLevel else { return }
        // A node behind a partition would go on at the old level, while the others rely on the new one.
        guard group.metadata.members.allSatisfy({ $0.id == id || coordinator.peers.isReachable($0.id) }) else { return }
        step(.raiseFeatureLevel(level, supporters: group.metadata.members.map(\.id)))
    }

    /// Raises the level to this binary's, in spite of holds. `done` gets the reason of a failure, or nil.
    func raiseFeatureLevel(done: @escaping @Sendable (String?) -> Void) {
        guard group.metadata.featureLevel < .current else { return whenAdopted { done(nil) } }
        let members = group.metadata.members
        // What it last announced proves nothing: it may be down to return to the previous release.
        if let down = members.first(where: { !coordinator.peers.isReachable($0.id) }) {
            return done("the feature level was not raised, because node \(down.address) is down; start or remove it")
        }
        if let advice = upgradeAdvice(for: .current) { return done("the feature level was not raised; first \(advice)") }
        propose(.raiseFeatureLevel(.current, supporters: members.map(\.id))) { [self] result in
            if case .failure(let failure) = result { return done(Self.sentence(failure)) }
            whenAdopted { done(nil) }
        }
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

    fileprivate var allowedLevel: FeatureLevel { level(.featureLevel) ?? (self[.readUsage] == nil ? .tables : .documents) }

    fileprivate var supportedLevel: FeatureLevel { level(.supportedLevel) ?? allowedLevel }
}
