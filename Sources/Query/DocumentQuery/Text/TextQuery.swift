// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import CICU

/// A search string, analyzed for one text index.
struct TextQuery: Sendable {
    private let index: TextIndex
    private let folding: TextFolding
    private let isTurkish: Bool
    /// The words to look up in the index, which are fully folded; ascending.
    let terms: [[UInt8]]
    private let termNumbers: [[UInt8]: Int]
    private let wanted: Set<[UInt8]>
    private let excluded: Set<[UInt8]>
    private let phrases: [(text: [UInt8], isExcluded: Bool)]

    init(_ search: String, language: TextLanguage?, folding: TextFolding, index: TextIndex) {
        let tokenizer = Tokenizer(language ?? index.language)
        func note(_ text: [UInt8]) { _ = spend(16 + text.count, bytes: 128 + 2 * text.count) }
        func words(_ text: [UInt8], _ folding: TextFolding) -> Set<[UInt8]> {
            var words: Set<[UInt8]> = []
            text.withView { tokenizer.forEachWord(in: $0, folding: folding) { if words.insert($0).inserted { note($0) } } }
            return words
        }
        let (parts, isTurkish) = (Self.split(Array(search.utf8)), tokenizer.language.name == "turkish")
        (self.index, self.folding, self.isTurkish) = (index, folding, isTurkish)
        terms = words(parts.wanted, TextFolding()).map(\.self).meteredSort { $0.lexicographicallyPrecedes($1) }
        termNumbers = Dictionary(uniqueKeysWithValues: zip(terms, 0...))
        (wanted, excluded) = (words(parts.wanted, folding), words(parts.excluded, folding))
        phrases = parts.phrases.filter { !$0.0.isEmpty }.map { (folding.apply(to: $0, isTurkish: isTurkish), $1) }
    }

    /// Quotes enclose a phrase, whose words are searched for too.
    ///
    /// A minus after a space excludes all up to the next space.
    private static func split(_ search: [UInt8]) -> (wanted: [UInt8], excluded: [UInt8], phrases: [([UInt8], Bool)]) {
        var (wanted, excluded, phrases) = ([UInt8](), [UInt8](), [([UInt8], Bool)]())
        var (isNegated, followsSpace) = (false, true)
        var phraseStart: Int?
        guard spend(8 * search.count, bytes: 3 * search.count) else { return (wanted, excluded, phrases) }
        for (offset, byte) in search.enumerated() {
            let isSpace = byte == UInt8(ascii: " ") || (0x09...0x0D).contains(byte)
            if byte == UInt8(ascii: "\"") {
                if let start = phraseStart.take() {
                    guard spend(32, bytes: 160) else { break }
                    phrases.append((Array(search[start..<offset]), isNegated))
                } else {
                    phraseStart = offset + 1
                }
            } else if phraseStart == nil, isSpace || (followsSpace && byte == UInt8(ascii: "-")) {
                isNegated = !isSpace
            }
            if !isNegated { wanted.append(byte) } else if phraseStart == nil { excluded.append(byte) }
            followsSpace = isSpace
        }
        return (wanted, excluded, phrases)
    }

    /// Whether the document has a wanted word and all phrases, and nothing that is excluded.
    func matches(_ document: Document) throws(DocumentError) -> Bool {
        var (hasWanted, hasExcluded) = (false, false)
        try charge(phrases.count)
        var hasPhrase = phrases.map { _ in false }
        try index.forEachText(in: document) { text, _, tokenizer in
            if !hasWanted || !excluded.isEmpty {
                tokenizer.forEachWord(in: text, folding: folding) { word in
                    hasWanted = hasWanted || wanted.contains(word)
                    hasExcluded = hasExcluded || excluded.contains(word)
                }
            }
            guard !phrases.isEmpty, spend(2 * text.count + phrases.count) else { return }
            let folded = folding.apply(to: text.buffer, isTurkish: isTurkish)
            for number in phrases.indices where !hasPhrase[number] {
                guard spend(4 + folded.count / 8) else { return }
                hasPhrase[number] = folded.holds(phrases[number].text)
            }
        }
        return hasWanted && !hasExcluded && zip(phrases, hasPhrase).allSatisfy { $0.isExcluded != $1 }
    }

    /// MongoDB's `textScore`; nil if the document has none of the terms.
    func score(of document: Document) throws(DocumentError) -> Double? {
        let scores: [Int: Double] = try index.weights(in: document) { termNumbers[$0] }
        return scores.isEmpty ? nil : scores.sorted { $0.key < $1.key }.reduce(0) { $0 + $1.value }
    }

    /// The `parsedTextQuery` of `explain`.
    var explanation: Document {
        func list(_ texts: some Sequence<[UInt8]>) -> Value {
            .array(texts.map { String(decoding: $0, as: UTF8.self) }.meteredSort(by: <).map(Value.string))
        }
        return [
            "terms": list(wanted), "negatedTerms": list(excluded), "phrases": list(phrases.filter { !$0.isExcluded }.map(\.text)),
            "negatedPhrases": list(phrases.filter(\.isExcluded).map(\.text)),
        ]
    }
}

extension [UInt8] {
    /// A substring search in linear time.
    fileprivate func holds(_ part: [UInt8]) -> Bool { text_contains(self, count, part, part.count) }
}
