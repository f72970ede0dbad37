// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage
import Synchronization

/// Finds where this node differs from the other replicas, with one round trip for many megabytes and many tables.
///
/// This node cuts its rows into *leaves*, and sends their digests to the replicas that a read of rows would ask. A leaf is done if all
/// of them have the same digest, since that read would have found nothing. Whatever differs or fails is left to such reads.
extension RangeTransfer {
    private struct Leaf {
        let piece: TransferPiece
        let peers: [NodeID]
        let request: DigestRequest.Leaf
        let tokens: [TokenDigest]
    }

    private struct Batch {
        let view: ClusterView
        /// In seconds since 1970.
        let now: Int64
        var leaves: [Leaf] = []
        var size: Int = 0
        var tokenCount: Int = 0
    }

    private static let leavesMax: Int = 512
    /// A batch holds 16 bytes for each token until it is answered.
    private static let tokensMax: Int = 96 << 10

    var batchesMax: Int { min(max(member.node.shards.count, 4), 16) }

    private func isFull(_ batch: Batch) -> Bool {
        batch.size >= coordinator.options.bulkPieceSize * (isGentle ? 32 : 128) || batch.leaves.count >= Self.leavesMax
            || batch.tokenCount >= Self.tokensMax
    }

    /// Runs on the first shard.
    func compareBatch() async {
        var batch = Batch(view: coordinator.view, now: member.node.environment.clock.secondsSinceEpoch())
        let begun = now
        while !isFull(batch), !isStopping, let span = state.withLock({ $0.spans.popLast() }) { await add(span, to: &batch) }
        // The other replicas work about as long.
        let work = now - begun
        // The next batch is scanned while this one is on its way.
        proceed()
        let verdicts = await ask(batch)
        for (leaf, verdicts) in zip(batch.leaves, verdicts).reversed() { take(verdicts, of: leaf) }
        if isGentle, work > 0 { await member.node.shards[0].executor.pause(nanoseconds: 4 * work) }
        state.withLock { $0.batchCount -= 1 }
        proceed()
    }

    /// Adds the leaves of a span until the batch is full, and queues the rest.
    private func add(_ span: TransferPiece, to batch: inout Batch) async {
        guard !tables(of: span).isEmpty else { return close(part: span.part) }
        let part = plan.parts[span.part]
        // The replicas may have changed since the plan.
        if let ranges = batch.view.placement(of: part.subject.keyspace)?.map.ranges(in: span.range), ranges.count > 1 {
            return state.withLock { state in
                state.open[span.part] += ranges.count - 1
                state.spans += ranges.reversed().map { span.limited(to: $0.range) }
            }
        }
        guard let peers = peers(of: span, in: batch.view) else { return readByRows(span, untilDigests: true) }
        let shardMap = coordinator.node.shardMap
        var rest: TransferPiece? = span
        while let span = rest.take() {
            guard !isFull(batch), !isStopping else { return state.withLock { $0.spans.append(span) } }
            let limit = DigestScan.Limit.leaf(coordinator.options.bulkPieceSize)
            let scan = DigestScan(span.bounds, of: part.table.storageID, shardMap, now: batch.now, proof: span.proof, limit: limit)
            let failure: RequestFailure? = await completion { coordinator.replica.run(scan, .own, done: $0) }
            guard failure == nil, let covered = scan.covered else { return readByRows(span, untilDigests: true) }
            let (piece, tail) = span.split(at: covered.upper)
            rest = tail
            let digest = ReadAnswer.Digest(high: scan.digest.high, low: scan.digest.low)
            let request = DigestRequest.Leaf(
                storageID: scan.storageID,
                bounds: covered,
                proof: span.proof,
                size: scan.size,
                digest: digest
            )
            batch.leaves.append(Leaf(piece: piece, peers: peers, request: request, tokens: scan.tokens))
            batch.size += scan.size
            batch.tokenCount += scan.tokens.count
            state.withLock { state in
                if tail != nil { state.open[span.part] += 1 }
                state.progress.scanBytes += scan.size
            }
        }
    }

    /// The other nodes that a read of the span would ask; nil if too few are up.
    private func peers(of span: TransferPiece, in view: ClusterView) -> [NodeID]? {
        let part = plan.parts[span.part]
        let sources = sources(of: span, in: view)
        return coordinator.firstAsked(
            for: span.range.first,
            in: part.subject.keyspace,
            sources.level,
            under: view,
            among: part.among,
            needed: (span.isHere ? [view.local] : []) + part.needed + displaced(part),
            lost: sources.omitted
        )?.filter { $0 != view.local }
    }

    /// For each leaf, the verdicts of its peers; nil if one of them has had no time for it.
    private func ask(_ batch: Batch) async -> [[DigestAnswer.Verdict]?] {
        let peers = Set(batch.leaves.flatMap(\.peers)).sorted()
        let verdicts = Collected<[[DigestAnswer.Verdict]?]>(batch.leaves.map { _ in [] })
        guard !peers.isEmpty else { return verdicts.value }
        let timeout = coordinator.options.rangeTimeout
        return await completion { done in
            let gate = Countdown<Never>(peers.count) { _ in done(verdicts.value) }
            for peer in peers {
                let indices = batch.leaves.indices.filter { batch.leaves[$0].peers.contains(peer) }
                let body = DigestRequest(timeout: timeout / 1000, now: batch.now, leaves: indices.map { batch.leaves[$0].request })
                    .bytes
                // A flow of its own, so that the progress of others does not keep a lost request waiting.
                let flow = BulkFlow(in: coordinator.messenger.bulk, windowMin: 1)
                coordinator.messenger.ask(peer, (.read, .readAnswer), body, in: batch.view, flow: flow, timeout: timeout) {
                    result in
                    let answer = (try? DigestAnswer(decoding: result.get()))?.verdicts ?? []
                    verdicts.change { verdicts in
                        for (place, index) in indices.enumerated() {
                            // If nothing was answered, asking again may never end.
                            let verdict = place < answer.count ? answer[place] : answer.isEmpty ? .unknown : nil
                            verdicts[index] = verdict.flatMap { verdict in verdicts[index].map { $0 + [verdict] } }
                        }
                    }
                    gate.finish()
                }
            }
        }
    }

    private func take(_ verdicts: [DigestAnswer.Verdict]?, of leaf: Leaf) {
        let piece = leaf.piece
        guard let verdicts else { return state.withLock { $0.spans.append(piece) } }
        state.withLock { $0.progress.stretches += 1 }
        // A leaf of unproven files can span far more proven rows. Beyond one stretch, their digests are cheaper.
        let isNarrowed = piece.proof != nil
        let gapMax = isNarrowed ? plan.parts[piece.part].target?.fraction(ofBytes: Self.stretchBytesMax / 2) : nil
        guard
            let differing = LeafDifference.ranges(own: leaf.tokens, verdicts, gapMax: gapMax ?? piece.range.fraction / 4)?.common(
                with: [piece.range])
        else { return readByRows(piece, untilDigests: isNarrowed) }
        for range in piece.range.without(differing) { noteDone(range, of: piece) }
        state.withLock { $0.open[piece.part] += differing.count }
        for range in differing.reversed() { readByRows(piece.limited(to: range), untilDigests: isNarrowed) }
        close(part: piece.part)
    }

    private func readByRows(_ piece: TransferPiece, untilDigests: Bool) {
        var piece = piece
        (piece.proof, piece.returnsToDigests) = (nil, untilDigests)
        state.withLock { $0.stretches.append(piece) }
    }
}
