// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// The form in which a query travels to replicas, after its expansion.
///
///     query  = count (varint) leaf* count (varint) clause*
///     leaf   = (00 | 01 average-length (4) | 02 for a stored weight) (00 term | 01 count (varint) (lower upper)*)
///     clause = kind (1) role (1) flags (1) first count bound (varints) weight (4) position (varint)*
///     flags  = 01 for a constant score + 02 for a phrase that has a position for each of its leaves
extension WordQuery {
    package func append(to writer: inout ByteWriter) {
        writer.appendVarint(leaves.count)
        for leaf in leaves {
            writer.append(leaf.scoring == .constant ? 0 : leaf.scoring == .stored ? 2 : 1)
            if case .bm25(let average) = leaf.scoring { writer.appendBigEndian(average.bitPattern) }
            switch leaf.test {
            case .term(let term):
                writer.append(0)
                writer.append(term: term)
            case .ranges(let ranges):
                writer.append(1)
                writer.append(terms: ranges.flatMap { [$0.lower, $0.upper] })
            case .similar: invariantFailure("a query is sent before its expansion")
            }
        }
        writer.appendVarint(clauses.count)
        for clause in clauses {
            writer.append([
                clause.kind.rawValue, clause.role.rawValue, (clause.isConstant ? 1 : 0) | (clause.usesPositions ? 2 : 0),
            ])
            for number in [clause.first, clause.count, clause.bound] { writer.appendVarint(number) }
            writer.appendBigEndian(clause.weight.bitPattern)
            guard clause.usesPositions else { continue }
            for leaf in leaves[clause.first..<clause.first + clause.count] { writer.appendVarint(leaf.position) }
        }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        for _ in 0..<(try reader.readCount(max: Self.leavesMax)) {
            let tag: UInt8 = try reader.readByte()
            let scoring: Scoring = tag == 1 ? .bm25(averageLength: max(try reader.readScore(), 1)) : tag == 2 ? .stored : .constant
            guard try reader.readByte() != 0 else {
                leaves.append(Leaf(test: .term(try reader.readTerm()), scoring: scoring))
                continue
            }
            let ends: [[UInt8]] = try reader.readTerms()
            leaves.append(Leaf(test: .ranges((0..<ends.count / 2).map { WordRange(lower: ends[2 * $0], upper: ends[2 * $0 + 1]) })))
        }
        var openCount: Int = 0
        for _ in 0..<(try reader.readCount(max: reader.remaining)) {
            let malformed: MalformedBytes = MalformedBytes(offset: reader.offset, expected: "a clause of a search")
            guard let kind = Clause.Kind(rawValue: try reader.readByte()), let role = Role(rawValue: try reader.readByte()) else {
                throw malformed
            }
            var clause: Clause = Clause(kind: kind, role: role)
            let flags: UInt8 = try reader.readByte()
            (clause.isConstant, clause.usesPositions) = (flags & 1 != 0, flags & 2 != 0)
            clause.first = try reader.readCount(max: leaves.count)
            clause.count = try reader.readCount(max: kind == .compound ? openCount : leaves.count - clause.first)
            (clause.bound, clause.weight) = (try reader.readCount(max: Int(Int32.max)), try reader.readScore())
            guard kind == .compound || clause.count > 0, kind == .phrase || !clause.usesPositions else { throw malformed }
            for index in clause.first..<clause.first + (clause.usesPositions ? clause.count : 0) {
                leaves[index].position = try reader.readCount(max: Int(Int32.max))
            }
            openCount += kind == .compound ? 1 - clause.count : 1
            clauses.append(clause)
        }
        guard openCount == 1 else { throw MalformedBytes(offset: reader.offset, expected: "one tree of clauses") }
    }
}

extension SimilarTerms {
    ///     similar = prefix rest (length-prefixed) edits count (varints)
    package func append(to writer: inout ByteWriter) {
        writer.append(term: prefix)
        writer.append(term: rest)
        writer.appendVarint(edits)
        writer.appendVarint(count)
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        self.init(
            prefix: try reader.readTerm(),
            rest: try reader.readTerm(),
            edits: try reader.readCount(max: Self.anyEdits),
            count: try reader.readCount(max: Self.countMax)
        )
    }
}

extension ByteWriter {
    mutating func append(term: [UInt8]) { term.withView { appendLengthPrefixed($0) } }

    mutating func append(terms: [[UInt8]]) {
        appendVarint(terms.count)
        for term in terms { append(term: term) }
    }
}

extension ByteReader {
    mutating func readTerm() throws(MalformedBytes) -> [UInt8] { try readLengthPrefixed().array }

    mutating func readTerms() throws(MalformedBytes) -> [[UInt8]] {
        var terms: [[UInt8]] = []
        for _ in 0..<(try readCount(max: remaining)) { terms.append(try readTerm()) }
        return terms
    }

    mutating func readScore() throws(MalformedBytes) -> Float {
        guard case let score = Float(bitPattern: try readBigEndian()), score >= 0 else {
            throw MalformedBytes(offset: offset, expected: "a score")
        }
        return score
    }
}
