// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Keeps the `count` elements with the least keys.
///
/// Among equal keys the earlier element comes first.
struct TopK<Element> {
    private typealias Entry = (key: [UInt8], element: Element, size: Int)

    let count: Int
    /// Up to twice `count`, so that sorting costs O(log count) for each element.
    private var entries: [Entry] = []
    /// No key from this one on can be among the least.
    private var bound: [UInt8]?
    /// The bytes held.
    private(set) var size = 0

    init(count: Int) { self.count = count }

    private static func precedes(_ a: [UInt8], _ b: [UInt8]) -> Bool { a.withView { a in b.withView { a.compare($0) < 0 } } }

    func admits(_ key: [UInt8]) -> Bool { bound.map { Self.precedes(key, $0) } ?? true }

    mutating func insert(_ element: Element, key: [UInt8], size elementSize: Int) throws {
        // First, so that a stop leaves the element out.
        if entries.count / 2 >= count { try trim() }
        let entrySize = 2 * MemoryLayout<Entry>.stride + key.count + elementSize
        entries.append((key, element, entrySize))
        size += entrySize
    }

    /// Drops the elements that are known not to be among the least.
    mutating func trim() throws {
        try entries.interruptibleSort { Self.precedes($0.key, $1.key) }
        while entries.count > count { size -= entries.removeLast().size }
        if entries.count == count { bound = entries.last?.key }
    }

    mutating func sorted() throws -> [Element] { try sortedWithKeys().map(\.element) }

    mutating func sortedWithKeys() throws -> [(key: [UInt8], element: Element)] {
        try trim()
        return entries.map { ($0.key, $0.element) }
    }
}
