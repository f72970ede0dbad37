// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import MongoProtocol
public import TholosClient

extension TholosCollection {
    /// Starts a near cache for reads by `_id`.
    ///
    /// - Parameters:
    ///   - capacity: the most bytes of its entries.
    ///   - maxStaleness: the longest time for which a read may lack a write of another session; at least 0.1 seconds.
    /// - Returns: the cache, once its change stream is open.
    /// - Throws: for a view or a collection with a collation, and without the permission to open the stream.
    public func cache(
        capacity: Int = 64 << 20,
        maxStaleness: Duration = .seconds(1)
    ) async throws(TholosError) -> TholosCache<Element> {
        try requireNoTransaction(for: "a cache")
        return try await TholosCache(table, in: session, capacity: capacity, maxStaleness: maxStaleness) {
            () async throws(TholosError) in
            try await requireCacheable()
            return CacheSource { (key) throws(TholosError) in
                CacheKey(id: try Self.id(key))
            } read: { (key) async throws(TholosError) in
                guard let found = try await explicitOnly.document(id: Self.id(key))?.coded else {
                    return CacheEntry(element: nil, size: 0)
                }
                return CacheEntry(element: try found.decode(Element.self, isCQL: false), size: found.size)
            }
        }
    }

    private static func id(_ key: [CodedValue]) throws(TholosError) -> Value {
        guard key.count == 1 else {
            throw TholosError(.invalidArgument, "a document's key is one value, its _id; got \(key.count)")
        }
        return try Value(coded: key[0])
    }

    private func requireCacheable() async throws(TholosError) {
        let reply = try await explicitOnly.run(
            .init(body: ["listCollections": 1, "filter": ["name": .string(name)]], database: database)
        )
        guard let listed = DocumentCursor(reply).batch.first else { return }
        // Under a collation, an event would name only one of the keys that find its document.
        guard listed["options"]?.asDocument?["collation"] == nil else {
            throw TholosError(.invalidArgument, "\(database).\(name) has a collation, which a cache does not support")
        }
        guard listed["info"]?.asDocument?["readOnly"] != true else {
            throw TholosError(
                .invalidArgument,
                "\(database).\(name) is a CQL table; use the session's cache(table:), which obeys TTLs"
            )
        }
    }
}
