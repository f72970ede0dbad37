// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Model
internal import Node

/// A command's `$readPreference`: how many replicas a read asks, and which of them first.
struct ReadPreference {
    private static let dataCenterTag: String = "dc"
    private static let rackTag: String = "rack"

    private(set) var level: Consistency = .quorum
    /// Nil unless a tag set matches a node.
    private(set) var replicas: ReplicaPreference?

    init(_ generic: Arguments, _ runtime: DocumentRuntime) throws(DocumentError) {
        guard let preference = try generic.document("$readPreference") else { return }
        if let hedge = preference["hedge"]?.asDocument, hedge["enabled"] != false {
            runtime.warn("hedge in a read preference has no effect: a read asks another replica anyway if the first is slow")
        }
        let mode = preference["mode"]?.asString ?? "primary"
        switch mode {
        case "primary", "primaryPreferred": return
        case "secondary", "secondaryPreferred", "nearest": break
        default: throw DocumentError(.failedToParse, "unknown read preference '\(mode)'")
        }
        // How stale one replica is cannot be known, but a quorum never is.
        guard preference["maxStalenessSeconds"]?.asClampedInt64 ?? 0 <= 0 else { return }
        if let tagSets = preference["tags"]?.asArray?.compactMap(\.asDocument), !tagSets.isEmpty {
            replicas = runtime.node.proxy.preferring(tagSets.compactMap { Self.location(of: $0, runtime) })
            // This mode falls back to the primary, for which a quorum stands.
            if replicas == nil, mode == "secondaryPreferred" { return }
        }
        level = .one
    }

    /// The tags of a node.
    static func tags(of location: NodeLocation) -> Value {
        .document(Document([(dataCenterTag, .string(location.dataCenter)), (rackTag, .string(location.rack))]))
    }

    /// Nil for a tag set that no node can match.
    private static func location(of tagSet: Document, _ runtime: DocumentRuntime) -> ReplicaPreference.Location? {
        guard tagSet.allSatisfy({ [dataCenterTag, rackTag].contains($0.name) && $0.type == .string }) else {
            runtime.warn("a tag set in a read preference has no effect: nodes have only the tags \(dataCenterTag) and \(rackTag)")
            return nil
        }
        return ReplicaPreference.Location(dataCenter: tagSet[dataCenterTag]?.asString, rack: tagSet[rackTag]?.asString)
    }
}
