// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
package import Node
internal import Storage

/// Writes saved rows to their replicas through the ordinary write path, which also updates views and indexes.
///
/// The rows keep their timestamps, so loading them again changes nothing. A majority of the replicas is enough, and the others get hints.
package struct RowLoader: Sendable {
    private static let concurrentWrites: Int = 512
    private static let writeSizeMax: Int = 256 << 10

    /// Whether some replica has not confirmed all rows so far.
    package private(set) var needsRepair: Bool = false

    private let node: Node
    private let translation: RowTranslation

    package init(_ translation: RowTranslation, on node: Node) {
        self.node = node
        self.translation = translation
    }

    /// Writes a mutation of the source table.
    package mutating func load(_ mutation: [UInt8]) async throws(RestoreError) {
        let writes: [RowTranslation.Write]
        do throws(MalformedBytes) {
            writes = try translation.writes(of: mutation, sizeMax: min(Self.writeSizeMax, node.options.writeSizeMax))
        } catch {
            throw RestoreError("the saved rows of \(translation.source.qualifiedName) are invalid: \(error)")
        }
        for start in stride(from: 0, to: writes.count, by: Self.concurrentWrites) {
            let batch: ArraySlice<RowTranslation.Write> = writes[start...].prefix(Self.concurrentWrites)
            do throws(ProxyError) {
                let written = try await node.retrying(preferring: level) { (level, done: @escaping Node.RetriedCompletion<Void>) in
                    let gate: Countdown<ProxyError> = Countdown(batch.count) { done($0.map { .failure($0) } ?? .success(())) }
                    for (token, bytes) in batch {
                        node.proxy.write(bytes, token: token, in: translation.target.keyspace, at: level) { gate.finish($0) }
                    }
                }
                let confirmed = written.level == .all ? replicaCount : (placement?.factors.total ?? 1) / 2 + 1
                if confirmed < replicaCount { needsRepair = true }
            } catch {
                throw RestoreError("cannot write to \(translation.target.qualifiedName): \(error)")
            }
        }
    }

    /// `ALL`, so that no repair is needed, unless the keyspace asks for more replicas than there are nodes.
    private var level: Consistency { replicaCount < placement?.factors.total ?? 1 ? .quorum : .all }

    private var placement: ClusterView.Placement? { node.coordinator?.view.placement(of: translation.target.keyspace) }
    private var replicaCount: Int { placement?.map.replicas(of: .max).natural.count ?? 1 }
}
