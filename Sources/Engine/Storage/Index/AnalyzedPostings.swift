// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model
internal import Words

extension PostingBuilder {
    /// A builder with the analyzers, which `Model` cannot reach.
    convenience init(_ table: TableSchema, indexes: [IndexSchema]? = nil, extractors: TermExtractorFactory? = nil) {
        self.init(table, indexes: indexes, extractors: extractors, splitters: { IndexAnalyzer($0) })
    }
}

extension IndexCondition {
    /// Asks an analyzed index for the rows that may have one of some words; without any, only for the texts that it has not split.
    package init(anyOf words: [[UInt8]], index: UInt32, namesPartitions: Bool) {
        self.init(index: index, namesPartitions: namesPartitions)
        terms = [Self.term(IndexAnalyzer.unsplitTerm, of: index)]
        for word in words where word != IndexAnalyzer.unsplitTerm { terms.append(Self.term(word, of: index)) }
    }

    /// Makes a condition on an analyzed index ask for all its rows if other libraries have made the word.
    ///
    /// The postings here might spell it differently. The coordinator then decides which rows match.
    package mutating func widenIfForeign(to index: IndexSchema) {
        guard index.isAnalyzed, !terms.contains(Self.term(IndexAnalyzer.unsplitTerm, of: index.id)) else { return }
        var start: ByteWriter = ByteWriter()
        PostingKey.appendIndex(index.id, to: &start)
        // Components begin with bytes below 0xFF.
        (terms, ranges) = ([], [KeyBounds(lower: start.array, upper: start.array + [0xFF])])
    }

    private static func term(_ word: [UInt8], of index: UInt32) -> [UInt8] {
        var writer: ByteWriter = ByteWriter()
        PostingKey.appendIndex(index, to: &writer)
        word.withView { PostingKey.appendComponent($0, type: .text, to: &writer) }
        PostingKey.cut(&writer, from: 0)
        writer.append(PostingKey.endTerm)
        return writer.array
    }
}
