// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Bytes

/// An index of a collection: its key pattern and options.
package struct IndexDefinition: Sendable {
    /// The first byte of `stored`.
    ///
    /// It changes whenever a document's terms do, so that older indexes are rebuilt.
    static let extractorVersion: UInt8 = 1

    /// The document that `listIndexes` returns.
    package let specification: Document
    package let name: String
    package let keyPattern: Document
    package let isUnique: Bool
    package let isSparse: Bool
    package let isHidden: Bool
    package let expireAfterSeconds: Int?
    package let partialFilter: Filter?
    let pattern: KeyPattern

    /// The index that every collection has.
    package static let id = IndexDefinition(
        normalized: ["v": 2, "key": ["_id": 1], "name": "_id_"],
        parts: [KeyPattern.Part(path: QueryPath(components: [Array("_id".utf8)]), isDescending: false)],
        partialFilter: nil
    )

    /// Validates an element of `createIndexes.indexes`.
    ///
    /// The key `{_id: 1}` gives `id`, whatever its name.
    package init(specification: Document) throws(DocumentError) {
        let parsed = try IndexSpecification(specification)
        self =
            parsed.isID
            ? .id : IndexDefinition(normalized: parsed.normalized, parts: parsed.parts, partialFilter: parsed.partialFilter)
    }

    /// Nil for bytes that `stored` of this version did not give.
    package init?(stored: [UInt8]) {
        guard stored.first == Self.extractorVersion,
            let document = stored.withView({ try? Document(validating: $0.dropFirst(1)) }),
            let definition = try? IndexDefinition(specification: document)
        else { return nil }
        self = definition
    }

    private init(normalized: Document, parts: [KeyPattern.Part], partialFilter: Filter?) {
        specification = normalized
        name = normalized["name"]?.asString ?? ""
        keyPattern = normalized["key"]?.asDocument ?? Document()
        isUnique = normalized["unique"]?.asBool ?? false
        isSparse = normalized["sparse"]?.asBool ?? false
        isHidden = normalized["hidden"]?.asBool ?? false
        expireAfterSeconds = normalized["expireAfterSeconds"]?.asExactInt64.map(Int.init)
        self.partialFilter = partialFilter
        pattern = KeyPattern(parts: parts, collator: nil)
    }

    /// The form that the schema keeps.
    package var stored: [UInt8] { [Self.extractorVersion] + specification.array }

    /// Whether this is the index `_id_`.
    ///
    /// It is unique without `isUnique`, since `_id` is the partition key.
    package var isID: Bool { name == "_id_" }

    /// Whether the index has this key pattern.
    ///
    /// Numbers compare by value.
    package func hasKeyPattern(_ other: Document) -> Bool { keyPattern.compare(other) == 0 }

    /// The definition with one option set, as `collMod` does.
    package func changing(_ option: String, to value: Value) throws(DocumentError) -> IndexDefinition {
        let others = specification.filter { $0.name != option }.map { ($0.name, $0.value) }
        return try IndexDefinition(specification: Document(others + [(option, value)]))
    }
}
