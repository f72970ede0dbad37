// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Bytes
internal import Environment
package import Words

/// Finds the terms of documents and of queries for one search index. Used by one thread.
///
/// A change of the terms that it makes needs a new `Analyzer.Edition`.
package final class DocumentWords {
    typealias Mapping = SearchMappings.Mapping

    /// The paths that documents have are the values of this field.
    static let presenceField: [UInt8] = WordTerm.field([], .presence)
    /// The numbers in an array of more bytes stay out of the index: they are mostly embeddings, which nobody compares.
    private static let numberArraySizeMax: Int = 1024

    let mappings: SearchMappings
    private var analyzers: [(kind: Analyzer.Kind, foldsDiacritics: Bool, analyzer: Analyzer)] = []
    private var path: ByteWriter = ByteWriter()
    private var term: ByteWriter = ByteWriter()
    private var scratch: ByteWriter = ByteWriter()

    package init(_ mappings: SearchMappings) { self.mappings = mappings }

    func analyzer(_ kind: Analyzer.Kind, foldsDiacritics: Bool = false) -> Analyzer {
        for known in analyzers where known.kind == kind && known.foldsDiacritics == foldsDiacritics { return known.analyzer }
        analyzers.append((kind, foldsDiacritics, Analyzer(kind, edition: mappings.edition, foldsDiacritics: foldsDiacritics)))
        return analyzers[analyzers.count - 1].analyzer
    }

    // MARK: Documents

    /// Passes on each indexed field and each element of one, with its dotted path, until `Work` stops it.
    ///
    /// - Parameters:
    ///   - wanted: the only path that is passed on; nil for all.
    ///   - body: is also told whether the value stands in a long array.
    func forEachValue(
        in document: Document,
        at wanted: ByteView? = nil,
        _ body: (_ path: ByteView, Mapping, Field, _ isInLongArray: Bool) -> Void
    ) {
        func visit(_ document: Document, _ parent: Mapping, isInLongArray: Bool) {
            let length: Int = path.count
            for field in document {
                guard Work.charge(4 + parent.fields.count), let mapping = mappings.mapping(of: field.nameBytes, in: parent) else {
                    continue
                }
                if length > 0 { path.append(UInt8(ascii: ".")) }
                path.append(field.nameBytes)
                if wanted?.hasPrefix(path.view) != false { visit(field, mapping, isInLongArray: isInLongArray) }
                path.truncate(to: length)
            }
        }
        func visit(_ field: Field, _ mapping: Mapping, isInLongArray: Bool) {
            if let elements = field.elements {
                let isLong: Bool = field.payload.count > Self.numberArraySizeMax
                for element in elements where Work.charge(4) { visit(element, mapping, isInLongArray: isLong) }
                return
            }
            if !mapping.numbers.omits(field.type), (wanted?.count ?? 0) <= path.count {
                body(path.view, mapping, field, isInLongArray)
            }
            if let inner = field.subdocument { visit(inner, mapping, isInLongArray: false) }
        }
        path.removeAll()
        visit(document, mappings.root, isInLongArray: false)
    }

    package func extract(from document: Document, into sink: any WordSink) {
        var omitted: UnsafeRawPointer?
        forEachValue(in: document) { path, mapping, field, isInLongArray in
            let isOmitted: Bool = isInLongArray && field.type.isNumber && sink.isIndex && mapping.values.contains(.number)
            // The numbers of one array follow each other, and need their terms once.
            defer { omitted = isOmitted ? field.bytes.base + field.bytes.count : nil }
            guard !isOmitted || omitted != field.bytes.base else { return }
            term.removeAll()
            term.append(Self.presenceField)
            WordTerm.appendValue(path, to: &term)
            sink.add(value: term.view)
            if field.type == .decimal || field.type == .symbol, mappings.edition != .first {
                // To `$match` these can equal a number or a string, so `SearchNarrowing` must find them.
                begin(path, .omission)
                WordTerm.appendValue(.empty, to: &term)
                sink.add(value: term.view)
            }
            if isOmitted {
                begin(path, .omission)
                sink.add(value: term.view)
            } else if makeTerm(of: field, at: path, mapping, isStored: true) {
                sink.add(value: term.view)
            }
            guard field.type == .string, let bytes = field.stringBytes else { return }
            bytes.withValidUTF8 { add(text: $0, at: path, mapping, to: sink) }
        }
    }

    private func add(text: ByteView, at path: ByteView, _ mapping: Mapping, to sink: any WordSink) {
        if let words = mapping.text,
            text.count <= words.lengthMax || text.buffer.count(where: { $0 & 0xC0 != 0x80 }) <= words.lengthMax
        {
            begin(path, .text)
            analyzer(words.analyzer).add(
                text,
                after: &term,
                hasPositions: words.hasPositions && mappings.edition.hasPositions,
                to: sink
            )
        }
        guard let prefixes = mapping.prefixes else { return }
        begin(path, .prefixes)
        let fieldSize: Int = term.count
        sink.begin(field: term.view, hasPositions: mappings.edition.hasPositions)
        analyzer(prefixes.analyzer, foldsDiacritics: prefixes.foldsDiacritics).forEachWord(in: text) { word, position, _ in
            prefixes.forEachGram(of: word, edition: mappings.edition) { gram in
                term.truncate(to: fieldSize)
                gram.append(to: &term)
                sink.add(word: term.view, position: position)
            }
        }
    }

    // MARK: Values

    /// Nil for a type that search indexes do not hold.
    static func kind(of field: Field) -> WordTerm.Kind? {
        switch field.type {
        case .string: .token
        case .double, .int32, .int64: .number
        case .date: .date
        case .bool: .bool
        case .objectID: .objectID
        case .null: .null
        case .binary: field.payload.count == 21 && field.payload[4] == 4 ? .uuid : nil
        default: nil
        }
    }

    /// The kind of the term that an index has of a whole value; nil unless the mapping indexes its type.
    static func kind(of field: Field, in mapping: Mapping) -> WordTerm.Kind? {
        kind(of: field).flatMap { $0 == .null || mapping.values.contains($0) ? $0 : nil }
    }

    /// The term of a whole value in a query; nil unless the mapping indexes its type.
    ///
    /// - Parameter isStored: whether it is the term that a document with this value has, which may be rounded.
    func term(of field: Field, at path: [UInt8], _ mapping: Mapping, isStored: Bool = false) -> [UInt8]? {
        path.withView { makeTerm(of: field, at: $0, mapping, isStored: isStored) } ? term.array : nil
    }

    private func makeTerm(of field: Field, at path: ByteView, _ mapping: Mapping, isStored: Bool) -> Bool {
        guard let kind = Self.kind(of: field, in: mapping) else { return false }
        begin(path, kind)
        switch kind {
        case .token: WordTerm.appendValue(token(field.stringBytes ?? .empty, mapping), to: &term)
        case .number: rank(of: field, rounds: isStored && mapping.numbers.roundsDoubles).append(to: &term)
        case .date: WordTerm.withOrdered(field.payload.loadLittleEndian(0, as: Int64.self)) { WordTerm.appendValue($0, to: &term) }
        default: WordTerm.appendValue(field.payload, to: &term)
        }
        return true
    }

    /// A string as a mapping of the type `token` holds it. It is valid until the next call.
    func token(_ text: ByteView, _ mapping: Mapping) -> ByteView {
        guard mapping.lowercasesTokens else { return text }
        scratch.removeAll()
        text.withValidUTF8 { Analyzer.appendLowercase($0, to: &scratch) }
        return scratch.view
    }

    /// The first edition knows only doubles.
    private func rank(of field: Field, rounds: Bool) -> NumberRank {
        mappings.edition == .first ? NumberRank(field.value.asDouble ?? 0) : NumberRank(of: field, roundsDoubles: rounds)
    }

    private func begin(_ path: ByteView, _ kind: WordTerm.Kind) {
        term.removeAll()
        WordTerm.appendField(path, kind, to: &term)
    }
}
