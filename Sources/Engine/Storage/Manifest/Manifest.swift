// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Environment
package import Model
internal import Synchronization

/// Which SSTables of a node are live, and for which tokens, and how its counters count: an append-only log of edits.
///
///     MANIFEST-N    a snapshot of the state at its start, then edits
///     CURRENT       which MANIFEST-N counts, and how much of it was durable when that was written
///
/// Opening writes a new snapshot, as does a log that has grown. Edits are rare (a flush, a
/// compaction, a drop) and durable when `append` returns; those that come while the disk works share
/// the next sync. Safe to use from any thread; it waits for the disk, so never call it on a shard's
/// executor while it serves. The file format is specified in docs/internals/formats/node.md.
package final class Manifest: @unchecked Sendable {  // State: `lock`.
    package let directory: String
    /// Where the manifest that was opened had a torn tail, for the log; nil if it was whole.
    package let tornTail: CommitLogReplay.TornTail?
    /// The files whose removal the manifest recorded when it was opened, with the storage ids of their tables.
    package let retiredFiles: [UInt64: UUID]
    private let environment: Environment
    private let rewriteSize: Int
    private let lock = Lock()
    private var state: ManifestState
    /// A copy of the state's marks, for shards, which must not wait for `lock`.
    private let publishedMarks: Mutex<[UUID: RepairMarks]>
    private var log: RecordLogWriter?
    private var number: UInt64
    private var snapshotEnd = 0
    /// The greatest number that a manifest was begun with: the next gets a greater one.
    private var lastNumber: UInt64
    private var failure: StorageError?
    private var isClosed: Bool = false
    /// The edits that the next write takes.
    private var nextGroup = EditGroup()
    /// Whether somebody writes edits: he has `log` for himself then, without the lock.
    private var isWriting = false

    /// Edits that become durable together.
    private final class EditGroup {
        /// What happens together, a record each.
        var records: [[ManifestEdit]] = []
        /// Which files each record has made dead; nil until they are durable, or have failed.
        var outcome: Result<[Set<UInt64>], StorageError>?
    }

    /// Opens the manifest in `directory`, which is made if need be, and writes a fresh snapshot.
    /// A log whose edits take more than `rewriteSize` bytes is replaced by a snapshot.
    ///
    /// - Parameter diskFull: why nothing can be written now. The snapshot is then left to `recover` or the first edit.
    package init(
        directory: String,
        environment: Environment,
        rewriteSize: Int = 4 << 20,
        diskFull: FileError? = nil
    ) throws(StorageError) {
        self.directory = directory
        self.environment = environment
        self.rewriteSize = rewriteSize
        let store = ManifestStore(directory: directory, fileSystem: environment.fileSystem)
        let loaded = try store.load()
        state = loaded.state
        publishedMarks = Mutex(loaded.state.marks)
        number = loaded.number
        lastNumber = loaded.number
        tornTail = loaded.tornTail
        // Without a new snapshot the last edits may not be durable, so they prove nothing.
        retiredFiles = diskFull == nil ? loaded.retiredFiles : [:]
        if let diskFull, loaded.number > 0 {
            failure = .manifestFailed(diskFull)
            return
        }
        do throws(FileError) {
            try rewrite()
        } catch {
            throw .file(error)
        }
    }

    // MARK: Reading

    /// The live files of a table, lowest number first.
    package func liveFiles(of table: UUID) -> [LiveFile] {
        lock.withLock { state.liveFiles(of: table) }.sorted { $0.number < $1.number }
    }

    /// All live files, lowest number first.
    package var allLiveFiles: [LiveFile] {
        lock.withLock { Array(state.files.values) }.sorted { $0.number < $1.number }
    }

    /// In which eras this node counts, by the storage id of the table; none for tables of which nothing was lost.
    package var eras: [UUID: CounterEras] { lock.withLock { state.eras } }

    /// What repairs have proven of a table. It never waits for the disk.
    package func marks(of table: UUID) -> RepairMarks { publishedMarks.withLock { $0[table] } ?? RepairMarks() }

    /// The storage ids of the tables with marks.
    package var markedTables: [UUID] { publishedMarks.withLock { $0.keys.sorted() } }

    /// Why edits are refused; nil while it works.
    package var failed: StorageError? { lock.withLock { failure } }

    /// How many callers of `append` wait for others to be done with the disk.
    package var waitingCount: Int { lock.withLock { nextGroup.records.count } }

    // MARK: Changing

    var nextFileNumber: UInt64 { lock.withLock { state.nextFile } }

    /// A number for a new file or era, greater than all before it. It may be given again after a restart if
    /// the file never became live, or the era never began.
    package func takeFileNumber() -> UInt64 {
        lock.withLock {
            let number = state.nextFile
            invariant(number < .max, "out of file numbers")
            state.nextFile = number + 1
            return number
        }
    }

    /// Voids all proofs at a start that has found rows missing. They stay void in this process even if the disk takes no edit.
    package func voidAllProofs() {
        let edits = lock.withLock {
            let edits = state.marks.keys.sorted().map { ManifestEdit.voidProofs(table: $0, upTo: state.nextFile) }
            _ = state.apply(edits)
            publishMarks()
            return edits
        }
        if !edits.isEmpty, failed == nil { _ = try? append(edits) }
    }

    /// Called with the lock held.
    private func publishMarks() { publishedMarks.withLock { $0 = state.marks } }

    /// Makes the edits happen together, durably.
    ///
    /// - Returns: the files that were live and are not any more: nobody will ask for them after a
    ///   restart, so they may be removed.
    /// - Throws: `.manifestFailed` when writing fails. Then it is not known whether the edits are durable: files
    ///   that they name must stay, and later edits are refused until a new manifest without these has been begun.
    ///   `.manifestClosed` after `close`.
    @discardableResult
    package func append(_ edits: [ManifestEdit]) throws(StorageError) -> Set<UInt64> {
        lock.lock()
        defer { lock.unlock() }
        let group = nextGroup
        let index = group.records.count
        group.records.append(edits)
        while isWriting, group.outcome == nil { lock.wait() }
        // The first for whom the disk is free writes what all have who wait.
        let outcome = group.outcome ?? writeNext()
        return try outcome.get()[index]
    }

    /// Writes the next group and tells those who wait for it. Called with the lock held.
    private func writeNext() -> Result<[Set<UInt64>], StorageError> {
        let group = nextGroup
        nextGroup = EditGroup()
        let outcome = Result { () throws(StorageError) in try write(group.records) }
        group.outcome = outcome
        lock.broadcast()
        return outcome
    }

    /// Makes records durable with one sync, and returns the files that each of them makes dead. Called with the lock held.
    private func write(_ records: [[ManifestEdit]]) throws(StorageError) -> [Set<UInt64>] {
        try recoverLocked()
        guard let log else { throw .manifestClosed }
        do throws(FileError) {
            try whileUnlocked { () throws(FileError) in
                for edits in records { try log.append { writer in for edit in edits { edit.append(to: &writer) } } }
                try log.sync()
                // Else damage to the last edit would look like a power loss, and a start would remove the files that it names.
                try log.appendSeal()
            }
        } catch {
            failure = .manifestFailed(error)
            throw .manifestFailed(error)
        }
        let dead = records.map { state.apply($0) }
        publishMarks()
        if log.size - snapshotEnd > rewriteSize {
            do throws(FileError) {
                try rewrite()
            } catch {
                // These edits are durable. Which manifest counts isn't known, so later ones are refused.
                failure = .manifestFailed(error)
            }
        }
        return dead
    }

    /// Lets others have the lock while the disk works. None of them touches the log meanwhile: who would wants to write or close
    /// it, and waits, or goes on after a failure, of which there is none while somebody writes.
    private func whileUnlocked(_ body: () throws(FileError) -> Void) throws(FileError) {
        isWriting = true
        lock.unlock()
        defer {
            lock.lock()
            isWriting = false
        }
        try body()
    }

    /// Tries to go on after a failed write.
    ///
    /// - Throws: why edits are refused.
    package func recover() throws(StorageError) {
        lock.lock()
        defer { lock.unlock() }
        try recoverLocked()
        // The numbers of new files are the next process's to give: one of ours could take the place of a live one.
        if log == nil { throw .manifestClosed }
    }

    /// A new manifest without the edit whose fate is unknown settles that it didn't happen. Called with the
    /// lock held.
    private func recoverLocked() throws(StorageError) {
        guard let failure else { return }
        guard !isClosed else { throw failure }
        do throws(FileError) {
            try rewrite()
            self.failure = nil
        } catch {
            throw .manifestFailed(error)
        }
    }

    /// Closes the log, with its last seal on the disk; later edits are refused. What fails here does no harm.
    package func close() {
        lock.withLock {
            while isWriting { lock.wait() }
            if failure == nil { try? log?.sync() }
            log?.close()
            log = nil
            isClosed = true
        }
    }

    /// Replaces the log by one that begins with a snapshot. Called with the lock held or before the
    /// object is shared.
    private func rewrite() throws(FileError) {
        let store = ManifestStore(directory: directory, fileSystem: environment.fileSystem)
        let header = RecordLogFormat.Header(
            kind: .manifest,
            segment: lastNumber + 1,
            salt: environment.random.next(),
            startsRun: true
        )
        lastNumber = header.segment
        let next = try store.writeSnapshot(state, header)
        log?.close()
        log = next
        number = header.segment
        snapshotEnd = next.size
        store.removeOthers(than: number)
    }
}
