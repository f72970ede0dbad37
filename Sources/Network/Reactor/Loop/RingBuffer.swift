// SPDX-License-Identifier: Apache-2.0

/// A first-in, first-out queue that grows as needed, and moves its elements without counting references.
package struct RingBuffer<Element>: ~Copyable {
    /// An empty queue gives back the memory for more elements.
    private static var keptCapacity: Int { 4096 }

    private var slots: UnsafeMutableBufferPointer<Element> = UnsafeMutableBufferPointer(start: nil, count: 0)
    private var head: Int = 0
    package private(set) var count: Int = 0

    package init() {}

    deinit {
        for index in 0..<count { slots.deinitializeElement(at: (head + index) & (slots.count - 1)) }
        slots.deallocate()
    }

    package var isEmpty: Bool { count == 0 }
    package var first: Element? { isEmpty ? nil : slots[head] }
    package var last: Element? { isEmpty ? nil : slots[slot(count - 1)] }

    package mutating func append(_ element: consuming Element) {
        if count == slots.count { resize(to: max(2 * count, 4)) }
        slots.initializeElement(at: slot(count), to: element)
        count += 1
    }

    /// Moves all elements of `other` to the end.
    package mutating func append(draining other: inout RingBuffer) {
        while let element = other.popFirst() { append(element) }
    }

    package mutating func popFirst() -> Element? {
        guard count > 0 else { return nil }
        let element = slots.moveElement(from: head)
        count -= 1
        // A queue that often runs empty stays within the same few cache lines.
        head = count == 0 ? 0 : slot(1)
        if count == 0, slots.count > Self.keptCapacity { resize(to: Self.keptCapacity) }
        return element
    }

    /// The capacity is a power of two.
    private func slot(_ index: Int) -> Int { (head + index) & (slots.count - 1) }

    private mutating func resize(to capacity: Int) {
        let resized = UnsafeMutableBufferPointer<Element>.allocate(capacity: capacity)
        for index in 0..<count { resized.initializeElement(at: index, to: slots.moveElement(from: slot(index))) }
        slots.deallocate()
        slots = resized
        head = 0
    }
}
