// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model

/// Asks how many rows match a query: in all, and in the buckets of some facets.
///
///     tally = query enough (varint) count (varint) facet* (00 | 01 count (varint) (first last (8 each))*)
///     facet = column count (varint) boundary (length-prefixed)*
package struct WordTally: Sendable {
    package struct Facet: Sendable {
        package let column: WordColumn
        /// Ascending values of the column, between which the buckets lie. Without any, each value is a bucket.
        package let boundaries: [[UInt8]]

        package init(_ column: WordColumn, boundaries: [[UInt8]]) { (self.column, self.boundaries) = (column, boundaries) }

        /// Names the bucket that begins at a boundary. The last boundary's has the values outside of all others.
        package static func bucket(ofBoundary number: Int) -> [UInt8] { [UInt8(number >> 8), UInt8(truncatingIfNeeded: number)] }
    }

    ///     counts = rows (varint) digest checked-digest (8 each) count (varint) (count (varint) (bucket rows (varint))*)*
    package struct Counts: Sendable {
        package var rowCount: Int = 0
        /// For each facet, the rows in each bucket that has any.
        package var buckets: [[[UInt8]: Int]] = []
        /// The sums of a hash of each match's key and version: of those that were counted, and of those of `checkedTokens`.
        package var digest: UInt64 = 0
        package var checkedDigest: UInt64 = 0

        /// Whether all replicas of each token have the same matches in the same versions.
        ///
        /// A match that some replicas lack is in the two sums in another proportion.
        package func agree(replicaCount: Int) -> Bool { checkedDigest == digest &* UInt64(max(replicaCount - 1, 0)) }
    }

    /// The buckets of one shard's answer take at most so many bytes. More leave the step undecided.
    package static let bucketsSizeMax: Int = 2 << 20
    /// What a bucket takes beside its name, in bytes.
    package static let bucketSize: Int = 80
    private static let (boundariesMax, countMax): (Int, Int) = (1 << 16, 1 << 48)

    package let query: WordQuery
    package let facets: [Facet]
    /// The count may stop at so many rows.
    package let enough: Int
    /// Set if several replicas of a token are asked. Another one counts these tokens, so this one only sends their digest.
    package var checkedTokens: [TokenRange]?

    package init(_ query: WordQuery, facets: [Facet], enough: Int?) {
        (self.query, self.facets, self.enough) = (query, facets, min(enough ?? .max, Self.countMax))
    }

    /// The counts of different tokens together.
    func merge(_ parts: [Counts]) -> Counts {
        var sum: Counts = Counts(buckets: facets.map { _ in [:] })
        for part in parts {
            sum.rowCount = min(sum.rowCount + part.rowCount, Self.countMax)
            (sum.digest, sum.checkedDigest) = (sum.digest &+ part.digest, sum.checkedDigest &+ part.checkedDigest)
            for (number, buckets) in zip(facets.indices, part.buckets) {
                if sum.buckets[number].isEmpty {
                    sum.buckets[number] = buckets
                } else {
                    sum.buckets[number].merge(buckets) { $0 &+ $1 }
                }
            }
        }
        return sum
    }

    func append(to writer: inout ByteWriter) {
        query.append(to: &writer)
        writer.appendVarint(enough)
        writer.appendVarint(facets.count)
        for facet in facets {
            facet.column.append(to: &writer)
            writer.append(terms: facet.boundaries)
        }
        guard let checkedTokens else { return writer.append(0) }
        writer.append(1)
        writer.appendVarint(checkedTokens.count)
        for token in checkedTokens.flatMap({ [$0.first, $0.last] }) { writer.appendBigEndian(token.value) }
    }

    init(from reader: inout ByteReader) throws(MalformedBytes) {
        let (query, enough): (WordQuery, Int) = (try WordQuery(from: &reader), try reader.readCount())
        var facets: [Facet] = []
        for _ in 0..<(try reader.readCount(max: reader.remaining)) {
            facets.append(Facet(try WordColumn(from: &reader), boundaries: try reader.readTerms()))
            guard facets[facets.count - 1].boundaries.count <= Self.boundariesMax else {
                throw MalformedBytes(offset: reader.offset, expected: "at most \(Self.boundariesMax) boundaries")
            }
        }
        self.init(query, facets: facets, enough: enough)
        guard try reader.readByte() != 0 else { return }
        var ranges: [TokenRange] = []
        for _ in 0..<(try reader.readCount(max: reader.remaining / 16)) {
            let (first, last): (Token, Token) = (Token(try reader.readBigEndian()), Token(try reader.readBigEndian()))
            guard first <= last else { throw MalformedBytes(offset: reader.offset, expected: "a range of tokens") }
            ranges.append(TokenRange(first, last))
        }
        checkedTokens = TokenRange.joined(ranges)
    }
}

extension WordTally.Counts {
    func append(to writer: inout ByteWriter) {
        writer.appendVarint(rowCount)
        writer.appendBigEndian(digest)
        writer.appendBigEndian(checkedDigest)
        writer.appendVarint(buckets.count)
        for facet in buckets {
            writer.appendVarint(facet.count)
            for (bucket, count) in facet.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
                writer.append(term: bucket)
                writer.appendVarint(count)
            }
        }
    }

    init(from reader: inout ByteReader) throws(MalformedBytes) {
        rowCount = try reader.readCount(max: 1 << 48)
        (digest, checkedDigest) = (try reader.readBigEndian(), try reader.readBigEndian())
        for _ in 0..<(try reader.readCount(max: reader.remaining)) {
            var facet: [[UInt8]: Int] = [:]
            for _ in 0..<(try reader.readCount(max: reader.remaining)) {
                let bucket: [UInt8] = try reader.readTerm()
                facet[bucket] = try reader.readCount(max: 1 << 48)
            }
            buckets.append(facet)
        }
    }
}

extension WordQuery {
    /// The query of one of its phrases alone.
    package func phrase(at number: Int) -> WordQuery {
        var (query, clause): (WordQuery, Clause) = (WordQuery(), clauses[number])
        invariant(clause.kind == .phrase, "a clause is taken for a phrase")
        query.leaves = Array(leaves[clause.first..<clause.first + clause.count])
        clause.first = 0
        query.clauses = [clause]
        return query
    }
}
