// SPDX-License-Identifier: Apache-2.0

internal import Words

/// A language of text indexes: its stemmer and its stop words.
final class TextLanguage: Sendable {
    private static let codes: [String: String] = [
        "da": "danish", "nl": "dutch", "en": "english", "fi": "finnish", "fr": "french", "de": "german", "hu": "hungarian",
        "it": "italian", "nb": "norwegian", "pt": "portuguese", "ro": "romanian", "ru": "russian", "es": "spanish",
        "sv": "swedish", "tr": "turkish",
    ]
    private static let all: [String: TextLanguage] = Dictionary(
        uniqueKeysWithValues: (codes.values + ["none"]).map { ($0, TextLanguage(name: $0)) }
    )
    /// For error messages.
    static let expectation: String = "\"none\" or a language (\(codes.values.sorted().joined(separator: ", ")))"

    /// Also the name of its algorithm in libstemmer, which has none for "none".
    let name: String
    let stopWords: Set<[UInt8]>

    private init(name: String) {
        self.name = name
        stopWords = Set((StopWords.lists[name] ?? "").utf8.split { $0 <= UInt8(ascii: " ") }.map(Array.init))
    }

    /// By its name or its two-letter code, in any case.
    static func named(_ text: String) -> TextLanguage? {
        let name = text.lowercased()
        return all[codes[name] ?? name]
    }
}
