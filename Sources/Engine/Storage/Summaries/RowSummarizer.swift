// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Condenses the live rows of a time series collection, in any order. Only the query layer can read what it makes.
package protocol RowSummarizer: AnyObject {
    func add(_ fragment: ByteView)

    /// The outline tells a report which of the pages it can use, if any.
    func finish() -> (outline: [UInt8], pages: [[UInt8]])
}

package struct SummarizerFactory: Sendable {
    /// Makes one for about so many rows, which takes at most about `memory` bytes.
    package typealias Make = @Sendable (_ table: TableSchema, _ rowCount: Int, _ memory: Int) -> (any RowSummarizer)?

    let make: Make

    package init(_ make: @escaping Make) { self.make = make }
}

/// The pages of one summary that stand for all its rows in a report.
package struct SummaryUse {
    let pages: Range<Int>
    /// Returns false if the report must give up.
    let take: (ByteView) -> Bool

    package init(pages: Range<Int>, take: @escaping (ByteView) -> Bool) { (self.pages, self.take) = (pages, take) }
}

/// Computes a report on one shard, from summaries and from the rows that those leave out.
package protocol SummarySink: AnyObject, Sendable {
    /// Nil if a summary cannot give what its rows would.
    func use(of outline: [UInt8]) -> SummaryUse?

    /// Gets a live row; false ends the turn.
    func take(key: ByteView, fragment: ByteView) -> Bool

    /// Prepares for another turn; false if the report must give up.
    func resume() -> Bool
}

/// The sum by which replicas compare the rows of a fold. It does not depend on their order, or on the files that have them.
package enum FoldDigest {
    /// What a row with some hash adds. Without the mixing, two rows could swap their values unnoticed.
    @inline(__always)
    package static func term(of hash: UInt64) -> UInt64 {
        let mixed = (hash ^ 0x9E37_79B9_7F4A_7C15).multipliedFullWidth(by: hash ^ 0xD6E8_FEB8_6659_FD93)
        return mixed.high ^ mixed.low
    }

    /// Each write of a document has its own timestamp. Its bytes and later cells would miss the cache, so they do not count.
    package static func hash(ofDocument key: ByteView, _ fragment: ByteView, now: Int64) -> UInt64 {
        let token: UInt64 = Key.token(of: key).biased
        guard var row = try? RowFragment(fragment) else { return token }
        while let cell = try? row.nextCell() {
            guard cell.isLive(at: now), row.deletion?.covers(cell.timestamp) != true else { continue }
            let seed: UInt64 = token &+ UInt64(bitPattern: cell.timestamp) &+ UInt64(cell.column) << 56
            return seed &* 0x9E37_79B9_7F4A_7C15 &+ UInt64(cell.value.count)
        }
        return token
    }
}
