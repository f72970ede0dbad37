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
///
/// A score takes the index's statistics and an analysis of the document. If it only orders ties, a hit without one goes without it.
final class SortedMatches: DocumentStream {
    /// It is metered, and may be called again for the same document. Nil drops that.
    typealias Judge = (Document, _ score: Float) throws(DocumentError) -> Document?

    private enum Match {
        /// The row is deleted, or lacks the words.
        case absent
        case present(score: Float, version: UInt64)
        case needsWeights
    }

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
    private let scoresAll: Bool
    private var isWeighed: Bool
    /// It is used once the query is weighed.
    private lazy var scorer: RowScorer = RowScorer(sort.query)
    /// The hits of the last round that are left, without those that may have ties in no round so far.
    private var hits: ArraySlice<WordSort.Hit> = []
    /// The keys that the last round has named for certain and without a tie, with their versions.
    private var untied: [[UInt8]: UInt64] = [:]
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
        isWeighed: Bool,
        in search: WordSearch,
        _ reader: WordReader,
        _ operation: Operation,
        result: @escaping Judge
    ) {
        (self.count, self.sort, self.search, self.reader, self.operation, judge) = (count, sort, search, reader, operation, result)
        (scoresAll, self.isWeighed) = (isWeighed, isWeighed)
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
            if try await !takeRound() { try await readAll() }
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
        if !scoresAll { untied = Self.untied(among: hits) }
        nextLimit = limit < WordStep.limitMax ? min(limit * (hits.isEmpty ? 32 : 6), WordStep.limitMax) : nil
        keyBytes = found.reduce(keyBytes) { max($0, $1.key.count) }
        try await lease.wait(for: (found.count + untied.count + 2 * judged.count) * (160 + keyBytes))
        // A ranking has the scores from the postings, which is cheaper if most matches are read anyway.
        return !isExhausted || neededCount(for: count) <= max(found.count / 2, Self.scoredCountMin)
    }

    private static func untied(among hits: ArraySlice<WordSort.Hit>) -> [[UInt8]: UInt64] {
        // A value that the index does not know may equal any other.
        guard hits.first?.value.isEmpty == false else { return [:] }
        var versions: [[UInt8]: UInt64] = Dictionary(minimumCapacity: hits.count)
        for (place, hit) in zip(hits.indices, hits) where hit.isExact {
            guard place == hits.startIndex || hits[place - 1].value != hit.value,
                place == hits.endIndex - 1 || hits[place + 1].value != hit.value
            else { continue }
            versions[hit.key] = hit.version
        }
        return versions
    }

    private func weigh() async throws(DocumentError) {
        guard !isWeighed else { return }
        (sort.query, isWeighed) = (try await search.weigh(sort.query, for: operation), true)
    }

    private func readAll() async throws(DocumentError) {
        try await weigh()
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
        func judgeRows() throws(DocumentError) {
            while doneCount < rows.count {
                var kept: UInt64?
                switch try match(in: rows[doneCount] ?? [], of: keys[doneCount], now: now) {
                case .needsWeights: return
                case .absent: break
                case .present(let score, let version):
                    guard let document = try DocumentRow(rows[doneCount]).document, let result = try judge(document, score) else {
                        break
                    }
                    documents.append(result)
                    given.insert(DocumentRow.id(of: document))
                    kept = version
                }
                judged[keys[doneCount]] = .some(kept)
                doneCount += 1
            }
        }
        try await operation.run { () throws(DocumentError) in try judgeRows() }
        if doneCount < rows.count {
            try await weigh()
            try await operation.run { () throws(DocumentError) in try judgeRows() }
        }
        return documents
    }

    private func match(in row: [UInt8], of key: [UInt8], now: Int64) throws(DocumentError) -> Match {
        try charge(16 + row.count / 64)
        let found: Match
        do throws(MalformedBytes) {
            found = try row.withView { (view) throws(MalformedBytes) in
                guard let cell = try reader.cell(in: view, now: now) else { return .absent }
                let version: UInt64 = cell.version
                guard untied[key] != version else { return .present(score: 0, version: version) }
                guard isWeighed else { return .needsWeights }
                return scorer.score(of: cell.value, reader).map { .present(score: $0, version: version) } ?? .absent
            }
        } catch {
            throw DocumentError(.internalError, "a stored row is damaged: \(error); run 'tholos admin scrub'")
        }
        try charge(0)
        return found
    }
}
