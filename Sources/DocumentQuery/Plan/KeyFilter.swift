// SPDX-License-Identifier: Apache-2.0

internal import BSON
package import Bytes
internal import Environment
internal import Model

/// The conditions of a filter that a scan tests on index keys, before it reads their documents.
///
/// It tests only fields without arrays, so all keys of a document get the same answer.
package final class KeyFilter: Sendable {
    enum Condition: Sendable {
        /// The key of a field lies in one of these ascending ranges.
        case within(field: Int, [TermRange])
        case matches(field: Int, RegularExpression)
        case all([Condition])
        case any([Condition])
    }

    /// A regular expression that takes more units of `Work` is left to the document's filter.
    private static let patternWorkMax: Int = 1024

    private let conditions: [Condition]
    private let layout: KeyLayout
    /// About how many passes over a key it takes.
    package let weight: Int

    init(_ conditions: [Condition], _ layout: KeyLayout, weight: Int) {
        (self.conditions, self.layout, self.weight) = (conditions, layout, weight)
    }

    /// False if the document of a term cannot match.
    package func admits(_ term: ByteView) -> Bool { conditions.allSatisfy { holds($0, for: term) } }

    /// For a term that is not admitted: how far a scan may jump without missing one that is.
    package func nextBound(after term: ByteView, isReversed: Bool) -> [UInt8]? {
        var failed: (field: Int, ranges: [TermRange])?
        for condition in conditions {
            guard case .within(let field, let ranges) = condition, field < failed?.field ?? .max else { continue }
            if !holds(condition, for: term) { failed = (field, ranges) }
        }
        guard let (field, ranges) = failed, let offset = layout.offset(of: field, in: term) else { return nil }
        let (prefix, key): ([UInt8], ByteView) = (term.prefix(offset).array, term.dropFirst(offset))
        let place: Int = Self.place(of: key, in: ranges)
        // No key begins with 0x00 or 0xFF.
        guard isReversed else { return prefix + (place < ranges.count ? ranges[place].lower : [0xFF]) }
        return prefix + (place > 0 ? ranges[place - 1].upper : [0])
    }

    /// How many ranges lie below a key.
    private static func place(of key: ByteView, in ranges: [TermRange]) -> Int {
        ranges.prefixCount { $0.upper.withView { $0.compare(key) <= 0 } }
    }

    private func holds(_ condition: Condition, for term: ByteView) -> Bool {
        switch condition {
        case .all(let parts): return parts.allSatisfy { holds($0, for: term) }
        case .any(let parts): return parts.contains { holds($0, for: term) }
        case .within(let field, let ranges):
            guard let key = layout.offset(of: field, in: term).map(term.dropFirst) else { return true }
            let place: Int = Self.place(of: key, in: ranges)
            return place < ranges.count && ranges[place].lower.withView { $0.compare(key) <= 0 }
        case .matches(let field, let expression):
            guard let start = layout.offset(of: field, in: term), let end = layout.offset(of: field + 1, in: term) else {
                return true
            }
            return Self.mayMatch(expression, key: term[start..<end], mask: layout.isDescending[field] ? 0xFF : 0)
        }
    }

    private static func mayMatch(_ expression: RegularExpression, key: ByteView, mask: UInt8) -> Bool {
        guard key[0] ^ mask == BSONType.string.rank else { return key[0] ^ mask == BSONType.regex.rank }
        let count: Int = key.count - 3
        return withUnsafeTemporaryAllocation(of: UInt8.self, capacity: count + 1) { text in
            for index in 0..<count {
                text[index] = key[index + 1] ^ mask
                // A NUL is escaped in the key.
                if text[index] == 0 { return true }
            }
            let view: ByteView = ByteView(UnsafeRawBufferPointer(text)).prefix(count)
            return (try? Work.limit(to: patternWorkMax) { try expression.matches(view) }) ?? true
        }
    }
}

/// Finds the fields in the terms of an index without derived parts; the `_id` counts as its last field.
struct KeyLayout: Sendable {
    let isDescending: [Bool]

    init(_ pattern: KeyPattern) { isDescending = pattern.parts.map(\.isDescending) + [false] }

    /// Nil if the term ends before.
    func offset(of field: Int, in term: ByteView) -> Int? {
        var offset: Int = 0
        for number in 0..<field {
            guard let length = OrderedKey.length(of: term.dropFirst(offset), descending: isDescending[number]) else { return nil }
            offset += length
        }
        return offset
    }
}
