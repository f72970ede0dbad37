// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model
internal import Storage

/// One turn of a shard in the fold of an index scan.
///
/// It passes rows to the program unless another replica does, and tallies their versions so that the replicas can be compared.
final class FoldTurn: @unchecked Sendable {  // Owner: the shard's executor.
    private let makeFold: IndexProgram.FoldMaker?
    private let secondaryTokens: [TokenRange]
    private let digestColumn: UInt32?
    @ShardOwned private var program: (any ScanProgram)?
    @ShardOwned private var tally: TermTally = TermTally()
    @ShardOwned private var secondaryTally: TermTally = TermTally()
    @ShardOwned private var hasFailed: Bool = false

    init(_ scan: LocalIndexScan) {
        makeFold = scan.makeFold
        secondaryTokens = scan.secondaryTokens
        digestColumn = scan.digestColumn
    }

    /// An `OrderedScan.Sink`.
    func take(term: ByteView, key: ByteView, fragment: ByteView) -> Bool {
        if let digestColumn {
            let version: UInt64 = CellDigest.of(fragment, column: digestColumn) ?? 0
            if secondaryTokens.holds(key) {
                secondaryTally.add(term: term, version: version)
                return true
            }
            tally.add(term: term, version: version)
        }
        if program == nil { program = makeFold?() }
        // A large row needs the memory budget, on which only a read of rows can wait.
        guard let program, fragment.count <= StorageProxy.smallRowSizeMax else {
            hasFailed = true
            return false
        }
        return program.take(key: key, fragment: fragment)
    }

    /// Adds the result to the turn's page; false if the rows must be read instead.
    func finish(into page: inout IndexPage) -> Bool {
        page.tally = tally
        page.secondaryTally = secondaryTally
        guard !hasFailed, let program else { return !hasFailed }
        guard let output = program.finish() else { return false }
        page.folds = [output]
        return true
    }
}
