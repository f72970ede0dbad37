// SPDX-License-Identifier: Apache-2.0

/// For how long a batch that isn't being written waits for more writes.
///
/// A sync costs as much for one write as for a hundred. Clients that wait for their writes send the next ones soon
/// after they are told, so the batch that has filled meanwhile is held until all are in it who were served or waited
/// when the last one was done. Then they share one sync, where two halves would take turns. It is held no longer than
/// the last one took, or than a busy shard needs for those whom that one served. With few writers nothing waits. Nor do
/// batches grow where clients don't wait for their answers: in that time fewer writes come than were served.
struct CommitLogWindow {
    /// How many writers the last batch served, and how many waited then.
    private var served = 0
    private var waited = 0
    /// When a batch is held no longer.
    private(set) var end: UInt64 = 0

    /// Below so many, a sync less saves nothing worth a wait.
    static let servedMin = 4
    /// What a busy shard needs for a writer, in nanoseconds: to answer, and to take the next write.
    private static let writerTime: UInt64 = 12_000
    /// The same for a write that reads first, as those of documents do. The shards share this work.
    static let conditionalWriterTime: UInt64 = 140_000
    /// The longest wait, in nanoseconds, however slow the disk is and however many were served.
    static let waitMax: UInt64 = 2_000_000

    /// Notes a round that has served so many writers, after so many nanoseconds, while others wait for the next.
    ///
    /// - Parameter writerTime: how long each of the served needs to come back, if longer than a plain writer.
    mutating func begin(served: Int, waiting: Int, took nanoseconds: UInt64, now: UInt64, writerTime: UInt64 = 0) {
        self.served = served
        waited = waiting
        // Where a batch takes no time, as on the disks of tests, a sync less saves nothing.
        let needed = nanoseconds == 0 ? 0 : UInt64(served) * max(writerTime, CommitLogWindow.writerTime)
        end = now + min(max(nanoseconds, needed), CommitLogWindow.waitMax)
    }

    /// Notes that `count` more waited then.
    mutating func expect(_ count: Int) { waited += count }

    /// Whether a batch for which `waiting` writers wait is held.
    func holds(waiting: Int, now: UInt64) -> Bool {
        served >= CommitLogWindow.servedMin && waiting < served + waited && now < end
    }
}
