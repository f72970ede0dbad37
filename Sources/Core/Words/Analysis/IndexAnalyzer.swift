// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import CStemmer
internal import Environment
package import Model

/// Finds the words of a text for an index with `index_analyzer`. Used by one thread.
package final class IndexAnalyzer: TextSplitter {
    /// The only term of a text that is too long to be split. Every condition asks for it too, and the rows are tested.
    ///
    /// It also tells a replica whether the coordinator's libraries make the same words.
    package static let unsplitTerm: [UInt8] = Array(" #\(LibraryMark.current.bytes.withView { Checksum.xxh3($0) })".utf8)

    private let definition: AnalyzerDefinition
    private let analyzer: Analyzer
    private let withoutStopWords: Analyzer?
    private let stemmer: OpaquePointer?
    /// A filter reads from one buffer and writes to the other.
    private var word: ByteWriter = ByteWriter(capacity: 64)
    private var next: ByteWriter = ByteWriter(capacity: 64)

    package init(_ definition: AnalyzerDefinition) {
        self.definition = definition
        let tokenizer: Analyzer.Kind =
            switch definition.tokenizer {
            case .standard: .standard
            case .letter: .simple
            case .whitespace: .whitespace
            case .keyword: .keyword
            }
        analyzer = Analyzer(definition.named ?? tokenizer, edition: .second)
        withoutStopWords = definition.filters.contains(.stop) ? Analyzer(.standard, dropsEnglishStopWords: true) : nil
        stemmer = definition.filters.contains(.porterStem) ? sb_stemmer_new("porter", nil) : nil
    }

    /// Nil for an index of another kind.
    package convenience init?(_ index: IndexSchema) {
        guard let text = index.options[IndexSchema.analyzerOption], let definition = try? AnalyzerDefinition(text) else {
            return nil
        }
        self.init(definition)
    }

    deinit { sb_stemmer_delete(stemmer) }

    package func forEachTerm(of text: ByteView, _ body: (ByteView) -> Void) {
        guard text.count <= IndexSchema.analyzedSizeMax else { return Self.unsplitTerm.withView(body) }
        // A stopped analysis would leave out postings.
        Work.unmetered { forEachWord(in: text) { word, _ in body(word) } }
    }

    /// Passes on each word, which is valid during the call, with its position. It ends early once `Work` has stopped the computation.
    package func forEachWord(in text: ByteView, _ body: (ByteView, Int) -> Void) {
        analyzer.forEachWord(in: text, isStored: true) { analyzed, position, bytes in
            if let word = definition.named != nil ? analyzed : filtered(text[bytes]) { body(word, position) }
        }
    }

    package func words(ofQuery text: [UInt8]) -> [QueryWord] {
        var words: [QueryWord] = []
        text.withView { forEachWord(in: $0) { QueryWord.append($0.array, at: $1, to: &words) } }
        return words
    }

    private func filtered(_ token: ByteView) -> ByteView? {
        var current: ByteView = token
        for filter in definition.filters {
            next.removeAll()
            switch filter {
            case .lowercase: Analyzer.appendLowercase(current, to: &next)
            case .asciiFolding: TermAnalysis.appendASCII(of: current, to: &next)
            case .porterStem: next.append(stem(of: current))
            case .stop:
                if isStopWord(current) { return nil }
                continue
            }
            swap(&word, &next)
            current = word.view
        }
        return current.isEmpty ? nil : current
    }

    private func stem(of token: ByteView) -> ByteView {
        // Porter's stemmer would leave nothing of "s", and it cannot be interrupted in a whole text.
        guard let stemmer, (3...1024).contains(token.count),
            let stem = sb_stemmer_stem(stemmer, token.base.assumingMemoryBound(to: UInt8.self), Int32(token.count))
        else { return token }
        return ByteView(stem, count: Int(sb_stemmer_length(stemmer)))
    }

    /// As in Lucene, the filter knows its words in lower case only.
    private func isStopWord(_ token: ByteView) -> Bool {
        guard token.buffer.allSatisfy({ $0 >= UInt8(ascii: "a") && $0 <= UInt8(ascii: "z") }) else { return false }
        var isKept: Bool = false
        withoutStopWords?.forEachWord(in: token) { _, _, _ in isKept = true }
        return !isKept
    }
}
