// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol

/// Matches a `LikePattern` against UTF-8 text, in one pass over the text.
struct LikeMatcher: Sendable {
    /// A search charges after so many bytes.
    private static let chunkSize: Int = 4096

    let pattern: LikePattern
    /// Nil if there are wildcards inside the pattern.
    private let shape: LikePattern.Shape?
    private let plain: [UInt8]
    /// For a substring (Knuth, Morris and Pratt): the length of the longest proper prefix that ends at each of its bytes.
    private var borders: [Int] = []
    /// For wildcards (shift-and): state `n` is set if the first `n` elements other than `%` match the text so far.
    ///
    /// For each byte, there are `wordCount` words with the states that it enters, and as many with those that it keeps.
    private var transitions: [UInt64] = []
    private var finalState: Int = 0

    private var wordCount: Int { finalState / 64 + 1 }

    init(_ pattern: LikePattern) {
        self.pattern = pattern
        let parts: (shape: LikePattern.Shape, text: [UInt8])? = pattern.plain
        (shape, plain) = (parts?.shape, parts?.text ?? [])
        if shape == .substring { makeBorders() }
        if shape == nil { makeTransitions() }
    }

    func matches(_ text: ByteView) throws(CQLError) -> Bool {
        switch shape {
        case .whole: return plain.withView { text.equals($0) }
        case .prefix: return plain.withView { text.hasPrefix($0) }
        case .suffix: return text.count >= plain.count && plain.withView { text.dropFirst(text.count - $0.count).equals($0) }
        case .substring: return plain.isEmpty ? true : try hasSubstring(text)
        case nil: return try runAutomaton(on: text)
        }
    }

    private mutating func makeBorders() {
        borders = Array(repeating: 0, count: plain.count)
        var length: Int = 0
        for index in plain.indices.dropFirst() {
            while length > 0, plain[index] != plain[length] { length = borders[length - 1] }
            if plain[index] == plain[length] { length += 1 }
            borders[index] = length
        }
    }

    private func hasSubstring(_ text: ByteView) throws(CQLError) -> Bool {
        var (offset, length): (Int, Int) = (0, 0)
        while offset < text.count {
            if offset % Self.chunkSize == 0 { try charge(1 + min(text.count - offset, Self.chunkSize) / 4) }
            let byte: UInt8 = text[offset]
            while length > 0, byte != plain[length] { length = borders[length - 1] }
            if byte == plain[length] { length += 1 }
            if length == plain.count { return true }
            offset += 1
        }
        return false
    }

    private mutating func makeTransitions() {
        finalState = pattern.elements.count { $0 != .anyText }
        let words: Int = wordCount
        // By state, since they are the same for many bytes.
        var (anyText, anyCharacter): ([UInt64], [UInt64]) = (Array(repeating: 0, count: words), Array(repeating: 0, count: words))
        transitions = Array(repeating: 0, count: 512 * words)
        var state: Int = 0
        for element in pattern.elements {
            if element != .anyText { state += 1 }
            let (word, bit): (Int, UInt64) = (state / 64, 1 << UInt64(state % 64))
            switch element {
            case .anyText: anyText[word] |= bit
            case .anyCharacter: anyCharacter[word] |= bit
            case .byte(let byte): transitions[2 * Int(byte) * words + word] |= bit
            }
        }
        for byte in 0..<256 {
            // The first byte of a character enters the state of a `_`, and its other bytes keep it.
            let row: Int = UTF8.isContinuation(UInt8(byte)) ? 2 * byte + 1 : 2 * byte
            for word in 0..<words {
                transitions[row * words + word] |= anyCharacter[word]
                transitions[(2 * byte + 1) * words + word] |= anyText[word]
            }
        }
    }

    private func runAutomaton(on text: ByteView) throws(CQLError) -> Bool {
        let (words, endsOpen): (Int, Bool) = (wordCount, pattern.elements.last == .anyText)
        let isMatch: Bool? = withUnsafeTemporaryAllocation(of: UInt64.self, capacity: words) { states in
            states.initialize(repeating: 0)
            states[0] = 1
            var offset: Int = 0
            while offset < text.count {
                if offset % Self.chunkSize == 0 {
                    guard (try? charge(1 + min(text.count - offset, Self.chunkSize) * words / 4)) != nil else { return nil }
                }
                let row: Int = 2 * Int(text[offset]) * words
                var (word, carry, alive): (Int, UInt64, UInt64) = (0, 0, 0)
                while word < words {
                    let old: UInt64 = states[word]
                    states[word] = (old &<< 1 | carry) & transitions[row + word] | old & transitions[row + words + word]
                    alive |= states[word]
                    carry = old &>> 63
                    word += 1
                }
                if alive == 0 || endsOpen && isFinal(states[words - 1]) { break }
                offset += 1
            }
            return isFinal(states[words - 1])
        }
        guard let isMatch else { throw .stopped }
        return isMatch
    }

    private func isFinal(_ lastWord: UInt64) -> Bool { lastWord &>> UInt64(finalState % 64) & 1 != 0 }
}
