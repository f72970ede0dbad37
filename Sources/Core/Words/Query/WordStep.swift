// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Model

/// A row that the postings suggest.
package struct WordHit: Hashable, Sendable {
    /// An upper bound, unless it `isExact`.
    package var score: Float
    package var key: [UInt8]
    /// The `Cell.version` that was indexed.
    package var version: UInt64
    package var isExact: Bool

    package init(score: Float, key: [UInt8], version: UInt64, isExact: Bool) {
        (self.score, self.key, self.version, self.isExact) = (score, key, version, isExact)
    }

    /// The better score comes first, and of equal ones the lesser key.
    package func precedes(_ other: WordHit) -> Bool {
        score == other.score ? key.lexicographicallyPrecedes(other.key) : score > other.score
    }
}

/// One question of a search, which each shard answers for its tokens (docs/internals/search.md).
///
///     step = 00 count (varint) similar* | 01 count (varint) term* | 02 query limit (varint) count (varint) hit?
///          | 03 tally | 04 sort
///     hit  = score (4) version (8) exact (1) key (length-prefixed)
package enum WordStep: Sendable {
    case expand([SimilarTerms])
    case count([[UInt8]])
    /// The best hits that follow one.
    case rank(WordQuery, limit: Int, after: WordHit?)
    /// These two wait for `ClusterFeature.collectedSearches`.
    case tally(WordTally)
    case sort(WordSort)

    package static let limitMax: Int = 8192

    package func append(to writer: inout ByteWriter) {
        switch self {
        case .expand(let words):
            writer.append(0)
            writer.appendVarint(words.count)
            for word in words { word.append(to: &writer) }
        case .count(let terms):
            writer.append(1)
            writer.append(terms: terms)
        case .rank(let query, let limit, let after):
            writer.append(2)
            query.append(to: &writer)
            writer.appendVarint(limit)
            writer.append(hits: after.map { [$0] } ?? [])
        case .tally(let tally):
            writer.append(3)
            tally.append(to: &writer)
        case .sort(let sort):
            writer.append(4)
            sort.append(to: &writer)
        }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        switch try reader.readByte() {
        case 0:
            var words: [SimilarTerms] = []
            for _ in 0..<(try reader.readCount(max: WordQuery.leavesMax)) { words.append(try SimilarTerms(from: &reader)) }
            self = .expand(words)
        case 1: self = .count(try reader.readTerms())
        case 2:
            let (query, limit): (WordQuery, Int) = (try WordQuery(from: &reader), try reader.readCount(max: Self.limitMax))
            self = .rank(query, limit: max(limit, 1), after: try reader.readHits().first)
        case 3: self = .tally(try WordTally(from: &reader))
        case 4: self = .sort(try WordSort(from: &reader))
        default: throw MalformedBytes(offset: reader.offset, expected: "a step of a search")
        }
    }

    /// The answer for all the tokens of some answers. Counts must be of different tokens, and the rest may overlap.
    package func merge(_ answers: [WordAnswer]) -> WordAnswer {
        var merged: WordAnswer = WordAnswer()
        switch self {
        case .expand(let words):
            merged.expansions = words.indices.map { index in
                words[index].choose(among: answers.flatMap { $0.expansions.dropFirst(index).first ?? [] })
            }
        case .count(let terms):
            merged.counts = terms.map { _ in TermCount() }
            for answer in answers {
                for (index, count) in zip(terms.indices, answer.counts) {
                    merged.counts[index].add(rows: count.rows, occurrences: count.occurrences)
                }
            }
        case .rank(_, let limit, _):
            let hits: [WordHit] = answers.count == 1 ? answers[0].hits : answers.flatMap(\.hits).sorted { $0.precedes($1) }
            merged.hits.reserveCapacity(min(hits.count, limit))
            for hit in hits where merged.hits.count < limit {
                guard let last = merged.hits.last, !last.precedes(hit) else {
                    merged.hits.append(hit)
                    continue
                }
                // Replicas that differ leave the decision to the row.
                if last != hit { merged.hits[merged.hits.count - 1].isExact = false }
            }
        case .tally(let tally): merged.tally = tally.merge(answers.compactMap(\.tally))
        case .sort(let sort): merged.sorted = sort.first(of: answers.flatMap(\.sorted))
        }
        merged.isUndecided = answers.contains(where: \.isUndecided)
        return merged
    }
}

/// The answer to a `WordStep`, of which one part is filled.
///
///     answer = count (varint) (count (varint) term*)* count (varint) (rows occurrences (varints))* count (varint) hit* more?
///     more   = 00 if it is undecided | 01 counts of a tally | 02 count (varint) hit of a sort*
package struct WordAnswer: Sendable {
    package var expansions: [[[UInt8]]] = []
    package var counts: [TermCount] = []
    /// Best first. Fewer than the limit say that there are no more.
    package var hits: [WordHit] = []
    package var tally: WordTally.Counts?
    /// In order. Fewer than the limit say that there are no more.
    package var sorted: [WordSort.Hit] = []
    /// Whether the index cannot answer a tally or a sort, so that the rows must be read. The rest means nothing then.
    package var isUndecided: Bool = false
    /// Set by a coordinator that has asked several replicas of a token. One of them may have named a row that is deleted.
    package var isOfSeveralReplicas: Bool = false

    package init() {}

    package func append(to writer: inout ByteWriter) {
        writer.appendVarint(expansions.count)
        for terms in expansions { writer.append(terms: terms) }
        writer.appendVarint(counts.count)
        for count in counts {
            writer.appendVarint(count.rows)
            writer.appendVarint(count.occurrences)
        }
        writer.append(hits: hits)
        if isUndecided {
            writer.append(0)
        } else if let tally {
            writer.append(1)
            tally.append(to: &writer)
        } else if !sorted.isEmpty {
            writer.append(2)
            writer.appendVarint(sorted.count)
            for hit in sorted {
                writer.append(term: hit.value)
                writer.append(term: hit.key)
                writer.appendBigEndian(hit.version)
                writer.append(hit.isExact ? 1 : 0)
            }
        }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        for _ in 0..<(try reader.readCount(max: reader.remaining)) { expansions.append(try reader.readTerms()) }
        for _ in 0..<(try reader.readCount(max: reader.remaining)) {
            counts.append(TermCount(rows: try reader.readCount(max: 1 << 48), occurrences: try reader.readCount(max: 1 << 56)))
        }
        hits = try reader.readHits()
        guard !reader.isAtEnd else { return }
        switch try reader.readByte() {
        case 0: isUndecided = true
        case 1: tally = try WordTally.Counts(from: &reader)
        case 2:
            for _ in 0..<(try reader.readCount(max: WordStep.limitMax)) {
                let (value, key): ([UInt8], [UInt8]) = (try reader.readTerm(), try reader.readKey())
                let (version, isExact): (UInt64, Bool) = (try reader.readBigEndian(), try reader.readByte() != 0)
                sorted.append(WordSort.Hit(value: value, key: key, version: version, isExact: isExact))
            }
        default: throw MalformedBytes(offset: reader.offset, expected: "the answer to a tally or a sort")
        }
    }
}

extension ByteWriter {
    fileprivate mutating func append(hits: [WordHit]) {
        appendVarint(hits.count)
        for hit in hits {
            appendBigEndian(hit.score.bitPattern)
            appendBigEndian(hit.version)
            append(hit.isExact ? 1 : 0)
            append(term: hit.key)
        }
    }
}

extension ByteReader {
    fileprivate mutating func readHits() throws(MalformedBytes) -> [WordHit] {
        var hits: [WordHit] = []
        for _ in 0..<(try readCount(max: WordStep.limitMax)) {
            let (score, version, isExact): (Float, UInt64, Bool) = (try readScore(), try readBigEndian(), try readByte() != 0)
            hits.append(WordHit(score: score, key: try readKey(), version: version, isExact: isExact))
        }
        return hits
    }

    fileprivate mutating func readKey() throws(MalformedBytes) -> [UInt8] {
        let key: ByteView = try readLengthPrefixed()
        guard key.count >= 10, Key.partitionLength(of: key) < key.count else {
            throw MalformedBytes(offset: offset, expected: "the key of a row")
        }
        return key.array
    }
}
