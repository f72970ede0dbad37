// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Environment
internal import Model
internal import Words

/// A search index of type `search` or `vectorSearch`.
///
/// The first is one word index of the collection's table, and the second an index for each vector field (docs/internals/formats/documents.md).
struct SearchIndex: Sendable {
    struct VectorField: Sendable {
        let path: String
        let options: [String: String]
    }

    /// Which definition of an index this is. Those from below feature level 10 have none.
    struct Version: Sendable {
        let number: Int64
        /// In milliseconds since 1970.
        let time: Int64
    }

    /// The first byte of a stored definition, by the edition of its analyzers. A vector field has the first.
    ///
    /// Those of ordinary indexes count up from 1, and internal indexes have those between these two.
    static func marker(of edition: Analyzer.Edition) -> UInt8 { edition == .first ? 0x80 : 0x85 }

    /// Nil for the definition of an ordinary index.
    static func edition(of definition: [UInt8]?) -> Analyzer.Edition? {
        definition?.first == marker(of: .first) ? .first : definition?.first == marker(of: .second) ? .second : nil
    }

    private static let dimensionsMax: Int = 8192
    private static let metrics: [String: VectorMetric] = ["cosine": .cosine, "euclidean": .euclidean, "dotProduct": .dotProduct]

    let id: String
    let name: String
    /// As the client gave it.
    let definition: Document
    let version: Version?
    /// Nil for the type `vectorSearch`.
    private(set) var mappings: SearchMappings?
    private(set) var vectorFields: [VectorField] = []
    private(set) var filterPaths: Set<String> = []
    /// The postings of those paths, as far as its table has them.
    private(set) var filterIndexes: [Collection.Index] = []

    var type: Value { mappings == nil ? "vectorSearch" : "search" }

    /// - Parameter edition: nil for the type `vectorSearch`.
    init(id: String, name: String, definition: Document, version: Version?, edition: Analyzer.Edition?) throws(DocumentError) {
        (self.id, self.name, self.definition, self.version) = (id, name, definition, version)
        if let edition {
            mappings = try SearchMappings(definition, edition: edition)
            return
        }
        let arguments: Arguments = Arguments(definition, of: "definition")
        try arguments.allow(only: ["fields"])
        for document in try arguments.require("fields", arguments.documents("fields")) {
            let field: Arguments = Arguments(document, of: "definition.fields")
            let path: String = try field.require("path", field.string("path"))
            guard !path.split(separator: ".", omittingEmptySubsequences: false).contains(where: { $0.isEmpty || $0.first == "$" })
            else {
                throw DocumentError(.badValue, "definition.fields.path \(ExtendedJSON.quoted(path)) is not the path of a field")
            }
            guard !filterPaths.contains(path), !vectorFields.contains(where: { $0.path == path }) else {
                throw DocumentError(.badValue, "definition.fields has the path \(ExtendedJSON.quoted(path)) twice")
            }
            switch try field.require("type", field.string("type")) {
            case "vector": vectorFields.append(VectorField(path: path, options: try Self.options(field)))
            case "filter":
                try field.allow(only: ["type", "path"])
                filterPaths.insert(path)
            case let other:
                throw DocumentError(
                    .badValue,
                    "definition.fields.type: expected \"vector\" or \"filter\", got \(ExtendedJSON.quoted(other))"
                )
            }
        }
        guard !vectorFields.isEmpty else { throw DocumentError(.badValue, "definition.fields needs a field of type \"vector\"") }
    }

    private static func options(_ field: Arguments) throws(DocumentError) -> [String: String] {
        try field.allow(only: ["type", "path", "numDimensions", "similarity", "quantization", "hnswOptions"])
        func number(_ name: String, of owner: Arguments, in range: ClosedRange<Int>) throws(DocumentError) -> String? {
            guard let value = owner.value(name) else { return nil }
            guard let number = value.asExactInt64, range.contains(Int(number)) else {
                let expected: String = "an integer from \(range.lowerBound) to \(range.upperBound)"
                throw DocumentError(.badValue, "\(owner.owner).\(name): expected \(expected), got \(ExtendedJSON.excerpt(value))")
            }
            return String(number)
        }
        let similarity: String = try field.require("similarity", field.string("similarity"))
        guard let metric = metrics[similarity] else {
            let given: String = ExtendedJSON.quoted(similarity)
            throw DocumentError(.badValue, "definition.fields.similarity: expected cosine, euclidean or dotProduct, got \(given)")
        }
        // Each SSTable chooses its own quantization, and scores always come from the documents.
        if let kind = try field.string("quantization"), !["none", "scalar", "binary"].contains(kind) {
            throw DocumentError(
                .badValue,
                "definition.fields.quantization: expected none, scalar or binary, got \(ExtendedJSON.quoted(kind))"
            )
        }
        let graph: Arguments = Arguments(try field.document("hnswOptions") ?? Document(), of: "definition.fields.hnswOptions")
        try graph.allow(only: ["maxEdges", "numEdgeCandidates"])
        var options: [String: String] = [VectorIndexSettings.metricOption: metric.rawValue]
        options[VectorIndexSettings.dimensionsOption] =
            try field.require("numDimensions", number("numDimensions", of: field, in: 1...dimensionsMax))
        options[VectorIndexSettings.connectionsOption] = try number("maxEdges", of: graph, in: 16...64)
        options[VectorIndexSettings.beamWidthOption] = try number("numEdgeCandidates", of: graph, in: 100...3200)
        return options
    }

    // MARK: Tables

    /// The id, name and definition in a stored definition, with the path of a vector field; nil for that of an ordinary index.
    static func stored(_ definition: [UInt8]?) -> Document? {
        guard let definition, edition(of: definition) != nil else { return nil }
        return definition.withView { try? Document(validating: $0.dropFirst(1)) }
    }

    /// The search indexes of a collection, oldest first.
    static func all(of table: TableSchema) throws(DocumentError) -> [SearchIndex] {
        var all: [SearchIndex] = []
        for part in table.indexes {
            guard let stored = stored(part.definition), retirement(of: part, in: table) == nil else { continue }
            guard let id = stored["id"]?.asString, !all.contains(where: { $0.id == id }) else { continue }
            let definition: Document = stored["definition"]?.asDocument ?? Document()
            let name: String = stored["name"]?.asString ?? ""
            var version: Version?
            if let number = stored["version"]?.asExactInt64, case .date(let time)? = stored["createdAt"] {
                version = Version(number: number, time: time)
            }
            let edition: Analyzer.Edition? = stored["path"] == nil ? Self.edition(of: part.definition) : nil
            var index: SearchIndex = try SearchIndex(id: id, name: name, definition: definition, version: version, edition: edition)
            index.filterIndexes = SearchFilter.indexes(of: index.filterPaths, in: table)
            all.append(index)
        }
        return all
    }

    /// The indexes in a table that answer for it, in the order of `vectorFields`.
    func parts(in table: TableSchema) -> [IndexSchema] { allParts(in: table).filter { Self.edition(of: $0.definition) == edition } }

    /// While it is rebuilt, it has a part of another edition too.
    func allParts(in table: TableSchema) -> [IndexSchema] {
        table.indexes.filter { Self.stored($0.definition)?["id"]?.asString == id }
    }

    private var edition: Analyzer.Edition { mappings?.edition ?? .first }

    /// - Parameter stored: its definition after the marker.
    static func part(_ number: UInt32, _ stored: [UInt8], options: [String: String], edition: Analyzer.Edition) -> IndexSchema {
        var options: [String: String] = options
        if edition != .first { options[IndexSchema.analysisOption] = String(edition.rawValue) }
        return IndexSchema(
            id: number,
            name: "$\(number)",
            column: CollectionTables.documentColumn,
            part: .whole,
            options: options,
            definition: [marker(of: edition)] + stored
        )
    }

    func added(to table: TableSchema) -> TableSchema {
        let fields: [VectorField?] = mappings == nil ? vectorFields : [nil]
        let parts: [IndexSchema] = zip(fields, table.nextIndexID...).map { field, number in
            let path: [(String, Value)] = field.map { [("path", .string($0.path))] } ?? []
            var stored: [(String, Value)] = [("id", .string(id)), ("name", .string(name))] + path
            stored.append(("definition", .document(definition)))
            if let version { stored += [("version", .int64(version.number)), ("createdAt", .date(version.time))] }
            return Self.part(
                number,
                Document(stored).array,
                options: field?.options ?? [IndexSchema.wordsOption: "1"],
                edition: edition
            )
        }
        return table.changing(indexes: table.indexes + parts, nextIndexID: table.nextIndexID + UInt32(parts.count))
    }

    func removed(from table: TableSchema) -> TableSchema { Self.removing(allParts(in: table), from: table) }

    /// The part of the second edition that replaces one of the first.
    static func successor(of old: IndexSchema, in table: TableSchema) -> IndexSchema? {
        table.indexes.first {
            SearchIndex.edition(of: $0.definition) == .second && $0.isDefined(as: old)
        }
    }

    static func retirementMark(of index: IndexSchema) -> String { "retired.\(index.id)" }

    /// Since when the successor of a part answers in its place, in seconds since 1970.
    static func retirement(of index: IndexSchema, in table: TableSchema) -> Int64? {
        guard let time = table.options.extensions[retirementMark(of: index)], successor(of: index, in: table)?.id ?? 0 > index.id
        else {
            return nil
        }
        return Int64(time)
    }

    static func removing(_ parts: [IndexSchema], from table: TableSchema) -> TableSchema {
        var options: TableOptions = table.options
        for part in parts { options.extensions[retirementMark(of: part)] = nil }
        return table.changing(options: options, indexes: table.indexes.filter { !parts.contains($0) })
    }

    /// As `createSearchIndexes` takes it.
    var specification: Document { ["name": .string(name), "type": type, "definition": .document(definition)] }
}

extension IndexSchema {
    /// Whether it is a part of a `SearchIndex`.
    var isSearchIndex: Bool { SearchIndex.edition(of: definition) != nil }

    /// The name of a text index of ordered postings that would be a word index if it were created again.
    package var outdatedTextIndexName: String? {
        guard !isWordIndex, let index = definition.flatMap(IndexDefinition.init(stored:)), index.suitsWordIndex else { return nil }
        return index.name
    }
}

/// Gives the storage the words of a document for a text index that is a word index.
struct TextExtractor: WordExtractor {
    let definition: IndexDefinition

    func extract(cell: ByteView, into sink: any WordSink) {
        definition.extractWords(from: Document(borrowing: RecordKey.split(cell).document), into: sink)
    }
}

/// Gives the storage the terms of a document for a search index of type `search`.
struct SearchExtractor: WordExtractor {
    private let words: DocumentWords
    let usesStemmer: Bool

    init(_ mappings: SearchMappings) { (words, usesStemmer) = (DocumentWords(mappings), mappings.usesStemmer) }

    init?(_ definition: [UInt8]) {
        guard let stored = SearchIndex.stored(definition), stored["path"] == nil, let given = stored["definition"]?.asDocument,
            let edition = SearchIndex.edition(of: definition),
            let mappings = Work.unmetered({ try? SearchMappings(given, edition: edition) })
        else { return nil }
        self.init(mappings)
    }

    func extract(cell: ByteView, into sink: any WordSink) {
        words.extract(from: Document(borrowing: RecordKey.split(cell).document), into: sink)
    }
}

/// Gives the storage the vector of a document, and the filters of searches.
struct VectorExtractor: TermExtractor {
    private let path: [String]

    init?(_ definition: [UInt8]) {
        guard let text = SearchIndex.stored(definition)?["path"]?.asString else { return nil }
        path = text.split(separator: ".").map(String.init)
    }

    func extract(cell: ByteView, partitionKey: ByteView, into terms: inout TermList) {
        var field: Field? = path.first.flatMap { Document(borrowing: RecordKey.split(cell).document).field($0) }
        for name in path.dropFirst() { field = field?.type == .document ? field?.container?.field(name) : nil }
        if let field, BSONVector.append(field, to: &terms.bytes) { terms.endTerm() }
    }

    func matcher(for program: [UInt8]) -> ((ByteView) -> Bool)? {
        guard let conditions = program.withView({ try? Document(validating: $0) }),
            let filter = try? VectorSearchStage.filter(conditions)
        else { return nil }
        // A filter that fails for a document passes it, so that the coordinator meets the error.
        return { (try? filter.matches(Document(borrowing: RecordKey.split($0).document))) ?? true }
    }
}
