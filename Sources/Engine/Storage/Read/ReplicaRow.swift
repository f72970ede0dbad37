// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Model

/// What a replica answers with when it is asked for one row. `ReplicaRead` gives the same of a run with nothing but that row;
/// this takes one look-up instead of a cursor, and memory that is used again from one read to the next.
package struct ReplicaRow {
    /// The row as a mutation; empty when there is nothing, or a digest was asked for. Valid until the table is used again.
    package let mutation: ByteView
    package let isLive: Bool
    package let digest: (UInt64, UInt64)

    fileprivate static var nothing: ReplicaRow { ReplicaRow(mutation: .empty, isLive: false, digest: (0, 0)) }
}

extension TableStore {
    /// What there is of a row. On the executor.
    ///
    /// - Parameters:
    ///   - key: the row's whole key.
    ///   - partitionLength: the length of the partition part of `key`.
    ///   - now: the time of the read, in seconds since 1970.
    ///   - bytesMax: with how many bytes an answer is full.
    ///   - wantsDigest: whether a digest is enough.
    /// - Returns: nil if it takes `ReplicaRead` to tell: where there are deletions of the row or around it, since those have
    ///   to be in the answer, where a block has to come from the disk, and where one is damaged; and for large rows.
    package func replicaRow(
        _ key: ByteView,
        partitionLength: Int,
        now: Int64,
        bytesMax: Int,
        wantsDigest: Bool
    ) -> ReplicaRow? {
        var shadow: Deletion?
        let fragment: ByteView?
        do throws(StorageError) {
            fragment = try get(key, partitionLength: partitionLength, shadow: &shadow)
        } catch {
            return nil
        }
        guard shadow == nil else { return nil }
        guard let found = fragment else { return .nothing }
        // What a mutation has beside the key and the value takes less than 64 bytes.
        guard key.count + found.count + 64 < min(bytesMax, RowAnswers.sizeMax) else { return nil }
        let answers = rowAnswers ?? RowAnswers(schema)
        rowAnswers = answers
        return try? answers.answer(key, found, of: self, now: now, wantsDigest: wantsDigest)
    }
}

/// Makes the answers of one table, on its shard's executor.
final class RowAnswers {
    /// From how many bytes on answers aren't made here: each table of each shard keeps the memory of its largest one.
    static let sizeMax = 16_384

    private var purge: RowPurge
    private var left = ByteWriter(capacity: 256)
    private var canonical = ByteWriter(capacity: 512)
    private var mutation = MutationWriter(capacity: 512)

    init(_ table: TableSchema) { purge = RowPurge(graceHorizon: .min, table: table) }

    /// The answer with a row; nil if the row has a deletion.
    fileprivate func answer(
        _ key: ByteView,
        _ found: ByteView,
        of table: TableStore,
        now: Int64,
        wantsDigest: Bool
    ) throws(MalformedBytes) -> ReplicaRow? {
        var value = found
        if !purge.keepsAll(found) {
            // `get` passes over the files that the deletion hides, though they may have deletions of their own.
            guard try RowFragment(found).deletion == nil else { return nil }
            purge.now = now
            purge.graceHorizon = table.purgeHorizon(now: now).time(of: Key.token(of: key))
            left.removeAll()
            try purge.purge(found, olderThan: .max, into: &left)
            if RowMerge.isEmpty(left.view) { return .nothing }
            value = left.view
        }
        canonical.removeAll()
        let isLive = try ReplicaRead.appendCanonical(value, now: now, to: &canonical)
        var digest: (UInt64, UInt64) = (0, 0)
        ReplicaRead.note(key, canonical.view, in: &digest)
        guard !wantsDigest else { return ReplicaRow(mutation: .empty, isLive: isLive, digest: digest) }
        mutation.removeAll()
        mutation.begin(table: table.schema.storageID)
        mutation.add(key: key, value: value)
        return ReplicaRow(mutation: mutation.bytes.view, isLive: isLive, digest: digest)
    }
}
