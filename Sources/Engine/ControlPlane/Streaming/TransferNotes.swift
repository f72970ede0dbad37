// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage
import Synchronization

/// What is done of the transfers that bring rows to this node: kept in a file, so that they go on from there after a restart.
///
///     DATA/transfer: `TransferRecord`, as a `CheckedFile`
///
/// A range counts as done in the file when all that was written for it is durable. That is enough: whoever gets ranges gets
/// their writes, too, and one that it misses has been acknowledged by one old owner more.
final class TransferNotes: Sendable {
    private struct State {
        var record = TransferRecord()
        var savedAt: UInt64 = 0
        var isSaving = false
        /// Whether the file could be written the last time.
        var isKept = true
        /// Who waits for the file to say that a task has begun.
        var waiting: [(task: TransferRecord.Task, body: @Sendable (Bool) -> Void)] = []
    }

    /// Between two times that the file is written, in nanoseconds.
    private static let pace: UInt64 = 1_000_000_000

    private let node: Node
    /// Writes the file.
    private let control: any Executor
    private let file: CheckedFile
    private let state: Mutex<State>
    /// Whether all is known that was noted before this process: else what isn't noted may have been done all the same.
    let isComplete: Bool

    /// Begins with what was kept.
    ///
    /// - Parameter notice: told if that can't be read: then everything is transferred anew.
    init(_ node: Node, control: any Executor, notice: (String) -> Void) {
        self.node = node
        self.control = control
        file = CheckedFile("\(node.options.dataDirectory)/transfer", node.environment.fileSystem)
        var state = State()
        let failure = file.read { (reader: inout ByteReader) throws(MalformedBytes) in
            state.record = try TransferRecord(from: &reader)
        }
        if let failure { notice("\(failure): streaming to this node starts over") }
        isComplete = failure == nil
        self.state = Mutex(state)
    }

    /// What was done.
    var record: TransferRecord { state.withLock { $0.record } }

    /// What is done of a task from now on, and was before.
    func begin(_ task: TransferRecord.Task) -> TaskNotes {
        let isNew = state.withLock { state in
            guard !state.record.has(task) else { return false }
            state.record.begin(task)
            return true
        }
        if isNew { saveNow() }
        return TaskNotes(notes: self, task: task)
    }

    /// Notes that a task has begun; `done` is called on the control executor when the file says so, with false if it can't be
    /// written.
    func begin(_ task: TransferRecord.Task, done: @escaping @Sendable (Bool) -> Void) {
        state.withLock { state in
            state.record.begin(task)
            state.waiting.append((task, done))
        }
        saveNow()
    }

    /// Forgets all but some tasks. On the control executor.
    func keepOnly(_ isKept: (TransferRecord.Task) -> Bool) { change { $0.keepOnly(isKept) } }

    /// Rows were taken out that a rebuild may have brought before it was cut off: it has to bring them once more.
    func restartRebuilds() { change { $0.restartRebuilds() } }

    /// Rows have other owners now. Where this node isn't one of them, it will miss what is written from now on.
    func keepRebuilt(in view: ClusterView) { change { $0.keepRebuilt { view.rangesWritten(of: $0) ?? [] } } }

    private func change(_ body: (inout TransferRecord) -> Void) {
        let isOutdated = state.withLock { state in
            let before = state.record
            body(&state.record)
            // A full disk may have space by now. Else the next process would count what is forgotten.
            return state.record != before || !state.isKept
        }
        // What is being saved is from before.
        if isOutdated { saveNow() }
    }

    fileprivate func note(_ change: (inout TransferRecord) -> Void) {
        state.withLock { change(&$0.record) }
        saveIfDue()
    }

    // MARK: The file

    fileprivate func saveNow() {
        state.withLock { $0.savedAt = 0 }
        saveIfDue()
    }

    private func saveIfDue() {
        let now = node.environment.clock.monotonicNanoseconds()
        let record = state.withLock { state -> TransferRecord? in
            guard !state.isSaving, state.savedAt == 0 || now - state.savedAt >= Self.pace else { return nil }
            state.isSaving = true
            state.savedAt = max(now, 1)
            return state.record
        }
        guard let record else { return }
        node.onEachShard({ shard, finish in shard.store.whenDurable(finish) }, done: { [self] error in
            control.execute { [self] in save(record, isDurable: error == nil) }
        })
    }

    /// What isn't kept is transferred once more after a restart.
    private func save(_ record: TransferRecord, isDurable: Bool) {
        var isKept = false
        if isDurable {
            var contents = ByteWriter(capacity: 1024)
            record.encode(to: &contents)
            isKept = file.write(contents.view) == nil
        }
        let (isOutdated, told) = state.withLock { state -> (Bool, [@Sendable (Bool) -> Void]) in
            state.isSaving = false
            state.isKept = isKept
            let latest = state.record
            // Those whose tasks were given up meanwhile wait for nothing any more.
            let isOver = { (task: TransferRecord.Task) in record.has(task) || !latest.has(task) }
            let told = state.waiting.filter { isOver($0.task) }.map { $0.body }
            state.waiting.removeAll { isOver($0.task) }
            return (state.savedAt == 0, told)
        }
        for body in told { body(isKept) }
        if isOutdated { saveIfDue() }
    }
}

/// What is done of one task.
struct TaskNotes: Sendable {
    fileprivate let notes: TransferNotes
    fileprivate let task: TransferRecord.Task

    /// What is left to be done of a range, in order.
    func rest(of range: TokenRange, _ subject: TransferRecord.Subject) -> [TokenRange] {
        notes.record.rest(of: range, subject, for: task)
    }

    /// The tokens of a range with which no SSTables have come, in order.
    func uncopied(of range: TokenRange, _ subject: TransferRecord.Subject) -> [TokenRange] {
        notes.record.uncopied(of: range, subject, for: task)
    }

    func isCopied(_ range: TokenRange, _ subject: TransferRecord.Subject) -> Bool {
        notes.record.isCopied(range, subject, for: task)
    }

    func noteDone(_ range: TokenRange, of subject: TransferRecord.Subject) {
        notes.note { $0.noteDone(range, of: subject, for: task) }
    }

    /// It was much work, so it is kept at once.
    func noteCopied(_ ranges: [TokenRange], of subject: TransferRecord.Subject) {
        notes.note { $0.noteCopied(ranges, of: subject, for: task) }
        notes.saveNow()
    }
}
