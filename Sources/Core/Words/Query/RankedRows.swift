// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Environment
internal import Model

/// Turns the hits of a word search's rounds into rows, in the order of a `HitQueue`. It does no I/O (docs/internals/search.md).
///
/// A write between two rounds can move a row ahead of the hits so far. So each round begins at the top again, as long as rounds grow.
/// If they had to go on from a hit instead, a last *sweep* in the order of the keys, which no write changes, finds the rows that are left.
package final class RankedRows: @unchecked Sendable {  // Owner: the step of its search that runs.
    package enum Need {
        /// Pass the answer of this step to `take(_:of:)`.
        case round(WordStep)
        /// Pass some of these rows, from the first on, to `take(rows:of:)`, and call `next`. There may be none.
        case rows([[UInt8]])
        case nothing
    }

    package struct Row {
        package let score: Float
        package let key: [UInt8]
        package let fragment: [UInt8]
    }

    private static let keysPerRead: Int = 256

    /// How many rows were read.
    package private(set) var readCount: Int = 0
    /// The hits that were certain but whose rows have changed, and the versions that those have instead.
    package private(set) var staleHits: [(hit: WordHit, version: UInt64)] = []
    /// The place of the last row that has left. The rows that are still to come follow it, unless they improve.
    package private(set) var place: WordHit?
    private let query: WordQuery
    /// Only the rows that follow it leave.
    private let start: WordHit?
    /// Where a round begins if not at the top. A hit ahead of `start` may be of a row behind it, unless its score is true.
    private let top: WordHit?
    private let reader: WordReader
    private lazy var scorer: RowScorer = RowScorer(query)
    private var queue: HitQueue<WordHit> = HitQueue()
    private var limit: Int = 0
    private var needsSweep: Bool = false
    private var isSweeping: Bool = false
    /// The rows of the last read, and the place of the one that is likely to be judged next.
    private var read: (keys: [[UInt8]], rows: [[UInt8]?], next: Int) = ([], [], 0)
    private var keyBytes: Int = 0
    private var needsRows: Bool

    /// - Parameters:
    ///   - needsRows: if false, a hit that is certain leaves unread, with an empty fragment.
    ///   - start: the `place` at which an earlier search with the same weights has stopped.
    package init(_ query: WordQuery, _ reader: WordReader, needsRows: Bool = true, after start: WordHit? = nil) {
        (self.query, self.reader, self.needsRows, self.start) = (query, reader, needsRows, start)
        top = start != nil && query.hasTrueScores ? start : nil
    }

    /// About the memory that it keeps between reads.
    package var byteCount: Int { 32 * queue.judgedCount + (queue.count + staleHits.count) * (80 + keyBytes) }

    /// What it takes to go on, after `next` has returned nil.
    ///
    /// - Parameter wanted: how many more rows the caller expects to need.
    package func need(wanted: Int) -> Need {
        let wanted: Int = min(max(wanted, 1), WordStep.limitMax)
        guard let first = queue.first else {
            if queue.isExhausted {
                guard needsSweep else { return .nothing }
                (needsSweep, isSweeping) = (false, true)
                queue.take([], upTo: nil, isLast: false)
            }
            // Rounds grow, since the caller may be dropping most rows.
            let next: Int = min(max(wanted + limit, 4 * limit), WordStep.limitMax)
            let after: WordHit? = hasFixedOrder || next == limit ? queue.horizon : nil
            return .round(.rank(isSweeping ? query.unscored : query, limit: next, after: isSweeping ? after : after ?? top))
        }
        if !needsRows, first.hit.isExact, !first.isRescored { return .rows([]) }
        return .rows(queue.keys(count: min(max(wanted, readCount), Self.keysPerRead)))
    }

    package func take(_ answer: WordAnswer, of step: WordStep) {
        guard case .rank(_, let asked, let after) = step else { return }
        var hits: [WordHit] = answer.hits
        limit = asked
        needsSweep = needsSweep || after != nil && after != top && !hasFixedOrder
        if isSweeping { for index in hits.indices { hits[index].isExact = false } }
        if let start { hits.removeAll { $0.isExact && !start.precedes($0) } }
        queue.take(hits, upTo: answer.hits.last ?? queue.horizon, isLast: answer.hits.count < asked)
        needsRows = needsRows || answer.isOfSeveralReplicas
        keyBytes = max(keyBytes, queue.horizon?.key.count ?? 0)
    }

    package func take(rows found: [[UInt8]?], of keys: [[UInt8]]) {
        read = (keys, found, 0)
        readCount += found.count
    }

    /// Frees the rows that were not given out, so that a later call reads their current versions.
    package func dropRows() { read = ([], [], 0) }

    /// The next row; nil if it needs something first, or if `Work` has stopped it. It then goes on with the same row.
    ///
    /// - Parameter now: in seconds since 1970.
    package func next(now: Int64) throws(MalformedBytes) -> Row? {
        while let entry = queue.first {
            if !needsRows, entry.hit.isExact, !entry.isRescored {
                queue.remove(entry)
                return leaving(entry.hit.key, score: entry.hit.score, fragment: [])
            }
            guard let fragment = row(of: entry.hit.key) else { return nil }
            let verdict: (score: Float?, version: UInt64) = try fragment.withView { (view) throws(MalformedBytes) in
                guard let cell = try reader.cell(in: view, now: now), Work.charge(16 + view.count / 64) else { return (nil, 0) }
                let version: UInt64 = cell.version
                return (
                    entry.hit.isExact && version == entry.hit.version ? entry.hit.score : scorer.score(of: cell.value, reader),
                    version
                )
            }
            guard Work.charge(0) else { return nil }
            queue.remove(entry)
            if entry.hit.isExact, verdict.version != entry.hit.version { staleHits.append((entry.hit, verdict.version)) }
            guard let score = verdict.score else { continue }
            let scored: WordHit = WordHit(score: score, key: entry.hit.key, version: verdict.version, isExact: true)
            guard start?.precedes(scored) != false else { continue }
            guard score < entry.hit.score, !entry.isRescored, !isSweeping else {
                return leaving(entry.hit.key, score: isSweeping ? score : entry.hit.score, fragment: fragment)
            }
            queue.push(rescored: scored)
        }
        return nil
    }

    /// Nil unless it was read, and empty if it does not exist.
    private func row(of key: [UInt8]) -> [UInt8]? {
        let isNext: Bool = read.next < read.rows.count && read.keys[read.next] == key
        guard let place = isNext ? read.next : read.keys.prefix(read.rows.count).firstIndex(of: key) else { return nil }
        read.next = max(read.next, place + 1)
        return read.rows[place] ?? []
    }

    /// A row that has improved cannot overtake those that have left.
    private func leaving(_ key: [UInt8], score: Float, fragment: [UInt8]) -> Row {
        let own: WordHit = WordHit(score: score, key: key, version: 0, isExact: true)
        if place?.precedes(own) != false { place = own }
        return Row(score: place?.score ?? score, key: key, fragment: fragment)
    }

    /// Whether the hits come in the order of their keys.
    private var hasFixedOrder: Bool { isSweeping || query.clauses.last?.isConstant == true }
}
