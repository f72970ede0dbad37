// SPDX-License-Identifier: Apache-2.0

internal import Model

/// The replicas that have said something, each once. They are so few that to compare their ids takes less than to hash one.
struct ReplicaList: Sendable {
    private var ids: [NodeID]

    /// - Parameter ids: no two alike.
    init(_ ids: [NodeID] = []) { self.ids = ids }

    var count: Int { ids.count }

    func contains(_ id: NodeID) -> Bool { ids.contains { $0 == id } }

    /// Returns whether it wasn't there.
    @discardableResult
    mutating func insert(_ id: NodeID) -> Bool {
        guard !contains(id) else { return false }
        if ids.isEmpty { ids.reserveCapacity(3) }
        ids.append(id)
        return true
    }

    mutating func remove(_ id: NodeID) { if contains(id) { ids.removeAll { $0 == id } } }

    mutating func removeAll() { if !ids.isEmpty { ids.removeAll(keepingCapacity: true) } }
}
