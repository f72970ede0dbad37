// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Consecutive records of a commit log, in memory.
///
/// Direct I/O needs aligned memory. So a large buffer begins its records at the same offset in a block as the file does, and
/// their whole blocks are written without a copy. Growth or a new segment can spoil that for one batch, which costs only the copy.
struct RecordBuffer: ~Copyable {
    private static let blockSize: Int = 4096
    private static let alignedCapacityMin: Int = 32 << 10

    private static let deferredSizeMin: Int = 256 << 10

    private var writer: ByteWriter = ByteWriter(capacity: RecordBuffer.blockSize)
    /// The unused bytes before the first record.
    private var padding: Int = 0
    /// What the padding has left of a block. It stays free, so that the buffer's growth does not depend on its address.
    private var slack: Int = 0

    /// The large records that have only their room so far, and where that begins.
    private var deferred: [(start: Int, payload: ByteView, owner: AnyObject, salt: UInt64, offset: Int, durable: Int)] = []

    /// Call `complete` first.
    var view: ByteView { writer.view.dropFirst(padding) }
    var count: Int { writer.count - padding }
    var capacity: Int { writer.capacity }

    /// Appends a record that will stand at `offset` of its segment.
    ///
    /// - Parameter owner: what keeps the payload unchanged and in place, if anything does. A large one is copied only by `complete`.
    mutating func append(_ payload: ByteView, owner: AnyObject? = nil, salt: UInt64, offset: Int, durable: Int) {
        if writer.count == 0, max(writer.capacity, payload.count) >= Self.alignedCapacityMin {
            writer.reserve(Self.blockSize + RecordLogFormat.recordOverhead + payload.count)
            padding = (offset &- Int(bitPattern: writer.view.base)) & (Self.blockSize - 1)
            slack = Self.blockSize - padding
            writer.append(upTo: padding) { $0.count }
        }
        writer.reserve(slack + RecordLogFormat.recordOverhead + payload.count)
        guard payload.count >= Self.deferredSizeMin, let owner else {
            return RecordLogFormat.appendRecord(payload, salt: salt, offset: offset, durable: durable, to: &writer)
        }
        deferred.append((writer.count, payload, owner, salt, offset, durable))
        writer.append(upTo: RecordLogFormat.recordOverhead + payload.count) { $0.count }
    }

    /// Writes the deferred records into their room.
    mutating func complete() {
        guard !deferred.isEmpty else { return }
        let end: Int = writer.count
        for record in exchange(&deferred, with: []) {
            // The writer keeps the bytes behind its end.
            writer.truncate(to: record.start)
            RecordLogFormat.appendRecord(
                record.payload,
                salt: record.salt,
                offset: record.offset,
                durable: record.durable,
                to: &writer
            )
            extendLifetime(record.owner)
            writer.append(upTo: end - writer.count) { $0.count }
        }
    }

    /// Forgets the records, and frees the memory if it is more than `limit` bytes.
    mutating func removeAll(keepingAtMost limit: Int) {
        (padding, slack) = (0, 0)
        if !deferred.isEmpty { deferred = [] }
        if capacity > limit { writer = ByteWriter(capacity: Self.blockSize) } else { writer.removeAll() }
    }
}
