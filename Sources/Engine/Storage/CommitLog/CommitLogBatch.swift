// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Records that are written together, and who waits for them when they are. Used by the log while it fills and by
/// one background job while it is written, never by both.
final class CommitLogBatch: @unchecked Sendable {  // Owner: the log or its one background job.
    /// A place in the bytes where a new segment begins.
    struct Cut {
        let offset: Int
        let header: RecordLogFormat.Header
    }

    /// What an idle buffer holds on to, in bytes.
    private static let idleCapacity = 64 << 10
    /// And what one of a log that is never idle does: all came into one batch while the disk hung.
    private static let busyCapacity = 8 << 20

    var bytes: RecordBuffer = RecordBuffer()
    var cuts: [Cut] = []
    var waiters = CommitLogWaiters()

    var isEmpty: Bool { bytes.count == 0 }
    /// Whether `shrink` would free memory.
    var isGrown: Bool { bytes.capacity > CommitLogBatch.idleCapacity }

    /// Forgets the records and keeps the memory, unless it is much. Those who wait for them have been taken out.
    func removeAll() {
        invariant(waiters.isEmpty, "a batch is emptied before somebody was told of it")
        bytes.removeAll(keepingAtMost: CommitLogBatch.busyCapacity)
        cuts.removeAll(keepingCapacity: true)
    }

    /// Frees a large buffer whose records are durable, which would take the shard milliseconds.
    func freeIfLarge() { bytes.removeAll(keepingAtMost: CommitLogBatch.busyCapacity) }

    /// Gives memory back that a burst has left, when the log has come to rest.
    func shrink() {
        invariant(isEmpty, "a batch in use cannot shrink")
        bytes.removeAll(keepingAtMost: CommitLogBatch.idleCapacity)
    }
}
