// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Model
internal import Node
internal import Synchronization

/// A `find` of one whole document by its `_id`, the most common read, which needs no filter, plan or cursor.
struct PointRead {
    private let collection: Collection
    private let key: [UInt8]

    /// Nil for any other `find`, and for one that the general path would refuse.
    init?(_ invocation: Invocation, on source: Catalog.Source?) {
        guard case .collection(let collection) = source, collection.collation == nil, invocation.operation.snapshot == nil,
            invocation.operation.slowQueryLog.profiles.profile(of: invocation.database) == nil
        else { return nil }
        var id: Field?
        for field in invocation.arguments.body.dropFirst() {
            switch field.name {
            case "$db", "lsid", "$clusterTime": break
            case "filter" where field.type == .document && id == nil:
                guard let filter = field.container, let first = filter.first, first.name == "_id",
                    first.bytes.count + 5 == filter.size
                else { return nil }
                id = first
            case "limit", "batchSize": guard field.value.asExactInt64 ?? 0 > 0 else { return nil }
            case "singleBatch": guard field.type == .bool else { return nil }
            case let name: guard Invocation.genericFields.contains(name) else { return nil }
            }
        }
        guard let id, id.bytes.count < 1024 else { return nil }
        switch id.type {
        case .objectID, .string, .int32, .int64, .double, .binary, .date: break
        default: return nil
        }
        self.collection = collection
        key = DocumentRow.key(OrderedKey.encode(id.value))
    }

    func run(_ operation: Operation) async throws(DocumentError) -> Document {
        collection.indexes[0].uses.wrappingAdd(1, ordering: .relaxed)
        let fragment: [UInt8]? = try await operation.readAfterCommits(key, of: collection)
        try operation.checkDeadline()
        var reply: DocumentBuilder = DocumentBuilder(capacity: (fragment?.count ?? 0) + ((fragment?.count ?? 0) < 4096 ? 128 : 512))
        let cursor: DocumentBuilder.Mark = reply.begin("cursor")
        let batch: DocumentBuilder.Mark = reply.begin("firstBatch", isArray: true)
        fragment?.withView { view in
            if let bytes = DocumentRow.bytes(in: view) { reply.append("0", .document(Document(borrowing: bytes))) }
        }
        reply.end(batch)
        reply.append("id", .int64(0))
        reply.append("ns", .string(collection.namespace.description))
        reply.end(cursor)
        return reply.finishReply()
    }
}
