// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Remembers where the last posting went, for each index and for each leading part of a term.
///
/// The terms with one leading value mostly ascend or descend, since a time or an ObjectId follows. A posting then belongs beside the
/// last such one, which spares the search through keys that begin alike. A wrong hint costs only time. Use it with one map.
struct InsertionHints {
    /// An index's id and a number, or the part of an ObjectId before its counter.
    private static let prefixLength: Int = 14
    private static let countMax: Int = 1 << 14

    private var hints: [(tag: UInt32, hint: OrderedMap.Hint)] = []

    /// Has the processor fetch the place of a posting that will be inserted in a moment.
    func approach(_ key: ByteView, in map: OrderedMap) { if let hint = self[Self.tag(ofTerm: key)] { map.fetch(hint) } }

    func slot(_ key: ByteView, in map: OrderedMap) -> OrderedMap.Slot {
        let hint = self[Self.tag(ofTerm: key)] ?? self[Self.tag(ofIndex: key)]
        return hint.flatMap { map.slot(key, beside: $0) } ?? map.slot(key)
    }

    /// Call it directly after the insertion.
    mutating func note(_ key: ByteView, at slot: OrderedMap.Slot, in map: OrderedMap) {
        if map.count > 8 * hints.count, hints.count < Self.countMax {
            hints = Array(repeating: (0, OrderedMap.Hint()), count: max(4 * hints.count, 16))
        }
        let hint = map.hint(at: slot)
        set(hint, for: Self.tag(ofTerm: key))
        set(hint, for: Self.tag(ofIndex: key))
    }

    private subscript(tag: UInt32) -> OrderedMap.Hint? {
        guard !hints.isEmpty, case let known = hints[Int(tag) & (hints.count - 1)], known.tag == tag else { return nil }
        return known.hint
    }

    private mutating func set(_ hint: OrderedMap.Hint, for tag: UInt32) { hints[Int(tag) & (hints.count - 1)] = (tag, hint) }

    private static func tag(ofIndex key: ByteView) -> UInt32 { key.loadBigEndian(0, as: UInt32.self) }

    private static func tag(ofTerm key: ByteView) -> UInt32 {
        UInt32(truncatingIfNeeded: Checksum.xxh3(key.prefix(min(key.count, prefixLength))))
    }
}
