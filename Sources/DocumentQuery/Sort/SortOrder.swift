// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Bytes

/// A sort specification such as `{age: -1, name: 1}`.
package struct SortOrder: Sendable {
    package let source: Document
    /// 1 or -1 for `{$natural: 1}` and `{$natural: -1}`, which sort by `_id`.
    package let natural: Int?
    let pattern: KeyPattern
    /// Set by `{$meta: "randVal"}`.
    ///
    /// Fields after that one decide nothing and are left out of `pattern`.
    let random: (@Sendable () -> UInt64)?

    /// An empty specification is allowed.
    ///
    /// `$sort` passes `allowsNatural: false`.
    package init(_ specification: Document, context: QueryContext, allowsNatural: Bool = true) throws(DocumentError) {
        source = specification
        natural = try allowsNatural ? Self.naturalDirection(specification) : nil
        var parts: [KeyPattern.Part] = []
        var isRandom = false
        for field in natural.map({ ["_id": .integer($0)] }) ?? specification {
            guard parts.count < KeyPattern.fieldsMax else {
                throw DocumentError(13103, "a sort has at most \(KeyPattern.fieldsMax) fields")
            }
            if let meta = field.subdocument {
                try Self.requireRandomValue(meta, of: field)
                isRandom = true
                continue
            }
            guard let direction = field.value.asClampedInt64 else { throw field.unexpected("the sort order 1 or -1", code: 15974) }
            guard direction == 1 || direction == -1 else { throw field.unexpected("the sort order 1 or -1", code: 15975) }
            let path = try Self.path(of: field)
            if !isRandom { parts.append(KeyPattern.Part(path: path, isDescending: direction < 0)) }
        }
        pattern = KeyPattern(parts: parts, collator: context.collator)
        random = isRandom ? context.randomBits : nil
    }

    package var isEmpty: Bool { source.isEmpty }

    /// Bytes that sort as the document does.
    ///
    /// Of an array, the element that comes first in this order counts.
    package func key(of document: Document) throws(DocumentError) -> [UInt8] {
        var key: [UInt8] = []
        key.reserveCapacity(32)
        if pattern.appendSingleKey(of: document, to: &key) == nil {
            var least: [UInt8] = []
            let summary = pattern.forEachKey(of: document, key: &key) { candidate, _ in
                if least.isEmpty || candidate.lexicographicallyPrecedes(least) { least = candidate }
            }
            if let fault = summary.fault { throw fault.error(action: "sort by", parallelArraysCode: .badValue) }
            key = least
        }
        if let random { withUnsafeBytes(of: random()) { key += $0 } }
        return key
    }

    /// The direction of `{$natural: n}` as a sort or a hint; nil for other documents.
    static func naturalDirection(_ document: Document) throws(DocumentError) -> Int? {
        guard let field = document.field("$natural") else { return nil }
        guard let direction = field.value.asExactInt64, direction.magnitude == 1, document.count(where: { _ in true }) == 1 else {
            throw field.unexpected("1 or -1, and no other field beside it")
        }
        return Int(direction)
    }

    private static func path(of field: Field) throws(DocumentError) -> QueryPath {
        func invalid(_ code: ErrorCode, _ problem: String) -> DocumentError {
            DocumentError(code, "cannot sort by \(ExtendedJSON.quoted(field.name)): \(problem)")
        }
        let path = QueryPath(field.nameBytes)
        if field.nameBytes.isEmpty { throw invalid(40352, "the path is empty") }
        if path.components.last == [] { throw invalid(40353, "the path ends with a dot") }
        if path.components.count > QueryPath.depthMax {
            throw invalid(.overflow, "the path has over \(QueryPath.depthMax) components")
        }
        if path.components.contains([]) { throw invalid(15998, "a field name is empty") }
        if path.components.contains(where: QueryPath.isOperator) { throw invalid(16410, "a field name begins with $") }
        return path
    }

    private static func requireRandomValue(_ meta: Document, of field: Field) throws(DocumentError) {
        guard let first = meta.first, first.name == "$meta" else {
            throw field.unexpected("1, -1 or a $meta document", code: 17312)
        }
        guard meta.count(where: { _ in true }) == 1 else { throw field.unexpected("$meta alone", code: .failedToParse) }
        switch first.value.asString {
        case "randVal": return
        case "textScore", "searchScore", "vectorSearchScore", "geoNearDistance", "score":
            throw DocumentError(40218, "the query produces no \(ExtendedJSON.excerpt(first.value)) to sort by")
        default: throw first.unexpected("\"randVal\"", code: 31138)
        }
    }
}
