// SPDX-License-Identifier: Apache-2.0

package import Cluster
internal import Environment
package import Model

/// The feature level of a node, alone or in a cluster.
extension Node {
    /// The level in force: the cluster's, or the data folder's outside a cluster. It never falls.
    package var featureLevel: FeatureLevel { coordinator?.view.featureLevel ?? folderVersion.level }

    /// Calls `done` with whether the setting `feature_level` keeps the level down, and with the members of a cluster that have it.
    package func featureLevelHold(done: @escaping @Sendable (_ isHeld: Bool, _ holders: [NodeAddress]) -> Void) {
        guard let member else { return done(max(featureLevel, options.allowedFeatureLevel) < .current, []) }
        member.control.execute {
            let holders = member.featureLevelHolders
            done(!holders.isEmpty, holders)
        }
    }

    /// Raises the level to this binary's, whether it is held or not. `done` gets the reason of a failure, or nil.
    package func raiseFeatureLevel(done: @escaping @Sendable (String?) -> Void) {
        guard let member else { return environment.background.execute { [self] in done(folderVersion.raise(to: .current)) } }
        member.control.execute { member.raiseFeatureLevel(done: done) }
    }

    /// Explains why a node outside a cluster must not make some edits yet; nil if it may.
    func raiseNeeded(for edits: [SchemaEdit]) -> String? {
        guard let feature = ClusterMetadata().feature(neededBy: edits), feature.level > featureLevel else { return nil }
        return feature.refusal(at: featureLevel)
    }
}

extension ClusterFeature {
    /// The error for a use of the feature that only a held level prevents.
    package func refusal(at held: FeatureLevel) -> String {
        "feature level \(level.rawValue) is needed for \(rawValue), but the level is held at \(held.rawValue);"
            + " run 'tholos admin raisefeaturelevel' once you no longer need to return to the previous release"
    }
}
