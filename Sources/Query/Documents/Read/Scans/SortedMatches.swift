// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Model
internal import Node
internal import Words

/// The matches of a search that can be among the first of a sort, in no order and each once.
///
/// The index names them by the sort's first key, in rounds that each begin at the top. It reads them until enough are kept in the
/// versions that the index has ordered, and then their ties. If the index cannot tell which come first, it gives all matches.
final class SortedMatches: DocumentStream {
    /// It is metered, and may be called again for the same document. Nil drops that.
    typealias Judge = (Document, _ score: Float) throws(DocumentError) -> Document?

    private static let keysPerRead: Int = 256
    /// So many documents are always worth scoring by their words.
    private static let scoredCountMin: Int = 64

    private let count: Int
    private var sort: WordSort
    private let search: WordSearch
    private let reader: WordReader
    private let operation: Operation
    private let judge: Judge
    private let lease: MemoryLease
    private lazy var scorer: RowScorer = RowScorer(sort.query)
    /// The hits of the last round that are left, without those that may have ties in no round so far.
    private var hits: ArraySlice<WordSort.Hit> = []
    private var isExhausted: Bool = false
    /// The limit of the next round; nil if there is none.
    private var nextLimit: Int?
    /// How many hits of this round were kept, and the value of the last that was passed.
    private var keptCount: Int = 0
    private var lastValue: [UInt8] = []
    /// For each key that was read, the version that was kept, if any.
    private var judged: [[UInt8]: UInt64?] = [:]
    private var keyBytes: Int = 0
    /// The ids of the documents that it has given, and the other matches once all are needed.
    private var given: Set<[UInt8]> = []
    private var rest: (any DocumentStream)?

    init(
        leading count: Int,
        of sort: WordSort,
        in search: WordSearch,
        _ reader: WordReader,
        _ operation: Operation,
        result: @escaping Judge
    ) {
        (self.count, self.sort, self.search, self.reader, self.operation, judge) = (count, sort, search, reader, operation, result)
        lease = MemoryLease("the matches that a search has met", operation.context)
        nextLimit = count <= WordStep.limitMax / 2 ? count + count / 8 + 3 : nil
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        while rest == nil {
            try operation.checkDeadline()
            while let hit = hits.first, !hasEnough, let kept = judged[hit.key] {
                if kept == hit.version, !hit.value.isEmpty { keptCount += 1 }
                lastValue = hits.removeFirst().value
            }
            guard !hasEnough, !hits.isEmpty || !isExhausted else { return nil }
            guard hits.isEmpty else { return try await read(wantedKeys) }
            if try await !takeRound() { readAll() }
        }
        return try await rest?.next(wanted: wanted)
    }

    private var hasEnough: Bool { keptCount >= count && hits.first?.value != lastValue }

    /// The hits that are needed if all of them are kept, with the ties of the last.
    private func neededCount(for missingCount: Int) -> Int {
        let unknownCount: Int = hits.prefix { $0.value.isEmpty }.count
        guard let last = hits.prefix(unknownCount + max(missingCount, 1)).last else { return 0 }
        return hits.prefix { !sort.precedes(last.value, $0.value) }.count
    }

    /// Reads grow with the documents that were dropped.
    private var wantedKeys: [[UInt8]] {
        let missingCount: Int = keptCount >= count ? 0 : max(count - keptCount, judged.count - given.count)
        var seen: Set<[UInt8]> = []
        let keys: [[UInt8]] = hits.prefix(min(neededCount(for: missingCount), Self.keysPerRead)).map(\.key)
        return keys.filter { judged[$0] == nil && seen.insert($0).inserted }
    }

    /// Returns false if all matches must be read.
    private func takeRound() async throws(DocumentError) -> Bool {
        guard let limit = nextLimit else { return false }
        sort.limit = limit
        guard let found = try await search.collect(.sort(sort), for: operation)?.sorted else { return false }
        isExhausted = found.count < limit
        hits = isExhausted ? found[...] : found.prefix { $0.value != found[found.count - 1].value }
        (keptCount, lastValue) = (0, [])
        nextLimit = limit < WordStep.limitMax ? min(limit * (hits.isEmpty ? 32 : 6), WordStep.limitMax) : nil
        keyBytes = found.reduce(keyBytes) { max($0, $1.key.count) }
        try await lease.wait(for: (found.count + 2 * judged.count) * (160 + keyBytes))
        // A ranking has the scores from the postings, which is cheaper if most matches are read anyway.
        return !isExhausted || neededCount(for: count) <= max(found.count / 2, Self.scoredCountMin)
    }

    private func readAll() {
        hits = []
        rest = WordMatches(RankedRows(sort.query, reader), of: search, operation) {
            [given, judge] (document, score) throws(DocumentError) in
            guard given.isEmpty || !given.contains(DocumentRow.id(of: document)) else { return .skip }
            return try judge(document, score).map(WordMatches.Verdict.give) ?? .skip
        }
    }

    /// Judges some of these rows, from the first on.
    private func read(_ keys: [[UInt8]]) async throws(DocumentError) -> [Document] {
        let rows: [[UInt8]?] = try await operation.read(leading: keys, of: search.table, at: search.level)
        let now: Int64 = operation.now / 1000
        var (documents, doneCount): ([Document], Int) = ([], 0)
        // A step that is stopped runs again, and goes on with its row.
        try await operation.run { () throws(DocumentError) in
            while doneCount < rows.count {
                var kept: UInt64?
                if let (score, version) = try match(in: rows[doneCount] ?? [], now: now),
                    let document = try DocumentRow(rows[doneCount]).document, let result = try judge(document, score)
                {
                    documents.append(result)
                    given.insert(DocumentRow.id(of: document))
                    kept = version
                }
                judged[keys[doneCount]] = .some(kept)
                doneCount += 1
            }
        }
        return documents
    }

    /// Nil unless the row is live and matches.
    private func match(in row: [UInt8], now: Int64) throws(DocumentError) -> (score: Float, version: UInt64)? {
        try charge(16 + row.count / 64)
        let found: (score: Float, version: UInt64)?
        do throws(MalformedBytes) {
            found = try row.withView { (view) throws(MalformedBytes) in
                guard let cell = try reader.cell(in: view, now: now) else { return nil }
                return scorer.score(of: cell.value, reader).map { ($0, cell.version) }
            }
        } catch {
            throw DocumentError(.internalError, "a stored row is damaged: \(error); run 'tholos admin scrub'")
        }
        try charge(0)
        return found
    }
}
