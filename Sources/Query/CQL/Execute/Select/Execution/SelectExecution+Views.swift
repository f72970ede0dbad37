// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// A page reads each partition from one state of it, so that it has all of a write or none (docs/internals/storage.md).
///
/// Between two steps on a shard it holds a `ReadView`. Between two stretches, the replicas that have answered keep one each.
/// A page that lacks the view to go on starts over.
extension SelectExecution {
    /// A partition of which the page has seen a part.
    struct OpenPartition {
        /// Where the stretch has ended; nil at the end of a piece.
        let end: [UInt8]?
        let pieceIndex: Int
        /// Empty if the part was expected to fill the page.
        let views: [ViewClaim]
    }

    /// More attempts at a page would only add to the overload that makes them fail.
    private static let attemptsMax: Int = 16

    // MARK: On a shard

    /// Takes the view in which the next step goes on, if it needs one. Call it in the turn of the last step.
    func takeView(on shard: Shard) {
        guard !readsAtomically, pieceIndex < pieces.count, pieces[pieceIndex].shard == shard.index,
            let table = shard.store.table(storageID: plan.table.storageID)
        else { return view = nil }
        var key: [UInt8]? = resumeKey
        if indexScan != nil, !plan.table.clustering.isEmpty {
            // The places that an index has named are right only for the state in which it was asked.
            begin()
            guard let partition = pieces[pieceIndex].partition else { return view = table.view(keeping: view) }
            key = partition + [Key.staticRow]
        } else if key == nil, pieceIndex > firstPiece, pieceIndex % piecesPerPartition != 0 {
            key = pieces[pieceIndex].partition.map { $0 + [Key.staticRow] }
        }
        view = plan.table.clustering.isEmpty ? nil : key?.withView { table.view(ofPartitionAt: $0, keeping: view) }
    }

    // MARK: From replicas

    /// How many live rows of a stretch will likely end the page, or all that it takes of a named partition; nil if that is unknown.
    private var rowsThatSuffice: Int? {
        guard attempt == 1, !plan.isAggregate, !plan.isGrouped, filters.count <= rowConditions.count, scanEndings == nil else {
            return nil
        }
        let lacking: Int = min(hasPages ? pageSize - rowCount : .max, remaining)
        guard namesPartitions else { return perPartitionLimit == .max ? lacking : nil }
        return min(lacking, perPartitionLimit)
    }

    /// What a request that begins a partition asks of the replicas. A read that ends with its first answer costs them no view.
    ///
    /// It names the pieces from `index` up to `end`.
    func viewUse(for request: ReadRequest, from index: Int, upTo end: Int) -> ViewUse? {
        guard keepsViews, remote?.level.isSerial == false else { return nil }
        if needsViews && index == pieceIndex || end % piecesPerPartition != 0 { return .keep }
        return request.rowsMax >= rowsThatSuffice ?? .max ? .keepIfShort : .keepIfCut
    }

    /// Notes the partition within which a stretch ends. Without its views, the stretch is cut before that partition.
    ///
    /// - Returns: false if nothing is left of it, so that it must be asked for again.
    func admit(_ answers: inout MergedAnswers) -> Bool {
        let isFresh: Bool = answers.views.allSatisfy { $0.isFresh(at: node.environment.clock.monotonicNanoseconds()) }
        let views: [ViewClaim] = openPartition?.views ?? (isFresh ? answers.views : [])
        let wasRepeated: Bool = exchange(&needsViews, with: false)
        openPartition = nil
        guard keepsViews, answers.horizon.map({ $0.count > 8 }) ?? (stretchPiecesEnd % piecesPerPartition != 0) else { return true }
        // A serial read cannot ask for views.
        guard views.isEmpty, answers.rowCount < rowsThatSuffice ?? .max, !isPageFull, !wasRepeated, remote?.level.isSerial == false
        else {
            openPartition = OpenPartition(end: answers.horizon, pieceIndex: pieceIndex, views: views)
            return true
        }
        let start: [UInt8] = resumeKey ?? pieces[pieceIndex].bounds.lower
        guard let token = answers.horizon?.prefix(8), start.prefix(8).lexicographicallyPrecedes(token) else {
            needsViews = true
            return false
        }
        answers.cut(before: Array(token))
        return true
    }

    /// The same for a stretch that replicas have aggregated, and which has so many groups. They keep no views for that.
    func admitFolded(upTo end: [UInt8]?, groupCount: Int) -> Bool {
        guard keepsViews, let end, let partition = Self.partition(of: end), end != partition + [Key.clustered + 1] else {
            return true
        }
        guard attempt == 1, plan.isGrouped, groupCount > rowsLacking ?? .max else { return false }
        openPartition = OpenPartition(end: end, pieceIndex: pieceIndex, views: [])
        return true
    }

    /// Gets the next stretch if that is of the open partition; false if it may come from any state.
    func fetchRest(from source: ReplicaSource) -> Bool {
        guard let open = openPartition.take(), !node.environment.planted.contains(.ignoreKeptViews) else { return false }
        let isSame: Bool =
            namesPartitions
            ? open.pieceIndex / piecesPerPartition == pieceIndex / piecesPerPartition : resumeKey == open.end
        // A row beyond a full page only shows that there is one.
        guard isSame, plan.isGrouped || !isPageFull else { return false }
        // It may have come with the same round of Paxos.
        if source.level.isSerial, resumeKey == nil, ranges(of: source).hasPrefetched(from: pieceIndex) { return false }
        guard !open.views.isEmpty else {
            startOver(from: source, failing: .init(.overloaded, "the replicas did not keep the rows of this page; try again"))
            return true
        }
        openPartition = open
        let (request, end): (ReadRequest, Int) = partsRequest(from: pieceIndex, source)
        stretchPiecesEnd = end
        ranges(of: source).read(request, from: open.views) { [self] in take($0) }
        return true
    }

    // MARK: Starting over

    /// Ends the read after an error of the replicas, unless another attempt can do without those that have failed.
    func fail(with error: ProxyError) {
        let failure: CQLError = CQLError(error, remote?.level ?? .one, node.proxy)
        guard case .replicaRead(.viewLost(let failures)) = error, let source = remote?.avoiding(failures) else {
            return complete(StatementOutcome(.failure(failure)))
        }
        startOver(from: source, failing: failure)
    }

    /// Forgets the page and reads it again, asking for views wherever it may need one.
    ///
    /// - Parameter failure: what the client gets if there is no time for that.
    func startOver(from source: ReplicaSource?, failing failure: CQLError) {
        guard attempt < Self.attemptsMax, !isStopped() || hasFollowers else { return complete(StatementOutcome(.failure(failure))) }
        guard let source, source.level.isSerial, let partition = pieces[pieceIndex].partition else {
            return nextShard.executor.yield { [self] in startNextAttempt(from: source) }
        }
        // One round of Paxos cannot carry the page. After a round that finishes all writes, a quorum has what a serial read must see.
        source.settle(Array(partition), of: plan.table) { [self] result in
            switch result {
            case .success(let quorum): startNextAttempt(from: quorum)
            case .failure(let error): fail(with: error)
            }
        }
    }
}
