// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// The bytes of a document connection that have arrived, and have not been decoded yet.
struct MessageBuffer {
    /// An empty buffer keeps this much memory, since there may be thousands of idle connections.
    private static let keptCapacity: Int = 4 << 10

    /// A copy of the buffer shares it, and either moves to another before it writes.
    private final class Storage: @unchecked Sendable {  // Owner: the buffer that has the only reference; else it is only read.
        var bytes: ByteWriter

        init(capacity: Int) { bytes = ByteWriter(capacity: capacity) }
    }

    private var storage: Storage = Storage(capacity: 0)
    /// Where the next message begins.
    private var start: Int = 0

    var count: Int { storage.bytes.count - start }

    mutating func append(_ more: ByteView) {
        // A client that keeps sending never lets the buffer run empty.
        if start > count || !isKnownUniquelyReferenced(&storage) { compact() }
        storage.bytes.append(more)
    }

    /// Makes room for a whole message, so that it is not copied as it grows.
    mutating func reserve(forMessageOf length: Int) {
        compact()
        // Its last read may bring the start of the next message.
        let capacity: Int = length + min(length / 4, 512 << 10)
        if storage.bytes.capacity < capacity { move(toCapacity: capacity) }
    }

    /// Frees the room for the part of a message that has not arrived, if that is worth a copy of the rest.
    mutating func shrink() { if count < storage.bytes.capacity / 2 { move(toCapacity: count) } }

    func withView<Output, Failure: Error>(_ body: (ByteView) throws(Failure) -> Output) throws(Failure) -> Output {
        defer { extendLifetime(storage) }
        return try body(storage.bytes.view.dropFirst(start))
    }

    mutating func removeFirst(_ length: Int) {
        start += length
        if count == 0, storage.bytes.capacity <= Self.keptCapacity {
            compact()
        } else if count == 0 || length > max(count, Self.keptCapacity) {
            // A short rest must not keep the memory of a long message.
            move(toCapacity: count)
        }
    }

    private mutating func compact() {
        guard isKnownUniquelyReferenced(&storage) else { return move(toCapacity: count) }
        if start > 0 { storage.bytes.removeFirst(exchange(&start, with: 0)) }
    }

    private mutating func move(toCapacity capacity: Int) {
        let new: Storage = Storage(capacity: capacity)
        withView { new.bytes.append($0) }
        (storage, start) = (new, 0)
    }
}
