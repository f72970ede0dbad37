// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// The bytes of a document connection that have arrived, and have not been decoded yet.
struct MessageBuffer {
    /// An empty buffer keeps this much memory, since there may be thousands of idle connections.
    private static let keptCapacity: Int = 4 << 10

    private var bytes: [UInt8] = []
    /// Where the next message begins.
    private var start: Int = 0

    var count: Int { bytes.count - start }

    mutating func append(_ more: ByteView) {
        // A client that keeps sending never lets the buffer run empty.
        if start > count { compact() }
        bytes.append(contentsOf: more.buffer)
    }

    /// Makes room for a whole message, so that it is not copied as it grows.
    mutating func reserve(forMessageOf length: Int) {
        compact()
        // Its last read may bring the start of the next message.
        bytes.reserveCapacity(length + min(length / 4, 512 << 10))
    }

    /// Frees the room for the part of a message that has not arrived, if that is worth a copy of the rest.
    mutating func shrink() { if count < bytes.capacity / 2 { (bytes, start) = (withView { $0.array }, 0) } }

    func withView<Output, Failure: Error>(_ body: (ByteView) throws(Failure) -> Output) throws(Failure) -> Output {
        try bytes.withView { (view) throws(Failure) in try body(view.dropFirst(start)) }
    }

    mutating func removeFirst(_ length: Int) {
        start += length
        if count == 0 {
            bytes.removeAll(keepingCapacity: bytes.capacity <= Self.keptCapacity)
            start = 0
        } else if length > max(count, Self.keptCapacity) {
            // A short rest must not keep the memory of a long message.
            bytes = Array(bytes[start...])
            start = 0
        }
    }

    private mutating func compact() { if start > 0 { bytes.removeFirst(exchange(&start, with: 0)) } }
}
