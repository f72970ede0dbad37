// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Model
internal import Node

extension Operation {
    /// The stored rows of some claims, in the same order.
    func read(
        claims: [Claim],
        of collection: Collection,
        at level: Consistency = .quorum,
        from own: OwnReplica? = nil
    ) async throws(DocumentError) -> [DocumentRow] {
        var rows: [DocumentRow] = Array(repeating: DocumentRow(unversioned: nil), count: claims.count)
        for index in collection.uniqueIndexes {
            var positions = ArraySlice(claims.indices)
            positions.removeAll { claims[$0].index.schema.id != index.schema.id }
            while !positions.isEmpty, let table = index.claims {
                let keys: [[UInt8]] = positions.prefix(256).compactMap { claims[$0].row?.key }
                for fragment in try await read(leading: keys, of: table, at: level, from: own) {
                    rows[positions.removeFirst()] = try DocumentRow(fragment)
                }
            }
        }
        return rows
    }
}
