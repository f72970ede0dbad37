// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// The text part of an index: which strings of a document it holds, with which weight and in which language.
struct TextIndex: Sendable {
    /// Where the words stand in the key pattern that `listIndexes` shows.
    static let path: QueryPath = QueryPath(components: [Array("_fts".utf8)])
    private static let weightMax: Int64 = 99_999

    /// The options as `listIndexes` shows them.
    let options: [(String, Value)]
    let language: TextLanguage
    private let languageField: String
    /// By dotted path.
    private let weights: [[UInt8]: Double]
    /// The paths that lead to those of `weights`.
    private let parents: Set<[UInt8]>
    private let holdsAllFields: Bool
    /// Longer paths are not looked up, which would hash them for each element of an array.
    private let pathSizeMax: Int

    /// - Parameter fields: those that the key pattern names as text.
    init(fields: [String], options given: [String: Value]) throws(DocumentError) {
        var named = Dictionary(fields.map { (Array($0.utf8), Int64(1)) }) { first, _ in first }
        if let value = given["weights"] {
            guard let document = value == "$**" ? ["$**": 1] : value.asDocument else {
                throw IndexSpecification.refusal("weights must be a document or \"$**\", got \(ExtendedJSON.excerpt(value))")
            }
            for field in document {
                guard !field.value.isNaN, let weight = field.value.asClampedInt64, (1...Self.weightMax).contains(weight) else {
                    throw field.unexpected("a weight from 1 to \(Self.weightMax)", code: .cannotCreateIndex)
                }
                named[field.nameBytes.array] = weight
            }
        }
        guard !named.isEmpty else { throw IndexSpecification.refusal("a text index needs at least one field") }
        let paths = named.keys.sorted { $0.lexicographicallyPrecedes($1) }.map { (bytes: $0, path: $0.withView { QueryPath($0) }) }
        for (_, path) in paths where path.text != "$**" && path.components.contains(where: { [nil, 0x24].contains($0.first) }) {
            throw IndexSpecification.refusal("the text field \(path.text.excerpt) has a name that is empty or begins with $")
        }
        let languageName = given["default_language"]?.asString ?? "english"
        guard let language = TextLanguage.named(languageName) else {
            throw IndexSpecification.refusal("default_language must be \(TextLanguage.expectation), got \(languageName.excerpt)")
        }
        self.language = language
        languageField = given["language_override"]?.asString ?? "language"
        guard !languageField.isEmpty, !languageField.startsWithDollar, !languageField.utf8.contains(UInt8(ascii: ".")) else {
            throw IndexSpecification.refusal("language_override must be a plain field name, got \(languageField.excerpt)")
        }
        let version = given["textIndexVersion"]?.asClampedInt64 ?? 3
        guard (1...3).contains(version) else {
            throw IndexSpecification.refusal("textIndexVersion must be 1, 2 or 3")
        }
        weights = named.mapValues(Double.init)
        pathSizeMax = named.keys.map(\.count).max() ?? 0
        parents = Set(
            named.keys.flatMap { path in path.indices.filter { path[$0] == UInt8(ascii: ".") }.map { Array(path[..<$0]) } }
        )
        holdsAllFields = named[Array("$**".utf8)] != nil
        options = [
            ("weights", .document(Document(paths.map { ($0.path.text, .integer(Int(named[$0.bytes] ?? 1))) }))),
            ("default_language", .string(languageName)), ("language_override", .string(languageField)),
            ("textIndexVersion", .integer(Int(version))),
        ]
    }

    /// Passes on the distinct words of a document until `body` returns false.
    func forEachWord(in document: Document, _ body: ([UInt8]) -> Bool) throws(DocumentError) {
        // Hashes take a tenth of the memory of the words.
        var (seen, goesOn): (Set<UInt64>, Bool) = ([], true)
        try forEachText(in: document) { text, _, tokenizer in
            guard goesOn else { return }
            tokenizer.forEachWord(in: text) { word in
                if goesOn, seen.insert(word.withView { Checksum.xxh3($0) }).inserted { goesOn = spend(0, bytes: 24) && body(word) }
            }
        }
    }

    /// What the words of a document add to its `textScore`, for those that `name` gives a name.
    ///
    /// In each string, every repetition of a word adds half as much as the one before. The sum counts between half and fully,
    /// by the word's share of the words. A string that is just the word gets a tenth more.
    func weights<Name: Hashable>(in document: Document, _ name: ([UInt8]) -> Name?) throws(DocumentError) -> [Name: Double] {
        var scores: [Name: Double] = [:]
        try forEachText(in: document) { text, weight, tokenizer in
            var counts: [Name: Int] = [:]
            var (total, isWhole): (Int, Bool) = (0, false)
            tokenizer.forEachWord(in: text) { word in
                total += 1
                guard let name = name(word) else { return }
                counts[name, default: 0] += 1
                isWhole = text.buffer.elementsEqual(word) { ((0x41...0x5A).contains($0) ? $0 + 0x20 : $0) == $1 }
            }
            for (name, count) in counts {
                let frequency = 2 - Double(sign: .plus, exponent: 1 - count, significand: 1)
                scores[name, default: 0] += weight * frequency * (0.5 * Double(count) / Double(total) + 0.5) * (isWhole ? 1.1 : 1)
            }
        }
        return scores
    }

    /// Calls `body` with each indexed string, its weight and a tokenizer for its language.
    ///
    /// Throws if the document names a language that does not exist.
    func forEachText(in document: Document, _ body: (ByteView, Double, Tokenizer) -> Void) throws(DocumentError) {
        var path: [UInt8] = []
        func visit(_ document: Document, _ outer: Tokenizer) throws(DocumentError) {
            let tokenizer = try tokenizer(for: document, within: outer)
            let length = path.count
            for field in document {
                if holdsAllFields, field.nameBytes.buffer.elementsEqual(languageField.utf8) { continue }
                if length > 0 { path.append(UInt8(ascii: ".")) }
                path += field.nameBytes.buffer
                try visit(field, tokenizer, isElement: false)
                path.removeLast(path.count - length)
            }
        }
        func visit(_ field: Field, _ tokenizer: Tokenizer, isElement: Bool) throws(DocumentError) {
            let mayBeNamed: Bool = path.count <= pathSizeMax
            try charge(16 + (mayBeNamed ? path.count / 8 : 0))
            guard mayBeNamed || holdsAllFields else { return }
            if field.type == .string, let text = field.stringBytes,
                let weight = (mayBeNamed ? weights[path] : nil) ?? (holdsAllFields ? 1 : nil)
            {
                text.withValidUTF8 { body($0, weight, tokenizer) }
            } else if let inner = field.subdocument, holdsAllFields || parents.contains(path) {
                try visit(inner, tokenizer)
            } else if let elements = field.elements,
                holdsAllFields || (!isElement && (weights[path] != nil || parents.contains(path)))
            {
                for element in elements { try visit(element, tokenizer, isElement: true) }
            }
        }
        try visit(document, Tokenizer(language))
        try charge(0)
    }

    private func tokenizer(for document: Document, within outer: Tokenizer) throws(DocumentError) -> Tokenizer {
        guard let field = document.field(languageField) else { return outer }
        guard let language = field.value.asString.flatMap(TextLanguage.named) else {
            let expectation = "\(TextLanguage.expectation), since it is the language_override of a text index"
            throw field.unexpected(expectation, code: field.type == .string ? 17262 : 17261)
        }
        return language === outer.language ? outer : Tokenizer(language)
    }
}
