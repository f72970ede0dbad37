// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// A few short field names, to search for each field of many documents without counting references.
struct NameList: Sendable {
    private static let sizeMax: Int = 160

    /// Each name follows its length.
    private var bytes: [UInt8] = []

    /// False, with nothing added, if a search would take too long.
    mutating func add(_ name: [UInt8]) -> Bool {
        guard bytes.count + name.count < Self.sizeMax else { return false }
        bytes.append(UInt8(name.count))
        bytes += name
        return true
    }

    @inline(__always)
    func contains(_ name: ByteView) -> Bool {
        bytes.withView { all in
            var start: Int = 0
            while start < all.count {
                let end: Int = start + 1 + Int(all[start])
                if end - start - 1 == name.count, all[start + 1..<end].equals(name) { return true }
                start = end
            }
            return false
        }
    }
}

extension Document {
    /// Gives the name of each field and its place in `bytes`, which is cheaper than making a `Field`.
    @inline(__always)
    func forEachFieldRange(_ body: (_ name: ByteView, _ range: Range<Int>) -> Void) {
        var start: Int = 4
        forEachElement { _, name, payload in
            let end: Int = start + name.count + 2 + payload.count
            body(name, start..<end)
            start = end
        }
    }
}
