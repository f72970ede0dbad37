// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CICU
internal import CStemmer
internal import Environment

/// Which differences between texts count.
struct TextFolding: Sendable, Equatable {
    var keepsCase: Bool = false
    var keepsDiacritics: Bool = false

    /// The text without the differences that do not count.
    func apply(to text: some Collection<UInt8>, isTurkish: Bool) -> [UInt8] {
        var result: [UInt8] = []
        result.reserveCapacity(text.count)
        Tokenizer.forEachCharacter(in: text) { character, _ in
            var character = character
            if character < 0x80, !isTurkish {
                let isUppercase = (0x41...0x5A).contains(character)
                return result.append(UInt8(isUppercase && !keepsCase ? character + 0x20 : character))
            }
            if !keepsCase { character = character_fold_case(character, isTurkish) }
            if !keepsDiacritics { character = character_without_diacritics(character) }
            if let scalar = UInt32(exactly: character).flatMap(Unicode.Scalar.init) { result += scalar.utf8 }
        }
        return result
    }
}

/// Turns text into the words of a text index: split at delimiters, without stop words, stemmed and folded.
///
/// A stemmer has state, so use each tokenizer on one thread.
final class Tokenizer {
    private static let asciiDelimiters: [Bool] = (0..<0x80).map(character_is_delimiter)

    /// Longer words are not stemmed, since that can take quadratic time and cannot be interrupted.
    private static let stemmedSizeMax: Int = 65_535

    let language: TextLanguage
    private let stemmer: OpaquePointer?
    /// In English, it is part of a word.
    private let keepsApostrophe: Bool
    private let isTurkish: Bool

    init(_ language: TextLanguage) {
        self.language = language
        stemmer = sb_stemmer_new(language.name, nil)
        keepsApostrophe = language.name == "english"
        isTurkish = language.name == "turkish"
    }

    deinit { sb_stemmer_delete(stemmer) }

    /// It leaves out words once `Work` has stopped the computation.
    func forEachWord(in text: ByteView, folding: TextFolding = TextFolding(), _ body: ([UInt8]) -> Void) {
        guard Work.charge(2 * text.count) else { return }
        let (delimiters, bytes) = (Self.asciiDelimiters, text.buffer)
        var start = 0
        func finish(at end: Int) {
            if end > start, Work.charge(32 + 4 * (end - start)), let word = word(bytes[start..<end], folding) { body(word) }
        }
        Self.forEachCharacter(in: bytes) { character, range in
            let isDelimiter = character < 0x80 ? delimiters[Int(character)] : character_is_delimiter(character)
            guard isDelimiter, character != 0x27 || !keepsApostrophe else { return }
            finish(at: range.lowerBound)
            start = range.upperBound
        }
        finish(at: bytes.count)
    }

    /// Nil for a stop word.
    private func word(_ token: Slice<UnsafeRawBufferPointer>, _ folding: TextFolding) -> [UInt8]? {
        var word = TextFolding(keepsDiacritics: true).apply(to: token, isTurkish: isTurkish)
        guard !language.stopWords.contains(word) else { return nil }
        if folding.keepsCase { word = Array(token) }
        if let stemmer, word.count <= Self.stemmedSizeMax, let stem = sb_stemmer_stem(stemmer, word, Int32(word.count)) {
            word.replaceSubrange(0..., with: UnsafeBufferPointer(start: stem, count: Int(sb_stemmer_length(stemmer))))
        }
        // Stemmers need the diacritics, so those go last.
        guard !folding.keepsDiacritics, word.contains(where: { $0 >= 0x80 }) else { return word }
        return TextFolding(keepsCase: true).apply(to: word, isTurkish: false)
    }

    /// Decodes UTF-8, and gives each code point with the offsets of its bytes.
    static func forEachCharacter(in text: some Collection<UInt8>, _ body: (Int32, Range<Int>) -> Void) {
        var (character, missing, start) = (Int32(0), 0, 0)
        for (offset, byte) in text.enumerated() {
            if missing == 0 {
                let ones = (~byte).leadingZeroBitCount
                (character, missing, start) = (Int32(byte & 0x7F >> ones), min(max(ones - 1, 0), 3), offset)
            } else {
                (character, missing) = (character << 6 | Int32(byte & 0x3F), missing - 1)
            }
            if missing == 0 { body(character, start..<offset + 1) }
        }
    }
}
