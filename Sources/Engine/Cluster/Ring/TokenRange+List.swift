// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

extension TokenRange {
    /// The tokens behind one up to another: around the ring's end if that is the smaller one, all if they are the same.
    package static func arc(behind start: Token, upTo end: Token) -> [TokenRange] {
        if start == end { return [.all] }
        if start < end { return [TokenRange(start.next, end)] }
        let head = TokenRange(.min, end)
        return start == .max ? [head] : [head, TokenRange(start.next, .max)]
    }

    /// What is left of the range without others, which are in order and apart from each other.
    package func without(_ others: [TokenRange]) -> [TokenRange] {
        var left: [TokenRange] = []
        var first = first
        for other in others where other.last >= first && other.first <= last {
            if other.first > first { left.append(TokenRange(first, Token(other.first.value - 1))) }
            guard other.last < last else { return left }
            first = other.last.next
        }
        return left + [TokenRange(first, last)]
    }
}

extension ByteWriter {
    /// Appends a run of tokens: the first and the last one (8 bytes each).
    mutating func append(_ range: TokenRange) {
        appendBigEndian(range.first.value)
        appendBigEndian(range.last.value)
    }

    /// Appends runs of tokens: how many (varint), then each.
    package mutating func append(ranges: [TokenRange]) {
        appendVarint(ranges.count)
        for range in ranges { append(range) }
    }
}

extension ByteReader {
    mutating func readTokenRange() throws(MalformedBytes) -> TokenRange {
        let first = Token(try readBigEndian())
        let last = Token(try readBigEndian())
        guard first <= last else { throw MalformedBytes(offset: offset, expected: "a range of tokens") }
        return TokenRange(first, last)
    }

    /// Reads runs of tokens that are in order and apart from each other.
    package mutating func readRanges() throws(MalformedBytes) -> [TokenRange] {
        var ranges: [TokenRange] = []
        for _ in 0..<(try readCount(max: remaining / 16)) {
            let range = try readTokenRange()
            guard ranges.last.map({ $0.last < range.first }) ?? true else {
                throw MalformedBytes(offset: offset, expected: "ranges of tokens in order")
            }
            ranges.append(range)
        }
        return ranges
    }
}
