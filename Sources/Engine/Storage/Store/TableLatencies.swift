// SPDX-License-Identifier: Apache-2.0

internal import Environment
package import Model

/// How long a table's reads and writes in a shard have taken of late.
///
/// One of seven is measured, since to ask the clock takes its part of the time of a small one. Of eight, those would perhaps
/// always be the same of requests that come by turns.
struct TableLatencies {
    /// Which requests of a kind are measured.
    private struct Turns {
        private static let pace = 7

        private var taken = 0
        private var toPass = 0

        /// How many requests there were.
        var count: Int { taken * Turns.pace - toPass }

        /// Whether a request that begins is measured.
        mutating func takesNext() -> Bool {
            guard toPass == 0 else {
                toPass -= 1
                return false
            }
            toPass = Turns.pace - 1
            taken += 1
            return true
        }
    }

    fileprivate var reads = RecentHistogram()
    fileprivate var writes = RecentHistogram()
    fileprivate var sstables = RecentHistogram()
    private var readTurns = Turns()
    private var writeTurns = Turns()
    /// Reads that were begun once more.
    fileprivate var repeatedReads = 0
    /// Writes since the start. A mutation counts once for each of its partitions in this table.
    var partitionWrites: Int = 0
    var sampling: TableSampling = TableSampling()

    /// Since the start.
    var readCount: Int { readTurns.count - repeatedReads }

    fileprivate mutating func takesRead() -> Bool {
        sampling.beginRead()
        return readTurns.takesNext()
    }

    fileprivate mutating func takesWrite() -> Bool { writeTurns.takesNext() }
}

/// A read or write that is being measured.
package struct MeasuredRequest: Sendable {
    fileprivate let table: TableStore
    fileprivate let start: UInt64
}

/// How a table's reads and writes have been in the last five to ten minutes, in one shard or several.
package struct TableTimes: Sendable {
    /// In nanoseconds.
    package private(set) var reads = Histogram()
    package private(set) var writes = Histogram()
    /// How many SSTables a read has looked into.
    package private(set) var sstables = Histogram()
    /// How many there were since the start, measured or not.
    package private(set) var readCount = 0
    package private(set) var writeCount = 0

    package init() {}

    fileprivate init(_ latencies: TableLatencies, at now: UInt64) {
        reads = latencies.reads.counts(at: now)
        writes = latencies.writes.counts(at: now)
        sstables = latencies.sstables.counts(at: now)
        (readCount, writeCount) = (latencies.readCount, latencies.partitionWrites)
    }

    /// Adds what another shard has.
    package mutating func add(_ other: TableTimes) {
        reads.add(other.reads)
        writes.add(other.writes)
        sstables.add(other.sstables)
        readCount += other.readCount
        writeCount += other.writeCount
    }
}

extension ShardStore {
    /// How a table's reads and writes have been. On the executor.
    package func times(of table: TableStore) -> TableTimes {
        TableTimes(table.latencies, at: environment.clock.monotonicNanoseconds())
    }

    /// Goes on counting the reads and writes of a table that is truncated, in what takes its place.
    package func keepTimes(of former: TableStore, in table: TableStore) {
        table.latencies = former.latencies
        table.latencies.sampling = TableSampling()
    }

    /// Begins to measure a read; nil if it isn't one of those that are measured.
    package func beginRead(of table: TableStore?) -> MeasuredRequest? {
        guard let table, table.latencies.takesRead() else { return nil }
        // A read that has waited for the disk begins anew.
        return MeasuredRequest(table: table, start: blocks.waitingSince ?? environment.clock.monotonicNanoseconds())
    }

    /// Notes that a read has its answer.
    package func endRead(_ read: MeasuredRequest?) {
        guard let read else { return }
        let now = environment.clock.monotonicNanoseconds()
        read.table.latencies.reads.note(now - read.start, at: now)
        read.table.latencies.sstables.note(UInt64(read.table.fileCount), at: now)
    }

    /// A read that was begun is begun anew, since a block has to come from the disk: it counts once.
    package func repeatRead(of table: TableStore) {
        table.latencies.repeatedReads += 1
        table.latencies.sampling.repeatRead()
    }

    func beginWrite(to table: TableStore?) -> MeasuredRequest? {
        guard let table, table.latencies.takesWrite() else { return nil }
        return MeasuredRequest(table: table, start: environment.clock.monotonicNanoseconds())
    }

    /// Notes that a write is acknowledged.
    func endWrite(_ write: MeasuredRequest?) {
        guard let write else { return }
        let now = environment.clock.monotonicNanoseconds()
        write.table.latencies.writes.note(now - write.start, at: now)
    }

    /// Ends the measurement of the write that `log` has got last, and for which another shard waits. That one is told at the same
    /// time: if it heard from here, it would hear later than of the writes that aren't measured, and answer its clients twice.
    func watch(_ write: MeasuredRequest, in log: CommitLog) {
        log.watch { [self] error in
            if error == nil { endWrite(write) }
        }
    }

    /// The completion of a write that ends its measurement, if it is measured.
    func measuring(
        _ measured: MeasuredRequest?,
        _ completion: @escaping @Sendable (WriteError?) -> Void
    ) -> @Sendable (WriteError?) -> Void {
        guard let measured else { return completion }
        return { [self] error in
            if error == nil { endWrite(measured) }
            completion(error)
        }
    }
}
