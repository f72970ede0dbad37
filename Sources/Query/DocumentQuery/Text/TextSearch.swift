// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Synchronization

/// The operator `$text`.
///
/// Its meaning depends on the collection's text index, so the planner must `bind` it before it is matched.
final class TextSearch: Sendable {
    static let missingIndex: DocumentError = DocumentError(
        .indexNotFound,
        "text index required for $text query; create one such as {title: \"text\"}"
    )

    private let search: String
    private let language: TextLanguage?
    private let folding: TextFolding
    private let bound: Mutex<TextQuery?> = Mutex(nil)

    static func parse(_ parser: FilterParser, _ operand: Field) throws(DocumentError) -> FilterNode {
        guard parser.features.contains(.text), !parser.isInElementMatch else {
            throw DocumentError(
                .badValue,
                "$text is not allowed here; it applies to the whole document in a query or a first $match"
            )
        }
        guard let options = operand.subdocument else { throw operand.unexpected("a document") }
        let search = try TextSearch(options)
        return .document(
            DocumentTest(source: operand, search: .text(search)) { document throws(DocumentError) in
                try search.query().matches(document)
            }
        )
    }

    private init(_ options: Document) throws(DocumentError) {
        let types: [String: BSONType] = [
            "$search": .string, "$language": .string, "$caseSensitive": .bool, "$diacriticSensitive": .bool,
        ]
        guard let search = options["$search"] else { throw DocumentError(.noSuchKey, "$text needs $search") }
        for field in options {
            guard let type = types[field.name] else { throw DocumentError(.badValue, "$text has no option \(field.name.excerpt)") }
            guard field.type == type else { throw field.unexpected("a \(type.name)", code: .typeMismatch) }
        }
        self.search = search.asString ?? String(decoding: search.asIllFormedString ?? [], as: UTF8.self)
        language = options["$language"]?.asString.flatMap(TextLanguage.named)
        if let field = options.field("$language"), language == nil, field.value != "" {
            throw field.unexpected(TextLanguage.expectation)
        }
        folding = TextFolding(keepsCase: options["$caseSensitive"] == true, keepsDiacritics: options["$diacriticSensitive"] == true)
    }

    func bind(to index: TextIndex) -> TextQuery {
        let query = TextQuery(search, language: language, folding: folding, index: index)
        bound.withLock { $0 = query }
        return query
    }

    func query() throws(DocumentError) -> TextQuery {
        guard let query = bound.withLock({ $0 }) else { throw Self.missingIndex }
        return query
    }
}
