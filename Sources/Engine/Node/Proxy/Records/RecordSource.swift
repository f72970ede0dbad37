// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// The parts of a record, each of one partition. They are named by their positions, and used on any shard.
protocol RecordSource: AnyObject, Sendable {
    /// At least 1.
    var count: Int { get }
    /// Whether a part holds exactly if it has no rows. A coordinator then reads nothing, and leaves the test to the voters.
    var needsAbsence: Bool { get }

    /// The table as the part was planned.
    func table(at position: Int) -> TableSchema
    func latch(at position: Int) -> Latches.Name
    /// How many of the leading positions are worth one turn of a shard; at least 1.
    func turnLength(of positions: ArraySlice<Int>) -> Int
    /// Passes on the rows that a part depends on, first the one in `table`.
    ///
    /// - Parameter scratch: memory for keys.
    func forEachRow(at position: Int, scratch: inout ByteWriter, _ body: (TableSchema, ByteView) -> Void)
    /// Tests a part's condition on its rows. It may be called several times, and the parts of one partition come in their order.
    func holds(at position: Int, _ fragments: [[UInt8]?]) -> Bool
    /// The rows of some parts that hold, as the last test has left them.
    func mutation(of positions: ArraySlice<Int>, timestamp: (_ position: Int) -> Int64) -> [UInt8]
}

/// Which parts of a source are written.
enum CommitKind {
    /// All or none, which plain reads see together.
    case transaction(age: Int64, isDeletion: Bool)
    /// All or none. On a lone node without a sync, a crash or a failed write may keep only some (`LocalCommit.writeUnsynced`).
    case whole
    /// Those before the first whose condition fails, or whose partition another commit has latched.
    case leading(isDeletion: Bool)
    /// Those whose conditions hold, and whose partitions nobody has latched.
    case each(isDeletion: Bool)

    var isDeletion: Bool {
        switch self {
        case .transaction(_, let isDeletion), .leading(let isDeletion), .each(let isDeletion): isDeletion
        case .whole: false
        }
    }

    /// A commit that is no transaction is younger than any.
    var age: Int64 { if case .transaction(let age, _) = self { age } else { .max } }
}

enum CommitEnding: Sendable {
    struct Written: Sendable {
        /// So many leading parts are applied, except those that `CommitKind.each` has skipped.
        let count: Int
        /// The last one's timestamp.
        let time: Int64
        var skipped: [Int] = []
        /// What was added to the timestamps that the source was given.
        var shift: Int64 = 0
        /// As in `UpdateResult`.
        var unconfirmed: ProxyError?
    }

    case committed(Written)
    /// A condition does not hold, or an older commit has a latch.
    case conflict
    /// A younger commit has a latch, or the rows keep changing.
    case busy
    /// Nothing was written, and another route would fail too.
    case failed(ProxyError)
    /// Nothing was written, except perhaps some prerequisites (`LocalCommit.writeUnsynced`).
    /// Compare-and-sets must do the writes, or tell why they cannot.
    case declined
    /// It may be applied later.
    case unknown(ProxyError)
}
