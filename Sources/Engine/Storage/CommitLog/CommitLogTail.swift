// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Where a commit log's next record goes, and how records and segments follow each other there.
struct CommitLogTail {
    /// The current segment; nil in front of the first one of a run.
    private(set) var segment: RecordLogFormat.Header?
    private(set) var nextSegment: UInt64
    private(set) var offset = 0
    /// An offset of the current segment before which all is durable once the filling batch is
    /// written: only batches that were synced come before it.
    private var durable = 0
    /// Of the current segment.
    private(set) var syncCount: Int = 0

    init(nextSegment: UInt64) { self.nextSegment = nextSegment }

    var position: CommitLogPosition {
        CommitLogPosition(segment: segment?.segment ?? nextSegment, offset: offset)
    }

    /// Appends a record to the current segment, if there is one; without payload it is a seal.
    mutating func append(_ payload: ByteView, owner: AnyObject? = nil, to batch: CommitLogBatch) {
        guard let segment else { return }
        batch.bytes.append(payload, owner: owner, salt: segment.salt, offset: offset, durable: durable)
        offset += RecordLogFormat.recordOverhead + payload.count
    }

    /// Ends the current segment with a seal and begins the next one in the filling batch.
    ///
    /// - Returns: the segment that has ended; nil if there was none.
    mutating func roll(salt: UInt64, in batch: CommitLogBatch) -> UInt64? {
        let ended = segment?.segment
        append(.empty, to: batch)
        let header = RecordLogFormat.Header(
            kind: .commitLog,
            segment: nextSegment,
            salt: salt,
            startsRun: ended == nil
        )
        batch.cuts.append(CommitLogBatch.Cut(offset: batch.bytes.count, header: header))
        segment = header
        nextSegment += 1
        syncCount = 0
        offset = RecordLogFormat.headerSize
        durable = offset
        return ended
    }

    /// Has the next record begin a segment of a new run.
    ///
    /// - Returns: the segment that has ended, without a seal; nil if there was none.
    mutating func leaveSegment() -> UInt64? {
        let ended = segment?.segment
        segment = nil
        offset = 0
        durable = 0
        return ended
    }

    /// What is in the log by now will be synced before any later record is written.
    mutating func noteSync() {
        durable = offset
        syncCount += 1
    }
}
