// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// A position in the order of values: just before or just after all values whose `OrderedKey` begins with `prefix`.
final class ValueBoundary: Sendable {
    let prefix: [UInt8]
    let isAfter: Bool
    /// The value of which `prefix` is the whole key; nil for the edge of a type bracket or of a string prefix.
    let value: Value?
    /// Bytes that compare with keys as this position does.
    let position: [UInt8]

    init(_ prefix: [UInt8], isAfter: Bool, value: Value? = nil) {
        self.prefix = prefix
        self.isAfter = isAfter
        self.value = value
        position = isAfter ? Self.successor(of: prefix) : prefix
    }

    /// `position` among the inverted keys of a descending field.
    var invertedPosition: [UInt8] { isAfter ? prefix.map(~) : Self.successor(of: prefix.map(~)) }

    /// The least bytes above all that begin with `prefix`.
    ///
    /// They exist, since no key begins with 0xFF.
    static func successor(of prefix: [UInt8]) -> [UInt8] {
        var bytes = prefix
        while bytes.last == 0xFF { bytes.removeLast() }
        if let last = bytes.popLast() { bytes.append(last + 1) }
        return bytes
    }
}

extension ValueBoundary: Comparable {
    static func == (a: ValueBoundary, b: ValueBoundary) -> Bool { a.position == b.position }
    static func < (a: ValueBoundary, b: ValueBoundary) -> Bool { a.position.withView { b.position.withView($0.compare) } < 0 }
}

/// The values between two positions.
struct ValueInterval: Sendable, Equatable {
    var lower: ValueBoundary
    var upper: ValueBoundary
    /// If set, only these values count.
    ///
    /// Ignoring it gives a superset, which is always safe to scan.
    var list: ValueList?

    static let all = ValueInterval(lower: ValueInterval(point: .minKey).lower, upper: ValueInterval(point: .maxKey).upper)
    /// All numbers but NaN.
    static let numbers: ValueInterval = ValueInterval(
        lower: ValueInterval(point: .double(-.infinity)).lower,
        upper: ValueInterval(bracket: .double).upper
    )

    /// Whether it holds one value.
    var isPoint: Bool { lower.value != nil && lower.prefix == upper.prefix }
    var isEmpty: Bool { lower >= upper || list?.count == 0 }
    /// The keys of its values, if it is a point or has a list.
    var keys: [[UInt8]] { list?.keys ?? [lower.prefix] }

    func intersection(_ other: ValueInterval) -> ValueInterval {
        let (lower, upper) = (max(lower, other.lower), min(upper, other.upper))
        let shorter: ValueList? = list?.count ?? .max < other.list?.count ?? .max ? list : other.list
        return ValueInterval(lower: lower, upper: upper, list: shorter?.between(lower, upper))
    }

    /// The keys of these values in a field of an index.
    func range(isDescending: Bool) -> TermRange {
        isDescending
            ? TermRange(lower: upper.invertedPosition, upper: lower.invertedPosition)
            : TermRange(lower: lower.position, upper: upper.position)
    }
}

extension ValueInterval {
    private init(prefix: [UInt8], value: Value? = nil) {
        self.init(
            lower: ValueBoundary(prefix, isAfter: false, value: value),
            upper: ValueBoundary(prefix, isAfter: true, value: value)
        )
    }

    init(point value: Value, collator: (any Collator)? = nil) {
        self.init(prefix: OrderedKey.encode(value, collator: collator), value: value)
    }

    /// All values that compare with those of `type`.
    init(bracket type: BSONType) {
        let only: Value? =
            switch type {
            case .minKey: .minKey
            case .undefined: .undefined
            case .null: .null
            case .maxKey: .maxKey
            default: nil
            }
        self.init(prefix: [type.rank], value: only)
    }

    /// The strings that begin with bytes other than NUL.
    init(stringPrefix: [UInt8]) { self.init(prefix: [BSONType.string.rank] + stringPrefix) }
}

/// A set of values, as ascending intervals that do not overlap.
struct ValueBounds: Sendable {
    let intervals: [ValueInterval]
    /// Whether every value in the set meets the condition that it comes from.
    let isExact: Bool

    static let all = ValueBounds([.all])

    init(_ unordered: [ValueInterval], isExact: Bool = false) {
        self.isExact = isExact
        if unordered.indices.allSatisfy({ !unordered[$0].isEmpty && ($0 == 0 || unordered[$0 - 1].upper <= unordered[$0].lower) }) {
            intervals = unordered
            return
        }
        var merged: [ValueInterval] = []
        for next in unordered.filter({ !$0.isEmpty }).meteredSort(by: { $0.lower < $1.lower }) {
            if let last = merged.last, next.lower < last.upper {
                merged[merged.count - 1].upper = max(last.upper, next.upper)
                merged[merged.count - 1].list = nil
            } else {
                merged.append(next)
            }
        }
        intervals = merged
    }

    var isAll: Bool { intervals.count == 1 && intervals[0] == .all }
    var hasOnlyPoints: Bool { intervals.allSatisfy { $0.list != nil || $0.isPoint } }
    /// How many points and other intervals it has.
    var count: Int { intervals.reduce(0) { $0 + ($1.list?.count ?? 1) } }
    /// About how many bytes their keys take.
    var keysSize: Int { intervals.reduce(0) { $0 + ($1.list.map { $0.count * $0.keySize } ?? $1.lower.prefix.count) } }
    var isPoint: Bool { intervals.count == 1 && intervals[0].isPoint }

    var complement: ValueBounds {
        let lowers = [ValueInterval.all.lower] + intervals.map(\.upper)
        let uppers = intervals.map(\.lower) + [ValueInterval.all.upper]
        return ValueBounds(zip(lowers, uppers).map { ValueInterval(lower: $0, upper: $1) })
    }

    func intersection(_ other: ValueBounds) -> ValueBounds {
        var result: [ValueInterval] = []
        var (mine, others) = (intervals[...], other.intervals[...])
        while let a = mine.first, let b = others.first, spend(32) {
            result.append(a.intersection(b))
            if a.upper < b.upper { mine.removeFirst() } else { others.removeFirst() }
        }
        return ValueBounds(result)
    }

    func isSubset(of other: ValueBounds) -> Bool { intersection(other.complement).intervals.isEmpty }

    func overlaps(_ type: BSONType) -> Bool {
        let rank = type.rank
        return intervals.contains {
            $0.lower.position.first ?? 0 <= rank && CollectionOfOne(rank).lexicographicallyPrecedes($0.upper.position)
        }
    }

    /// Whether collation plays no part in the set.
    var ignoresCollation: Bool { !overlaps(.string) && !overlaps(.document) && !overlaps(.array) }
}
