// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Key ranges in one buffer, so that a list allocates nothing per key.
package struct KeyRangeList: Sendable {
    private var buffer: [UInt8] = []
    private var offsets: [(lower: Range<Int>, upper: Range<Int>)] = []

    package init(capacity: Int) {
        buffer.reserveCapacity(48 * capacity)
        offsets.reserveCapacity(capacity)
    }

    package var count: Int { offsets.count }

    package subscript(position: Int) -> KeyBounds { withBounds(at: position) { KeyBounds(lower: $0.array, upper: $1.array) } }

    @inline(__always)
    package func withBounds<R>(at position: Int, _ body: (_ lower: ByteView, _ upper: ByteView) -> R) -> R {
        buffer.withView { body($0[offsets[position].lower], $0[offsets[position].upper]) }
    }

    package func token(at position: Int) -> Token { withBounds(at: position) { lower, _ in Key.token(of: lower) } }

    /// Whether the range was added by `append(row:)`.
    package func isRow(at position: Int) -> Bool { offsets[position].lower.overlaps(offsets[position].upper) }

    package mutating func append(lower: ByteView, upper: ByteView) { offsets.append((buffer.store(lower), buffer.store(upper))) }

    /// Adds the range that holds only this key.
    package mutating func append(row key: ByteView) {
        let lower = buffer.store(key)
        buffer.append(0)
        offsets.append((lower, lower.lowerBound..<buffer.count))
    }
}

extension [UInt8] {
    /// Appends bytes, and returns their offsets.
    mutating func store(_ bytes: ByteView) -> Range<Int> {
        if !bytes.isEmpty { append(contentsOf: bytes.buffer) }
        return count - bytes.count..<count
    }
}
