// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node
internal import Storage
internal import Synchronization

/// The rest of a result, between `getMore` commands.
final class Cursor: @unchecked Sendable {  // Owner: the task that took it from the registry.
    /// About the bytes of an operation and its streams.
    private static let overhead: Int = 4 << 10
    /// So much of a command, and of a blocking stage, has no reservation of its own.
    private static let uncountedCommandSize: Int = 16 << 10
    private static let uncountedStageSize: Int = 64 << 10

    /// As replies show it.
    let namespace: String
    let session: UUID?
    let connectionID: Int
    let operation: Operation
    /// The read whose permissions each `getMore` checks again; nil if there is nothing to check.
    let opener: Invocation?
    var timesOut: Bool = true
    /// Set if it follows a change stream, whose batches end where the known events do.
    let changes: ChangeStream?
    /// Set if it is tailable.
    var tail: TailScan?
    /// Whether the last read has found that a tailable cursor has nothing new.
    private var isDrained: Bool = false
    /// Whether a batch has reached `DefaultBatch`, so that the next one probably will.
    private var hasLongBatches: Bool = false
    /// Whether a default batch may end within `buffer`. A scan gives no more than is wanted, and what is left of its page would be
    /// read twice.
    private var isDivisible: Bool = false
    private var stream: (any DocumentStream)?
    private var buffer: ArraySlice<Document> = []
    /// How many more documents a limit allows.
    private var remaining: Int
    private let commandSize: Int
    /// The bytes of the batch that `buffer` is a part of, once it has been idle.
    private var bufferSize: Int?
    /// Of a change stream: the token of the last event that was returned.
    private var lastToken: Value?

    init(_ stream: any DocumentStream, namespace: String, limit: Int = .max, _ invocation: Invocation) {
        self.stream = stream
        changes = type(of: stream) == ChangeStream.self ? unsafeDowncast(stream, to: ChangeStream.self) : nil
        self.namespace = namespace
        remaining = limit
        session = invocation.session
        connectionID = invocation.connection.id
        operation = invocation.operation
        opener = invocation.connection.requiresLogin && !invocation.command.isWrite ? invocation : nil
        commandSize = invocation.arguments.body.size
        stream.enableRewind()
    }

    var isExhausted: Bool { remaining == 0 || ((stream == nil || changes?.isFinished == true) && buffer.isEmpty) }

    /// The `postBatchResumeToken` of a change stream.
    var resumeToken: Value? { buffer.isEmpty ? changes?.token : lastToken }

    /// The `progressMicros` of a change stream that has returned all the events that it has read.
    var progress: Value? { buffer.isEmpty ? changes?.progress : nil }

    /// Drops the documents that were returned, and tells about how many bytes it holds beside its stages and plans.
    func park() -> Int {
        // The next batch sees the writes that come meanwhile.
        for snapshot in operation.scanSnapshots.withLock({ exchange(&$0, with: []) }) { snapshot.end() }
        // The client may replace the documents that did not fit, before it asks for them.
        if stream?.rewind(by: buffer.count) == true {
            buffer = []
        } else if changes == nil, tail == nil, operation.snapshot == nil {
            operation.runtime.note(.staleBatches, if: stream is QueryStream ? !buffer.isEmpty : !(stream is ArrayStream))
        }
        if buffer.isEmpty, let known = (stream as? ArrayStream)?.next(wanted: .max) { (buffer, bufferSize) = (known[...], nil) }
        // A slice keeps its whole array, and a lent document its whole page. Copying only when half is gone keeps many small batches linear.
        if bufferSize == nil || buffer.startIndex >= buffer.count {
            buffer = buffer.map(\.unlent)[...]
            bufferSize = buffer.reduce(0) { $0 + $1.size + 64 }
        }
        let size: Int = (bufferSize ?? 0) + operation.memory.pendingSize.load(ordering: .relaxed) + (changes?.heldSize ?? 0)
        return Self.overhead + commandSize + 8 * min(commandSize, Self.uncountedCommandSize) + size
            + min(size, Self.uncountedStageSize)
    }

    /// Reads ahead, and tells about how many bytes the first `count` documents of that take in a reply.
    @inline(__always)
    func prepare(count: Int, sizeMax: Int) async throws(DocumentError) -> Int {
        if buffer.isEmpty, count > 0, remaining > 0 { try await read(count: count, room: sizeMax) }
        if count == .max, hasLongBatches || buffer.count >= DefaultBatch.countMin {
            // The last page may be a little larger than expected.
            return min(DefaultBatch.size + (64 << 10), sizeMax)
        }
        // A large document must not be copied again for the few bytes behind it.
        return min(buffer.prefix(count).reduce(0) { $0 + $1.size + 8 }, max(1 << 20, (buffer.first?.size ?? 0) + 256))
    }

    @inline(__always)
    private func read(count: Int, room: Int) async throws(DocumentError) {
        try operation.checkDeadline()
        operation.memory.batchRoom.store(room / 2, ordering: .relaxed)
        (buffer, bufferSize) = ([], nil)
        if let batch = try await stream?.next(wanted: min(count, remaining)) { buffer = batch[...] } else { stream = nil }
        isDivisible = buffer.count > count || changes != nil
        isDrained = buffer.isEmpty && tail?.isCaughtUp == true
    }

    /// How many more documents like those that it has would fill a default batch; 0 if they are not worth a read.
    private static func restOfDefaultBatch(count: Int, size: Int) -> Int {
        let fitting = (DefaultBatch.size - size) * count / size
        return max(DefaultBatch.countMin - count, fitting > count / 64 ? fitting : 0)
    }

    /// Appends up to `count` documents, and up to `sizeMax` bytes but at least one, as the elements of an array.
    ///
    /// - Parameter mayShrink: whether the batch ends earlier when memory is short, since another can follow.
    @inline(__always)
    func fill(_ reply: inout DocumentBuilder, count: Int, sizeMax: Int, mayShrink: Bool) async throws(DocumentError) {
        var (added, reserved, lastSize): (Int, Int, Int) = (0, Operation.freeReplySize, 0)
        let isDefault: Bool = count == .max && mayShrink && operation.runtime.quiesce.phase == .serving
        while added < count, remaining > 0 {
            guard let document = buffer.first else {
                // What is read and does not fit would wait in memory for a `getMore` that may never come.
                let room: Int = sizeMax - reply.size
                let isFrugal: Bool = mayShrink && added > 0 && sizeMax < Document.sizeMax
                guard stream != nil, changes == nil, !isFrugal || room >= max(sizeMax / 4, 4 * lastSize) else { return }
                if isDrained { guard added == 0, try await tail?.awaitMore() == true else { return } }
                let wanted: Int = isDefault && added > 0 ? Self.restOfDefaultBatch(count: added, size: reply.size) : count - added
                guard wanted > 0 else { return hasLongBatches = tail == nil }
                try await read(count: wanted, room: room)
                continue
            }
            // As in MongoDB, a computed result may be 16 KiB larger than a stored document.
            guard document.size <= Document.sizeMax + (16 << 10) else {
                throw DocumentError(
                    .objectTooLarge,
                    "a result document has \(document.size) bytes; the limit is \(Document.sizeMax)"
                )
            }
            let size: Int = reply.size + document.size
            guard added == 0 || size <= sizeMax else { return }
            if isDefault, isDivisible, size > DefaultBatch.size, added >= DefaultBatch.countMin { return }
            if size > reserved {
                reserved = max(size, min(2 * reserved, sizeMax))
                if added == 0 || !mayShrink {
                    try await operation.reserveReply(size: reserved)
                } else if !operation.mayGrowReply(to: reserved) {
                    return
                }
            }
            let end = min(reserved, sizeMax, isDefault && isDivisible ? DefaultBatch.size : Document.sizeMax)
            let taken = append(to: &reply, at: added..<added + min(count - added, remaining), upTo: end)
            let last = buffer[buffer.startIndex + taken - 1]
            buffer.removeFirst(taken)
            if changes != nil { lastToken = last["_id"] }
            added += taken
            remaining -= taken
            lastSize = last.size
        }
    }

    /// Appends the buffer's first document, and further ones while the reply stays within `size`. Returns their number.
    ///
    /// This loop counts no references, which would have to wait for each copy to reach the memory.
    private func append(to reply: inout DocumentBuilder, at indices: Range<Int>, upTo size: Int) -> Int {
        buffer.withUnsafeBufferPointer { documents in
            var taken = 0
            repeat {
                if taken + 3 < documents.count { documents[taken + 3].bytes.prefetchStart() }
                reply.append(document: documents[taken].bytes, at: indices.lowerBound + taken)
                taken += 1
            } while taken < min(indices.count, documents.count) && reply.size + documents[taken].bytes.count <= size
            return taken
        }
    }
}
