// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// Orders strings other than by their bytes.
package protocol Collator: AnyObject, Sendable {
    /// Bytes whose order is the collation's order of the UTF-8 `text`.
    func sortKey(_ text: ByteView) -> [UInt8]
}

extension Value {
    /// Negative, zero or positive in BSON's order across types.
    ///
    /// Numbers compare by value; NaN is the least and equals itself.
    package func compare(_ other: Value, collator: (any Collator)? = nil) -> Int {
        switch (self, other) {
        case (.int32(let a), .int32(let b)): return Self.order(a, b)
        case (.int64(let a), .int64(let b)), (.date(let a), .date(let b)): return Self.order(a, b)
        case (.int32(let a), .int64(let b)): return Self.order(Int64(a), b)
        case (.int64(let a), .int32(let b)): return Self.order(a, Int64(b))
        case (.double(let a), .double(let b)) where !a.isNaN && !b.isNaN: return Self.order(a, b)
        case (.string(var a), .string(var b)) where collator == nil:
            return a.withUTF8 { a in b.withUTF8 { ByteView(.init(a)).compare(ByteView(.init($0))) } }
        case (.bool(let a), .bool(let b)): return (a ? 1 : 0) - (b ? 1 : 0)
        case (.objectID(let a), .objectID(let b)):
            return a.seconds != b.seconds ? Self.order(a.seconds, b.seconds) : Self.order(a.rest, b.rest)
        case (.null, .null): return 0
        case (.document(let a), .document(let b)): return a.compare(b, collator: collator)
        case (.array(let a), .array(let b)):
            for (x, y) in zip(a, b) {
                let order = x.compare(y, collator: collator)
                if order != 0 { return order }
            }
            return a.count - b.count
        default:
            if type.rank != other.type.rank { return Int(type.rank) - Int(other.type.rank) }
            if let a = NumberKey(self), let b = NumberKey(other) { return a.compare(b) }
            let (a, b) = (OrderedKey.encode(self, collator: collator), OrderedKey.encode(other, collator: collator))
            return a.withView { a in b.withView { a.compare($0) } }
        }
    }

    private static func order<T: Comparable>(_ a: T, _ b: T) -> Int { a < b ? -1 : a == b ? 0 : 1 }
}

extension Document {
    /// Compares field by field: the type's rank, then the name, then the value.
    package func compare(_ other: Document, collator: (any Collator)? = nil) -> Int {
        var others = other.makeIterator()
        for a in self {
            guard let b = others.next() else { return 1 }
            var order = Int(a.type.rank) - Int(b.type.rank)
            if order == 0 { order = a.nameBytes.compare(b.nameBytes) }
            if order == 0 { order = a.value.compare(b.value, collator: collator) }
            if order != 0 { return order }
        }
        return others.next() == nil ? 0 : -1
    }
}
