// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Model

/// Some values of a long `$in` list, which stand for their points without an interval or a key for each.
final class ValueList: Sendable, Equatable {
    /// Shorter lists get an interval for each value.
    static let countMin: Int = 1025

    /// All values of the `$in`, ascending.
    private let fields: [Field]
    private let range: Range<Int>
    private let collator: (any Collator)?
    /// About how many bytes a key takes.
    let keySize: Int

    var count: Int { range.count }

    private init(_ fields: [Field], _ range: Range<Int>, _ collator: (any Collator)?, keySize: Int) {
        (self.fields, self.range, self.collator, self.keySize) = (fields, range, collator, keySize)
    }

    /// Lists count as equal only if they come from the same condition.
    static func == (a: ValueList, b: ValueList) -> Bool {
        a.range == b.range && a.fields.first?.bytes.base == b.fields.first?.bytes.base && a.fields.count == b.fields.count
    }

    /// For each type among some ascending values, an interval from the first to the last that holds only them.
    static func intervals(of fields: [Field], collator: (any Collator)?) -> [ValueInterval] {
        var (intervals, start): ([ValueInterval], Int) = ([], 0)
        while start < fields.count {
            let end: Int = fields.prefixCount { $0.type.rank <= fields[start].type.rank }
            let size: Int = fields[start..<end].reduce(0) { $0 + $1.payload.count + 8 }
            intervals.append(
                ValueInterval(
                    lower: ValueInterval(point: fields[start].value, collator: collator).lower,
                    upper: ValueInterval(point: fields[end - 1].value, collator: collator).upper,
                    list: ValueList(fields, start..<end, collator, keySize: size / (end - start))
                )
            )
            start = end
        }
        return intervals
    }

    /// The values that lie between two positions.
    func between(_ lower: ValueBoundary, _ upper: ValueBoundary) -> ValueList {
        func rank(_ boundary: ValueBoundary) -> Int {
            fields.prefixCount { spend(32 + $0.payload.count) && key($0).lexicographicallyPrecedes(boundary.position) }
        }
        let start: Int = rank(lower)
        return ValueList(fields, (start..<max(start, rank(upper))).clamped(to: range), collator, keySize: keySize)
    }

    /// The distinct keys, ascending.
    var keys: [[UInt8]] {
        var keys: [[UInt8]] = []
        guard spend(count, bytes: count * (56 + keySize)) else { return [] }
        keys.reserveCapacity(count)
        for field in fields[range] {
            guard spend(16 + field.payload.count) else { return [] }
            if case let key = key(field), key != keys.last { keys.append(key) }
        }
        return keys
    }

    private func key(_ field: Field) -> [UInt8] { OrderedKey.encode(field.value, collator: collator) }
}
