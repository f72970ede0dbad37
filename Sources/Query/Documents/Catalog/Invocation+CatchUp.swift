// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Model
internal import Node

extension Invocation {
    /// The commands that take a missing collection for an empty one.
    private static let querying: Set<String> = [
        "find", "aggregate", "count", "distinct", "update", "delete", "findAndModify", "listIndexes",
    ]

    /// Catches up with the cluster's schema if this node does not know a collection that the command queries.
    ///
    /// No replica is asked about such a collection, so none could tell a lagging node that it has acknowledged writes.
    func catchUpIfCollectionIsMissing() async throws(DocumentError) {
        guard operation.readLevel != .one, Self.querying.contains(arguments.owner), let name = subject.asString else { return }
        let joined: [String] = arguments.body["pipeline"]?.asArray.map { PipelineReferences($0).inputs } ?? []
        guard isMissing(name) || joined.contains(where: isMissing) else { return }
        try await DocumentError.translating { () throws(ProxyError) in try await operation.proxy.catchUpWithMajority() }
    }

    /// Tools read system collections to diagnose a node, which must work without a majority.
    private func isMissing(_ collection: String) -> Bool {
        runtime.node.schema.table(database, collection) == nil && !collection.hasPrefix("system.")
            && !["local", "config"].contains(database) && !Catalog.isReserved(database)
    }
}
