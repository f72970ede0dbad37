// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Reads one page of an index from all shards of this node, and merges them.
///
/// No shard knows which of its rows the page will have. So each gives more positions than rows, and those that turn out to be
/// needed are read after the merge.
struct LocalIndexScan: Sendable {
    typealias Outcome = Result<OrderedScanResult, ProxyError>

    /// How many nanoseconds a fold or a replica's count may take, well below the coordinator's patience.
    static let countTimeMax: UInt64 = 250_000_000

    let scan: OrderedScan
    let storageID: UUID
    /// The rows to read, ascending; nil for all.
    var tokens: [TokenRange]?
    /// Those of them that another replica counts too.
    var secondaryTokens: [TokenRange] = []
    /// In seconds since 1970.
    let now: Int64
    var isDurable = false
    var gate: (any LargeRowGate)?
    /// Until when it waits for deferred postings, on the monotonic clock.
    var deadline: UInt64 = .max
    /// Until when each shard goes on with a count, on the monotonic clock.
    var countEnd: UInt64 = 0
    /// False if each shard reads all its rows in the turn in which it finds them.
    var mayDeferRows: Bool = true
    var makeFold: IndexProgram.FoldMaker?
    /// The column whose versions a fold tallies, and whose digests stand for the rows of `secondaryTokens`; nil if none do.
    var digestColumn: UInt32?
    /// Nil if each turn reads the present rows. If it is lost, the result is `notBuilt`.
    var snapshot: ScanSnapshot?
    /// What a coordinator asks of it.
    var askedSnapshot: OrderedReadRequest.Snapshot?

    /// Starts the read.
    ///
    /// `completion` is called on any shard, in a later turn.
    func start(on node: Node, completion: @escaping @Sendable (Outcome) -> Void) {
        scan.seen?.rewind(to: scan)
        let part = scan.part(shardCount: node.shards.count, mayDeferRows: mayDeferRows)
        IndexScanRound(self, part: part, on: node.shards, of: node, completion: completion).start()
    }
}

extension IndexPage {
    /// Any `next` tells that a fold, or a replica's count, is incomplete.
    static var failedFold: IndexPage {
        var page = IndexPage()
        page.next = [0]
        return page
    }
}

extension OrderedScan {
    /// With more rows for each shard, those that are read in vain are few beside the others.
    private static var deferredRowsMax: Int { 32 }

    /// The scan for a source that has a fraction of the rows.
    ///
    /// Rows are spread by hash, so some standard deviations above the mean mostly fill the page. Each costs reads in every
    /// source, and a short page costs another round.
    func share(_ fraction: Double, deviations: Double = 4) -> OrderedScan {
        var part = self
        let rows = min(max(rowsMax, 1), 1 << 20)
        part.rowsMax = min(rows, Int(Self.share(fraction, of: rows, deviations: deviations)) + 1)
        part.skipCount = skipCount >= rows ? rows : max(Int(Self.share(fraction, of: skipCount, deviations: -deviations)), 0)
        part.bytesMax = Int(Double(min(max(bytesMax, 1), 32 << 20)) * min(1.25 * fraction, 1)) + 1
        return part
    }

    private static func share(_ fraction: Double, of count: Int, deviations: Double) -> Double {
        let mean: Double = Double(count) * fraction
        return mean + deviations * (mean * max(1 - fraction, 0)).squareRoot()
    }

    /// The scan for one shard of a node.
    fileprivate func part(shardCount: Int, mayDeferRows: Bool) -> OrderedScan {
        guard shardCount > 1 else { return self }
        let fraction: Double = 1 / Double(shardCount)
        let isShort: Bool =
            predicate == nil && grouping == nil && seen == nil && !isCount && rowsMax <= Self.deferredRowsMax * shardCount
        guard mayDeferRows, isShort || skipCount > 0 else {
            // The more shards there are, the likelier it is that one of them makes the page short.
            var part: OrderedScan = share(fraction, deviations: 1 + Double(Int.bitWidth - 1 - shardCount.leadingZeroBitCount) / 2)
            part.skipCount = 0
            return part
        }
        var part: OrderedScan = share(fraction)
        if skipCount > 0 {
            part.skipCount = part.rowsMax
        } else {
            part.eagerCount = max(Int(Self.share(fraction, of: rowsMax, deviations: 1.5)), 1)
        }
        return part
    }
}
