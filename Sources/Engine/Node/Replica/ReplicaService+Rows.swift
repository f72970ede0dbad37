// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// The short way of reads of one row by its whole key, as most of clients are. What it can't tell, `read` does, and both give
/// the same answers: replicas that go different ways are compared.
extension ReplicaService {
    /// What a shard has of the row that a request is for; nil if it is for anything else, or the shard can't tell at once. In
    /// its turn.
    static func readRow(_ request: ReadRequest, on shard: Shard) -> ReadAnswer? {
        request.bounds.lower.withView { lower in
            request.bounds.upper.withView { upper in
                guard let wanted = RowRequest(request, lower, upper), let row = find(wanted, on: shard) else { return nil }
                let digest = digest(of: row, wanted)
                guard !wanted.wantsDigest else { return ReadAnswer(digest: digest, data: nil) }
                let data = ReadAnswer.Data(
                    horizon: row.isLive ? request.bounds.lower : nil,
                    rowCount: row.isLive ? 1 : 0,
                    mutation: row.mutation.array
                )
                return ReadAnswer(digest: digest, data: data)
            }
        }
    }

    /// The same for this node's own coordinator, in the turn of a shard that may be another than the row's: nil then, too, and
    /// where rows have moved since an epoch.
    func readRow(_ request: ReadRequest, _ token: Token, under epoch: UInt64, on shard: Shard) -> ReadAnswer? {
        guard node.shardMap.shard(of: token) == shard.index, staleness(of: RequestTerms(epoch: epoch)) == nil,
            !request.awaitsWrites || shard.openWrites.isSurelyEmpty(node) && !node.commits.holdsReads
        else { return nil }
        return ReplicaService.readRow(request, on: shard)
    }

    /// Serves a request that `awaitsWrites`, in its shard's turn.
    func readAfterWrites(
        _ request: ReadRequest,
        _ token: Token,
        _ terms: RequestTerms,
        on shard: Shard,
        done: @escaping @Sendable (Result<ReadAnswer, RequestFailure>) -> Void
    ) {
        var plain: ReadRequest = request
        plain.awaitsWrites = false
        guard !shard.openWrites.isSurelyEmpty(node) || node.commits.holdsReads else {
            return read(plain, token, terms, on: shard, looksUp: true, done: done)
        }
        let partition: [UInt8] = request.bounds.lower.withView { Key.partition(of: $0).array }
        node.awaitWrites(to: request.storageID, partition: partition, deadline: terms.deadline, on: shard) { [self, plain] in
            // After the deadline, nobody waits for an answer.
            if $0 { read(plain, token, terms, on: shard, looksUp: true, done: done) }
        }
    }

    /// Appends the answer to a request that has come now from another node; false if it can't be told at once, or is another
    /// shard's to tell.
    func answer(_ request: RowRequest, under epoch: UInt64, to writer: inout ByteWriter) -> Bool {
        let shard = node.shard(of: Key.token(of: request.key))
        guard shard.executor.isCurrent, staleness(of: RequestTerms(epoch: epoch)) == nil,
            let row = ReplicaService.find(request, on: shard)
        else { return false }
        let digest = ReplicaService.digest(of: row, request)
        if request.wantsDigest {
            ReadAnswer.append(digest, to: &writer)
        } else {
            let horizon = row.isLive ? request.key : nil
            ReadAnswer.begin(digest, horizon: horizon, rowCount: row.isLive ? 1 : 0, to: &writer)
            writer.append(row.mutation)
        }
        return true
    }

    static func find(_ request: RowRequest, on shard: Shard) -> ReplicaRow? {
        guard let table = shard.store.table(storageID: request.storageID) else { return nil }
        let measured = shard.store.beginRead(of: table)
        let row = table.replicaRow(
            request.key,
            partitionLength: request.partitionLength,
            now: request.now,
            bytesMax: request.bytesMax,
            wantsDigest: request.wantsDigest
        )
        // Else it is read in the general way.
        row == nil ? shard.store.repeatRead(of: table) : shard.store.endRead(measured)
        return row
    }

    /// One live row is all that was asked for: the answer goes as far as its key.
    static func digest(of row: ReplicaRow, _ request: RowRequest) -> ReadAnswer.Digest {
        row.isLive
            ? ReadAnswer.Digest(row.digest, upTo: request.key)
            : ReadAnswer.Digest(high: row.digest.0, low: row.digest.1)
    }
}
