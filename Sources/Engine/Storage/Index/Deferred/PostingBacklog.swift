// SPDX-License-Identifier: Apache-2.0

internal import Environment
package import Model

/// Bounds the time that a shard spends on extracting terms while it applies writes.
///
/// What exceeds the credit of a turn is deferred, and extracted off the shard. Scans of an index wait for its deferred rows.
/// A flush does not, since it makes its own postings. Use it on the shard's executor only.
final class PostingBacklog {
    /// The work of one turn, in units of roughly 10 ns.
    fileprivate static let turnCredit: Int = 1 << 20

    fileprivate var credit: Int = PostingBacklog.turnCredit
    /// The storage ids of the tables that may have deferred rows, in the order of their turns.
    fileprivate var tables: [UUID] = []
    fileprivate var isWakeScheduled: Bool = false
    fileprivate var isRunning: Bool = false
    private var serial: Int = 0
    /// Called when the credit runs low or rows were deferred.
    var onDemand: (() -> Void)?

    /// The work that one row may take.
    var rowCredit: Int { min(credit, Self.turnCredit / 4) }

    /// Returns the serial number for a deferred row of a table.
    func enlist(_ table: UUID) -> Int {
        if !tables.contains(table) { tables.append(table) }
        serial += 1
        return serial
    }

    func spend(_ units: Int) {
        credit -= units
        if !isWakeScheduled, credit < Self.turnCredit / 2 || !tables.isEmpty { onDemand?() }
    }
}

extension ShardStore {
    /// How many nanoseconds pass before the backlog looks for memory again.
    private static let backlogPause: UInt64 = 20_000_000

    /// In a later turn, renews the credit and starts on the deferred rows.
    func wakePostingBacklog() {
        // A recovery does not run on the executor.
        guard !postingBacklog.isWakeScheduled, log != nil || pendingReplay != nil else { return }
        postingBacklog.isWakeScheduled = true
        executor.yield { [self] in
            (postingBacklog.isWakeScheduled, postingBacklog.credit) = (false, PostingBacklog.turnCredit)
            if !postingBacklog.isRunning { addDeferredPostings() }
        }
    }

    /// Whether an index still lacks the postings of rows that were written before the first call.
    ///
    /// - Parameter serial: nil in the first call, which sets it.
    package func lacksPostings(of index: UInt32, in storageID: UUID, serial: inout Int?) -> Bool {
        guard !postingBacklog.tables.isEmpty, let memtables = table(storageID: storageID)?.memtables else { return false }
        serial = serial ?? memtables.compactMap { $0.postings?.deferred.lastSerial(of: index) }.max()
        guard let serial, memtables.contains(where: { $0.postings?.deferred.queue.first?.serial ?? .max <= serial }) else {
            return false
        }
        wakePostingBacklog()
        return true
    }

    /// Beyond this, a memtable's flush has to supply its missing postings.
    private func hasRoom(forPostingsIn memtable: Memtable) -> Bool { hasRoom && memtable.byteCount < 2 * options.memtableSpace }

    /// Takes one step, and schedules the next.
    ///
    /// - Parameter current: the batch of the last step, with its table.
    private func addDeferredPostings(_ current: (batch: KeyBatch, table: TableStore)? = nil) {
        postingBacklog.isRunning = !isClosed
        guard !isClosed else { return }
        guard let (batch, table) = current ?? nextBatch() else {
            postingBacklog.isRunning = !postingBacklog.tables.isEmpty
            if postingBacklog.isRunning { executor.schedule(after: Self.backlogPause) { [self] in addDeferredPostings() } }
            return
        }
        guard !batch.isDone, has(table), let memtable = batch.memtable, let postings = memtable.postings,
            table.memtables.contains(where: { $0 === memtable })
        else { return executor.yield { [self] in addDeferredPostings() } }
        // A later batch repeats this one from its start.
        guard hasRoom(forPostingsIn: memtable) else { return executor.yield { [self] in addDeferredPostings() } }
        if batch.needsPass {
            return environment.computing.execute { [self] in
                batch.runPass()
                executor.execute { [self] in
                    if batch.isDone, let postings = batch.memtable?.postings { batch.addStep(to: postings) }
                    addDeferredPostings((batch, table))
                }
            }
        }
        let before: Int = memtable.byteCount
        batch.addStep(to: postings)
        noteGrowth(by: memtable.byteCount - before, isActive: memtable === table.active)
        executor.yield { [self] in addDeferredPostings((batch, table)) }
    }

    /// The tables take turns.
    private func nextBatch() -> (batch: KeyBatch, table: TableStore)? {
        for _ in postingBacklog.tables.indices {
            let id: UUID = postingBacklog.tables.removeFirst()
            guard let table = table(storageID: id) else { continue }
            let lacking: [Memtable] = table.memtables.filter { $0.postings?.deferred.queue.isEmpty == false }
            if !lacking.isEmpty { postingBacklog.tables.append(id) }
            if let memtable = lacking.last(where: hasRoom(forPostingsIn:)) { return (KeyBatch(memtable, of: table), table) }
        }
        return nil
    }
}
