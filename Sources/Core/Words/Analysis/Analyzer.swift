// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import CICU
internal import CStemmer
internal import Environment

/// Turns text into the words of a word index. A stemmer has state, so use each analyzer on one thread.
package final class Analyzer {
    package enum Kind: String, Sendable, CaseIterable {
        case standard, simple, whitespace, keyword, english, french, german, italian, portuguese, russian, spanish
    }

    /// Those of Lucene's and Tantivy's English analyzers.
    private static let englishStopWords: String =
        "a an and are as at be but by for if in into is it no not of on or such that the their then there these they this to was will with"
    /// Made once, since every search makes an analyzer.
    private static let stopWordSets: [Kind: WordSet] = Dictionary(
        uniqueKeysWithValues: Kind.allCases.map { kind in
            (kind, WordSet(kind == .english ? englishStopWords : FirstEdition.stopWords(of: kind)))
        }
    )
    private static let plainStopWordSets: [Kind: WordSet] = PlainSpelling.byLanguage.mapValues { WordSet($0.stopWords) }
    /// The articles and pronouns that lose their vowel before an apostrophe.
    private static let elisions: [Kind: WordSet] = [
        .french: WordSet("l m t qu n s j d c jusqu quoiqu lorsqu puisqu"),
        .italian: WordSet("c l all dall dell nell sull coll pell gl agl dagl degl negl sugl un m t s v d"),
    ]

    private let kind: Kind
    private let edition: Edition
    private let spelling: PlainSpelling?
    private let rule: WordBreaker.Rule
    private let foldsDiacritics: Bool
    private let stemmer: OpaquePointer?
    private let stopWords: WordSet
    private let elided: WordSet
    private var word: ByteWriter = ByteWriter(capacity: 64)
    private var plainWord: ByteWriter = ByteWriter(capacity: 0)
    private var typedWord: ByteWriter = ByteWriter(capacity: 0)

    /// - Parameter dropsEnglishStopWords: for analyzers without a language. CQL's `standard` does so, and MongoDB's does not.
    package init(_ kind: Kind, edition: Edition = .first, dropsEnglishStopWords: Bool = false, foldsDiacritics: Bool = false) {
        (self.kind, self.edition, self.foldsDiacritics) = (kind, edition, foldsDiacritics)
        spelling = edition == .first ? nil : PlainSpelling.byLanguage[kind]
        rule = kind == .simple ? .letters : kind == .whitespace ? .nonSpaces : kind == .keyword ? .whole : .words
        let language: Kind = dropsEnglishStopWords ? .english : kind
        stopWords = (spelling == nil ? nil : Self.plainStopWordSets[language]) ?? Self.stopWordSets[language] ?? .empty
        elided = Self.elisions[kind] ?? .empty
        // Lucene's English analyzer has Porter's first stemmer.
        stemmer = StopWords.lists[kind.rawValue] == nil ? nil : sb_stemmer_new(kind == .english ? "porter" : kind.rawValue, nil)
    }

    deinit { sb_stemmer_delete(stemmer) }

    /// Passes on each word, which is valid during the call, with its position and its bytes in the text.
    ///
    /// A stop word takes a position too. It ends early once `Work` has stopped the computation.
    ///
    /// - Parameter isStored: for a text that is searched in, and for a `QueryWord`. If one of its words has another stem without accents, that comes too.
    package func forEachWord(
        in text: ByteView,
        isStored: Bool = false,
        _ body: (_ word: ByteView, _ position: Int, _ bytes: Range<Int>) -> Void
    ) {
        guard Work.charge(text.count) else { return }
        var breaker: WordBreaker = WordBreaker(text, by: rule, edition: edition)
        var position: Int = 0
        while let bytes = breaker.next(), Work.charge(32) {
            if let word = word(of: text[bytes]) {
                if let spelling {
                    forEachStem(of: word, spelling, isStored: isStored) { body($0, position, bytes) }
                } else {
                    body(word, position, bytes)
                }
            }
            position += 1
        }
    }

    /// The beginning of a word in the case and the spelling that this analyzer gives it.
    package func normalized(_ text: [UInt8]) -> [UInt8] {
        guard kind != .keyword, kind != .whitespace else { return text }
        word.removeAll()
        text.withView { Self.appendLowercase($0, to: &word) }
        guard let spelling else { return word.array }
        plainWord.removeAll()
        spelling.appendLetters(of: word.view, to: &plainWord)
        return plainWord.array
    }

    /// Changes each character by itself, as Lucene does.
    package static func appendLowercase(_ text: ByteView, to writer: inout ByteWriter) {
        var offset: Int = 0
        while offset < text.count { writer.append(character: character_lowercase(text.readCharacter(at: &offset))) }
    }

    /// With a `spelling`, it is not yet stemmed.
    private func word(of token: ByteView) -> ByteView? {
        guard kind != .whitespace, kind != .keyword || foldsDiacritics else { return token }
        word.removeAll()
        var offset: Int = 0
        while offset < token.count {
            var character: Int32 = token.readCharacter(at: &offset)
            // Stemmers know accented letters only as one character. The combining accents begin with this byte.
            while spelling != nil, offset < token.count, token[offset] == 0xCC {
                var next: Int = offset
                let composed: Int32 = character_compose(character, token.readCharacter(at: &next))
                guard composed >= 0 else { break }
                (character, offset) = (composed, next)
            }
            append(character)
        }
        var view: ByteView = word.view
        if kind == .english, view.count > 2, view[view.count - 1] == UInt8(ascii: "s"), view[view.count - 2] == 0x27 {
            view = view.prefix(view.count - 2)
        }
        if !elided.isEmpty, let end = view.firstIndex(of: 0x27), elided.contains(view.prefix(end)) {
            view = view.dropFirst(end + 1)
        }
        guard !view.isEmpty, !stopWords.contains(view) else { return nil }
        return spelling == nil ? stem(of: view) : view
    }

    /// - Parameter written: stands in `word`.
    private func forEachStem(of written: ByteView, _ spelling: PlainSpelling, isStored: Bool, _ body: (ByteView) -> Void) {
        let own: ByteView = plainStem(of: written, spelling, in: &plainWord)
        if !own.isEmpty { body(own) }
        guard isStored, written.buffer.contains(where: { $0 >= 0x80 }) else { return }
        typedWord.removeAll()
        spelling.appendLetters(of: written, to: &typedWord)
        let other: ByteView = plainStem(of: typedWord.view, spelling, in: &word)
        if !other.isEmpty, !other.equals(own) { body(other) }
    }

    private func plainStem(of view: ByteView, _ spelling: PlainSpelling, in writer: inout ByteWriter) -> ByteView {
        writer.removeAll()
        spelling.appendLetters(of: stem(of: view), to: &writer)
        if spelling.restoreEnding(of: &writer) {
            let shorter: ByteView = stem(of: writer.view)
            writer.removeAll()
            spelling.appendLetters(of: shorter, to: &writer)
        }
        return spelling.withoutLastVowel(writer.view)
    }

    @inline(__always)
    private func stem(of view: ByteView) -> ByteView {
        // Porter's stemmer would leave nothing of "s".
        guard let stemmer, view.count > 2,
            let stem = sb_stemmer_stem(stemmer, view.base.assumingMemoryBound(to: UInt8.self), Int32(view.count))
        else { return view }
        return ByteView(stem, count: Int(sb_stemmer_length(stemmer)))
    }

    @inline(__always)
    private func append(_ character: Int32) {
        guard character >= 0x80 else { return word.append(UInt8((0x41...0x5A).contains(character) ? character + 0x20 : character)) }
        if character == 0x2019, stemmer != nil { return word.append(0x27) }
        let lower: Int32 = character_lowercase(character)
        guard foldsDiacritics else { return word.append(character: lower) }
        if edition == .first { FirstEdition.appendFolded(lower, to: &word) } else { PlainSpelling.appendFolded(lower, to: &word) }
    }
}

extension ByteWriter {
    /// Appends UTF-8, or nothing for a number that is no code point.
    mutating func append(character: Int32) {
        if let scalar = UInt32(exactly: character).flatMap(Unicode.Scalar.init) { for byte in scalar.utf8 { append(byte) } }
    }
}

/// A few words, which are looked up by their hashes so that a lookup copies nothing.
private struct WordSet {
    static let empty: WordSet = WordSet("")

    private let hashes: [UInt64]
    private let sizeMax: Int

    /// - Parameter list: words between white space.
    init(_ list: String) { self.init(list.utf8.split { $0 <= UInt8(ascii: " ") }.map(Array.init)) }

    init(_ words: [[UInt8]]) {
        hashes = words.map { $0.withView { Checksum.xxh3($0) } }.sorted()
        sizeMax = words.map(\.count).max() ?? 0
    }

    var isEmpty: Bool { hashes.isEmpty }

    func contains(_ word: ByteView) -> Bool {
        guard word.count <= sizeMax else { return false }
        let hash: UInt64 = Checksum.xxh3(word)
        let place: Int = hashes.prefixCount { $0 < hash }
        return place < hashes.count && hashes[place] == hash
    }
}
