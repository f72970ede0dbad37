// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Takes the terms of one row. Each is valid during its call.
package protocol WordSink: AnyObject {
    /// Whether it fills an index, which may leave out values and add a term of the kind `omission`.
    var isIndex: Bool { get }

    /// Begins one text of a field.
    ///
    /// - Parameter hasPositions: whether an index keeps the positions of the field's words.
    func begin(field: ByteView, hasPositions: Bool)

    /// Takes a word of that text. Words count for the length of their field.
    func add(word term: ByteView, position: Int)

    /// Takes a term that counts for no length. If it comes again, its first frequency stays.
    func add(value term: ByteView, frequency: Int)
}

extension WordSink {
    /// Takes a term that is only there or not.
    package func add(value term: ByteView) { add(value: term, frequency: 1) }
}

/// Finds the terms in the cells of a word index that has a `definition`. Equal input must give equal terms.
package protocol WordExtractor: TermExtractor {
    func extract(cell: ByteView, into sink: any WordSink)

    /// False if its terms stay the same with another libstemmer.
    var usesStemmer: Bool { get }
}

extension WordExtractor {
    package var usesStemmer: Bool { true }

    /// It has no postings of the ordered kind.
    package func extract(cell: ByteView, partitionKey: ByteView, into terms: inout TermList) {}
}

/// Finds the indexed cell of a row and its terms. Used by one thread.
package final class WordReader {
    private let column: UInt32
    private let dropTimes: DropTimes
    private let extractor: any WordExtractor

    /// Nil for an index of another kind, or with a definition that `extractors` does not understand.
    package convenience init?(_ index: IndexSchema, of table: TableSchema, extractors: TermExtractorFactory?) {
        guard index.isWordIndex else { return nil }
        guard let extractor = index.definition.map({ extractors?($0) as? any WordExtractor }) ?? ColumnWords(index) else {
            return nil
        }
        self.init(index, of: table, extractor)
    }

    package init(_ index: IndexSchema, of table: TableSchema, _ extractor: any WordExtractor) {
        (column, dropTimes, self.extractor) = (index.column, table.dropTimes, extractor)
    }

    /// The libraries that its terms depend on.
    package var libraries: LibraryMark { extractor.usesStemmer ? .current : .current.withoutStemmer }

    /// The indexed cell of an entry, unless it is deleted or has expired by `now`, in seconds since 1970.
    package func cell(in entry: ByteView, now: Int64 = .min) throws(MalformedBytes) -> Cell? {
        guard entry.count > 0, entry[0] & (EntryHeader.marker | EntryHeader.partitionDeletion) == 0 else { return nil }
        var row: RowFragment = try RowFragment(entry)
        while let cell = try row.nextCell() {
            guard cell.column == column else { continue }
            return cell.isLive(at: now) && row.deletion?.covers(cell.timestamp) != true && !dropTimes.hides(cell) ? cell : nil
        }
        return nil
    }

    /// Whether an entry can change the indexed cell of its row.
    package func isAffected(byRow entry: ByteView) throws(MalformedBytes) -> Bool {
        var row: RowFragment = try RowFragment(entry)
        if row.deletion != nil { return true }
        while let cell = try row.nextCell() { if cell.column == column { return true } }
        return false
    }

    package func extract(_ value: ByteView, into sink: any WordSink) { extractor.extract(cell: value, into: sink) }
}

extension Cell {
    /// Tells this version of a cell from all others, on every replica.
    package var version: UInt64 {
        Checksum.xxh3(value, seed: UInt64(bitPattern: timestamp) &+ UInt64(bitPattern: localTime) &* 0x9E37_79B9_7F4A_7C15)
    }
}

/// The words of a `fulltext_index`, which is on a column of text.
package final class ColumnWords: WordExtractor {
    package static let analyzerOption: String = "analyzer"
    package static let positionsOption: String = "positions"
    package static let field: [UInt8] = WordTerm.field([], .text)

    package let analyzer: Analyzer
    package let usesStemmer: Bool
    private let hasPositions: Bool
    private var term: ByteWriter = ByteWriter()

    package init(_ index: IndexSchema) {
        let kind: Analyzer.Kind =
            index.options[Self.analyzerOption].flatMap { Analyzer.Kind(rawValue: $0.lowercased()) } ?? .standard
        let edition: Analyzer.Edition = index.options[IndexSchema.analysisOption] == nil ? .first : .second
        analyzer = Analyzer(kind, edition: edition, dropsEnglishStopWords: kind == .standard)
        usesStemmer = kind.usesStemmer
        hasPositions = edition.hasPositions && index.options[Self.positionsOption]?.lowercased() == "true"
    }

    package func extract(cell: ByteView, into sink: any WordSink) {
        term.removeAll()
        term.append(Self.field)
        analyzer.add(cell, after: &term, hasPositions: hasPositions, to: sink)
    }
}

extension Analyzer.Edition {
    /// Whether an index may store positions, and a query send them. Nodes that know only the first edition can read neither.
    package var hasPositions: Bool { self != .first }
}

extension Analyzer {
    /// Gives a sink the words of a text. `term` holds their field.
    package func add(_ text: ByteView, after term: inout ByteWriter, hasPositions: Bool, to sink: any WordSink) {
        let fieldSize: Int = term.count
        sink.begin(field: term.view, hasPositions: hasPositions)
        forEachWord(in: text, isStored: true) { word, position, _ in
            term.truncate(to: fieldSize)
            WordTerm.appendValue(word, to: &term)
            sink.add(word: term.view, position: position)
        }
    }
}
