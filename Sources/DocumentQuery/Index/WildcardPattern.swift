// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// The key of a wildcard index such as `{"ship.$**": 1}`.
///
/// Each value at or below the root has a term: the key of its dotted path, then its own. Documents and arrays are entered, except
/// an array within an array. Under one path, the terms are those of a sparse index on that path, without the documents.
struct WildcardPattern: Sendable {
    /// The components before `$**`.
    let root: [[UInt8]]
    let collator: (any Collator)?

    /// Nil for an ordinary key.
    init?(_ pattern: KeyPattern) {
        guard let path = pattern.parts.first?.path, path.isWildcard else { return nil }
        root = path.components.dropLast()
        collator = pattern.collator
    }

    /// The bytes that the terms of a path begin with.
    static func termPrefix(_ path: QueryPath) -> [UInt8] { OrderedKey.encode(.string(path.text)) }

    /// Whether the index has the values that a filter finds at this path.
    ///
    /// `{"$**": 1}` leaves out `_id`.
    func covers(_ path: QueryPath) -> Bool {
        path.components.starts(with: root) && !path.hasPosition && !(root.isEmpty && path.components[0].elementsEqual("_id".utf8))
    }

    func forEachKey(of document: Document, key: inout [UInt8], _ body: ([UInt8], [KeyPattern.Place]) -> Void) -> KeyPattern.Summary
    {
        var summary = KeyPattern.Summary()
        var path: [[UInt8]] = []
        func emit(_ place: KeyPattern.Place) {
            guard path.count >= root.count else { return }
            guard summary.bytes <= KeyPattern.bytesMax else { return summary.fault = .tooLarge }
            key = Self.termPrefix(QueryPath(components: path))
            OrderedKey.append(place.value, collator: collator, to: &key)
            summary.bytes += key.count
            body(key, [place])
        }
        func visit(_ field: Field) {
            guard let children = field.subdocument else { return emit(.value(field)) }
            visit(children: children)
        }
        func visit(children: Document) {
            for child in children {
                path.append(child.nameBytes.array)
                defer { path.removeLast() }
                guard path.count > root.count || path.last == root[path.count - 1] else { continue }
                if root.isEmpty, path.count == 1, child.name == "_id" { continue }
                guard let elements = child.elements else {
                    visit(child)
                    continue
                }
                summary.multikeyFields = 1
                if elements.isEmpty { emit(.emptyArray) }
                for element in elements { visit(element) }
            }
        }
        visit(children: document)
        return summary
    }
}
