// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

// Until `ClusterFeature.readLists` is enabled, a `ListRead` of rows travels as a `KeyListRequest`.

extension KeyListRequest {
    init(_ list: ReadListRequest) {
        self.init(timeout: list.read.timeout, storageID: list.read.storageID, bytesMax: list.bytesMax)
        for item in list.items { add(list.ranges[item.position].lower, wantsDigest: item.wantsDigest) }
    }
}

extension ReadListAnswer {
    init(_ answer: KeyListAnswer, to list: ReadListRequest) {
        self.init(count: answer.rows.count)
        for (index, asked) in zip(answer.rows.indices, list.items) {
            switch answer.rows[index] {
            case .omitted: continue
            case .absent: set(Item(digest: ReadAnswer.Digest(high: 0, low: 0)), at: index, mutation: .empty)
            case .found(let fragment):
                guard let hash = fragment.withView(CellDigest.ofRow) else { continue }
                var item = Item(digest: ReadAnswer.Digest(high: 1, low: hash))
                item.rowCount = 1
                var writer = MutationWriter(capacity: 256)
                if !asked.wantsDigest {
                    writer.begin(table: list.read.storageID)
                    list.ranges.withBounds(at: asked.position) { key, _ in fragment.withView { writer.add(key: key, value: $0) } }
                }
                writer.bytes.array.withView { set(item, at: index, mutation: $0) }
            }
        }
    }
}

extension ReplicaService {
    /// Reads a list of keys for a coordinator, on any thread.
    func read(
        _ request: KeyListRequest,
        _ terms: RequestTerms,
        on node: Node,
        done: @escaping @Sendable (Result<KeyListAnswer, RequestFailure>) -> Void
    ) {
        let owner: Shard = node.homeShard
        owner.run { [self] shard in
            guard let table = shard.store.table(storageID: request.storageID)?.schema else {
                return done(.failure(.unknownTable(request.storageID)))
            }
            let read = KeyRead(
                proxy: node.proxy,
                keys: request.keys,
                table: table,
                level: .one,
                isDurable: false,
                bytesMax: request.bytesMax,
                wantsDigest: request.wantsDigest
            )
            let batch = ShardedBatch<KeyRead.Row>(count: request.keys.count) { [self] rows in
                // Afterwards, since rows may have moved while the shards were reading.
                if let failure = staleness(of: terms) { return done(.failure(failure)) }
                let answered: [KeyListAnswer.Row] = rows.map { row in
                    guard case .success(let fragment) = row else { return .omitted }
                    return fragment.map { .found($0) } ?? .absent
                }
                done(.success(KeyListAnswer(rows: answered)))
            }
            batch.start(on: node, keyAt: { request.keys[$0] }) { read.readLocally($0[...], on: $1, $2) }
        }
    }
}
