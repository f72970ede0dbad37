// SPDX-License-Identifier: Apache-2.0

package import BSON

/// The filters of some writes and the documents that they store, where no write's document matches another's filter.
///
/// Filters are hashed by their equalities, so an addition tests few pairs.
package struct FilterSet {
    /// The filters that have equalities on the same paths.
    private struct Group {
        let pattern: KeyPattern
        var filters: [[UInt8]: [Filter]] = [:]
        /// Under nil are those with an array on a path, which may match any of the filters.
        var documents: [[UInt8]?: [Document]] = [:]
        /// How many of the set's documents are in `documents`.
        var documentCount: Int = 0

        func key(of document: Document) throws(DocumentError) -> [UInt8]? {
            try charge(16 + document.size / 16)
            var key: [UInt8] = []
            return pattern.appendSingleKey(of: document, to: &key) == nil ? nil : key
        }
    }

    private static let pathsMax: Int = 8
    /// A value of these types matches only fields that have its key.
    private static let keyTypes: [BSONType] = [.int32, .int64, .double, .string, .objectID, .binary, .bool, .date]

    private var groups: [Group] = []
    private var documents: [Document] = []

    package init() {}

    /// Adds a write, unless its filter matches an earlier document or one of its documents matches an earlier filter.
    ///
    /// A filter that fails counts as matching. If `Work` stops the call, it can be repeated.
    package mutating func add(_ filter: Filter, storing new: [Document]) throws(DocumentError) -> Bool {
        let (place, key): (Int, [UInt8]) = try group(of: filter)
        for document in documents[groups[place].documentCount...] {
            let key: [UInt8]? = try groups[place].key(of: document)
            groups[place].documents[key, default: []].append(document)
            groups[place].documentCount += 1
        }
        for candidates in [groups[place].documents[key], groups[place].documents[nil]] {
            if candidates?.contains(where: { Self.mayMatch(filter, $0) }) == true { return false }
        }
        for document in new {
            for group in groups {
                let candidates: [Filter] =
                    try group.key(of: document).map { group.filters[$0] ?? [] } ?? Array(group.filters.values.joined())
                if candidates.contains(where: { Self.mayMatch($0, document) }) { return false }
            }
        }
        try charge(0)
        groups[place].filters[key, default: []].append(filter)
        documents += new
        return true
    }

    private static func mayMatch(_ filter: Filter, _ document: Document) -> Bool { (try? filter.matches(document)) ?? true }

    /// The position of a filter's group, and its key there.
    private mutating func group(of filter: Filter) throws(DocumentError) -> (place: Int, key: [UInt8]) {
        try charge(groups.count + filter.source.size * (filter.collator == nil ? 1 : 8))
        var (paths, key): ([QueryPath], [UInt8]) = ([], [])
        for case .field(let test) in filter.root.conjuncts where paths.count < Self.pathsMax {
            guard let operand = test.equality, Self.keyTypes.contains(operand.type) else { continue }
            paths.append(test.path)
            OrderedKey.append(operand.value, collator: filter.collator, to: &key)
        }
        let known: Int? = groups.firstIndex { group in
            group.pattern.parts.elementsEqual(paths) { $0.path == $1 } && Collation.areSame(group.pattern.collator, filter.collator)
        }
        if let known { return (known, key) }
        let parts: [KeyPattern.Part] = paths.map { KeyPattern.Part(path: $0, isDescending: false) }
        groups.append(Group(pattern: KeyPattern(parts: parts, collator: filter.collator)))
        return (groups.count - 1, key)
    }
}
