// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Bytes
package import Words

/// The definition of a search index for text: which values of a document it holds, and how.
package struct SearchMappings: Sendable {
    /// How one path is indexed. It may have several types at once.
    struct Mapping: Sendable {
        struct Text: Sendable {
            let analyzer: Analyzer.Kind
            let searchAnalyzer: Analyzer.Kind
            /// Longer strings are left out.
            var lengthMax: Int = .max
            /// Without them, the index is smaller, and a phrase reads the documents that have its words.
            var hasPositions: Bool = true
        }

        /// The beginnings of words, for `autocomplete`.
        struct Prefixes: Sendable {
            let analyzer: Analyzer.Kind
            let lengths: ClosedRange<Int>
            let foldsDiacritics: Bool
        }

        /// Which numbers are indexed, and how.
        struct Numbers: Sendable, Equatable {
            var roundsDoubles: Bool = false
            var hasIntegers: Bool = true
            var hasDoubles: Bool = true

            func omits(_ type: BSONType) -> Bool {
                type == .double ? !hasDoubles : (type == .int32 || type == .int64) && !hasIntegers
            }
        }

        var numbers: Numbers = Numbers()
        var text: Text?
        var prefixes: Prefixes?
        /// The kinds that are indexed by their whole values.
        var values: [WordTerm.Kind] = []
        var lowercasesTokens: Bool = false
        /// Whether a facet counts its strings as they are written.
        var isStringFacet: Bool = false
        /// Whether the fields of a subdocument that `fields` lacks are indexed by their types.
        var isDynamic: Bool = false
        var fields: [(name: [UInt8], mapping: Mapping)] = []
    }

    private static let depthMax: Int = 32
    private static let valueKinds: [String: WordTerm.Kind] = [
        "token": .token, "stringFacet": .token, "number": .number, "numberFacet": .number, "date": .date, "dateFacet": .date,
        "boolean": .bool, "objectId": .objectID, "uuid": .uuid,
    ]
    private static let unsupportedTypes: Set<String> = ["embeddedDocuments", "geo", "knnVector", "vector"]

    private(set) var root: Mapping = Mapping()
    /// That of a field which a dynamic mapping does not name.
    let dynamic: Mapping
    package let edition: Analyzer.Edition

    /// Whether it has options for numbers that the first edition lacks.
    package var choosesNumbers: Bool {
        func chooses(_ mapping: Mapping) -> Bool {
            mapping.numbers != Mapping.Numbers() || mapping.fields.contains { chooses($0.mapping) }
        }
        return chooses(root)
    }

    package init(_ definition: Document, edition: Analyzer.Edition) throws(DocumentError) {
        self.edition = edition
        let options: SearchOptions = try SearchOptions(
            .document(definition),
            named: "definition",
            known: ["mappings", "analyzer", "searchAnalyzer"],
            unsupported: ["analyzers", "synonyms", "storedSource", "typeSets", "numPartitions"]
        )
        let text: Mapping.Text = try Self.text(options, within: Mapping.Text(analyzer: .standard, searchAnalyzer: .standard))
        dynamic = Mapping(text: text, values: [.number, .date, .bool, .objectID, .uuid], isDynamic: true)
        let mappings: SearchOptions = try options.require("mappings", options.options("mappings", known: ["dynamic", "fields"]))
        try Self.addFields(mappings, to: &root, text, depth: 0)
        guard root.isDynamic || !root.fields.isEmpty else {
            throw SearchOptions.mistake("definition.mappings needs dynamic: true or fields")
        }
    }

    /// Nil if the field of a subdocument is not indexed.
    func mapping(of name: ByteView, in parent: Mapping) -> Mapping? {
        for field in parent.fields where field.name.withView({ $0.equals(name) }) { return field.mapping }
        return parent.isDynamic ? dynamic : nil
    }

    /// Nil if a dotted path is not indexed.
    func mapping(of path: [UInt8]) -> Mapping? {
        path.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false).reduce(root) { parent, name in
            parent.flatMap { parent in Array(name).withView { mapping(of: $0, in: parent) } }
        }
    }

    private static func analyzer(_ option: String, of options: SearchOptions) throws(DocumentError) -> Analyzer.Kind? {
        guard let name = try options.string(option) else { return nil }
        guard let kind = Analyzer.Kind.allCases.first(where: { name == "lucene.\($0.rawValue)" }) else {
            let known: String = Analyzer.Kind.allCases.map { "lucene.\($0.rawValue)" }.joined(separator: ", ")
            throw DocumentError(.commandNotSupported, "the analyzer \(name.excerpt) is not supported; use one of \(known)")
        }
        return kind
    }

    private static func text(_ options: SearchOptions, within outer: Mapping.Text) throws(DocumentError) -> Mapping.Text {
        let own: Analyzer.Kind? = try analyzer("analyzer", of: options)
        let search: Analyzer.Kind? = try analyzer("searchAnalyzer", of: options)
        return Mapping.Text(analyzer: own ?? outer.analyzer, searchAnalyzer: search ?? own ?? outer.searchAnalyzer)
    }

    private static func addFields(
        _ options: SearchOptions,
        to parent: inout Mapping,
        _ text: Mapping.Text,
        depth: Int
    ) throws(DocumentError) {
        if options["dynamic"]?.asDocument != nil { throw SearchOptions.refusal("\(options.name).dynamic.typeSet") }
        parent.isDynamic = try options.bool("dynamic") ?? false
        guard let fields = try options.options("fields", known: nil) else { return }
        for field in fields.document {
            let names: [[UInt8]] = field.nameBytes.array.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false).map(
                Array.init
            )
            guard depth + names.count <= depthMax else {
                throw SearchOptions.mistake("definition.mappings nests at most \(depthMax) deep")
            }
            for type in try fields.list(field.name) ?? [] {
                try change(names[...], in: &parent) { (mapping) throws(DocumentError) in
                    try add(type, named: "\(fields.name).\(field.name)", to: &mapping, text, depth: depth + names.count)
                }
            }
        }
    }

    /// Changes the mapping of a path, which is made if it is new.
    private static func change(
        _ names: ArraySlice<[UInt8]>,
        in parent: inout Mapping,
        _ body: (inout Mapping) throws(DocumentError) -> Void
    ) throws(DocumentError) {
        guard let name = names.first else { return try body(&parent) }
        try charge(parent.fields.count)
        let place: Int = parent.fields.firstIndex { $0.name == name } ?? parent.fields.count
        // A dotted name leaves the other fields of its subdocument as they were.
        if place == parent.fields.count { parent.fields.append((name, Mapping(isDynamic: names.count > 1 && parent.isDynamic))) }
        try change(names.dropFirst(), in: &parent.fields[place].mapping, body)
    }

    private static func addNumbers(_ options: SearchOptions, to mapping: inout Mapping) throws(DocumentError) {
        let numbers: Mapping.Numbers = Mapping.Numbers(
            roundsDoubles: try options.choice("representation", among: ["double", "int64"]) == "int64",
            hasIntegers: try options.bool("indexIntegers") ?? true,
            hasDoubles: try options.bool("indexDoubles") ?? true
        )
        guard numbers.hasIntegers || numbers.hasDoubles else {
            throw SearchOptions.mistake("\(options.name) needs indexIntegers or indexDoubles to be true")
        }
        guard !mapping.values.contains(.number) || mapping.numbers == numbers else {
            throw SearchOptions.mistake(
                "\(options.name) has two types for numbers; give them the same representation, indexIntegers and indexDoubles"
            )
        }
        mapping.numbers = numbers
        mapping.values.append(.number)
    }

    private static func add(
        _ value: Value,
        named name: String,
        to mapping: inout Mapping,
        _ outer: Mapping.Text,
        depth: Int
    ) throws(DocumentError) {
        func options(_ known: Set<String>, unsupported: Set<String> = []) throws(DocumentError) -> SearchOptions {
            try SearchOptions(value, named: name, known: known.union(["type"]), unsupported: unsupported)
        }
        /// Refuses every value of an option but the default.
        func require(_ option: String, of options: SearchOptions, toBe usual: Value) throws(DocumentError) {
            if let given = options[option], given != usual {
                throw SearchOptions.refusal("\(name).\(option): \(ExtendedJSON.excerpt(given))")
            }
        }
        let any: SearchOptions = try SearchOptions(value, named: name, known: nil)
        switch try any.require("type", any.string("type")) {
        case "document": try addFields(options(["dynamic", "fields"]), to: &mapping, outer, depth: depth)
        case "string":
            let given = try options(
                ["analyzer", "searchAnalyzer", "ignoreAbove", "indexOptions", "norms", "store"],
                unsupported: ["multi", "similarity"]
            )
            try require("norms", of: given, toBe: "include")
            // Highlights come from the documents, so they work without a copy of the text or its offsets in the index.
            _ = try given.bool("store")
            mapping.text = try text(given, within: outer)
            // Without frequencies, scores would differ.
            mapping.text?.hasPositions = try given.choice("indexOptions", among: ["freqs", "positions", "offsets"]) != "freqs"
            mapping.text?.lengthMax = try given.integer("ignoreAbove") ?? .max
        case "autocomplete":
            let given = try options(
                ["analyzer", "tokenization", "minGrams", "maxGrams", "foldDiacritics"],
                unsupported: ["similarity"]
            )
            try require("tokenization", of: given, toBe: "edgeGram")
            let least: Int = try given.integer("minGrams", in: 1...50) ?? 2
            mapping.prefixes = Mapping.Prefixes(
                analyzer: try analyzer("analyzer", of: given) ?? .standard,
                lengths: least...(try given.integer("maxGrams", in: least...50) ?? max(least, 15)),
                foldsDiacritics: try given.bool("foldDiacritics") ?? true
            )
        case "token":
            mapping.lowercasesTokens =
                try options(["normalizer"]).choice("normalizer", among: ["none", "lowercase"]) == "lowercase"
            mapping.values.append(.token)
        case "number", "numberFacet":
            try addNumbers(options(["representation", "indexIntegers", "indexDoubles"]), to: &mapping)
        case let type:
            if unsupportedTypes.contains(type) { throw SearchOptions.refusal("\(name): the type \(type)") }
            guard let kind = valueKinds[type] else {
                throw any.wrong("type", needs: "a type of search indexes, such as \"string\"")
            }
            _ = try options([])
            mapping.values.append(kind)
            if type == "stringFacet" { mapping.isStringFacet = true }
        }
    }
}
