// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage
import Synchronization

/// A journal of writes that an operator should know of.
package struct WriteJournalStatus: Sendable {
    /// In bytes.
    package let size: Int
    let isFull: Bool
    /// Why coordinators refuse the writes that it cannot omit; nil if they refuse none.
    package let refusal: String?
}

/// Stores the writes that a node acknowledges while it may have missed a `TRUNCATE` or `DROP`.
///
/// A node that is cut off from the voters of the metadata log still takes writes. If the others truncate a table meanwhile, it
/// later applies that to all its rows, and would lose the *late writes*: those that it acknowledged after the `TRUNCATE`.
/// A *lease* (`SchemaLease`) is the voters' assurance that it has missed nothing. Without one, it records each write here, with its
/// time of arrival. With the next lease, `LateWrites` *replays* the late ones into the new table, and the files are deleted.
/// Only plain CQL tables are covered (`takesLateWrites`). The coordinator records a write, and sends a copy to a neighbor's journal
/// unless it is an increment. If the disk fails or is slow, a peer with a lease may vouch for the write instead.
///
/// An outage may outlast the disk. So `JournalCompaction` removes overwritten writes, and a journal that is still full omits
/// the writes in a *gap*: a table and a span of time, whose late writes the replicas will copy from their old rows, by timestamps.
/// It still records the writes that no confirmed gap covers, such as backdated ones. Increments cannot be copied from old rows,
/// and are added up instead. `Mode` lists these stages.
///
/// Invariants:
/// 1. `append` reports success only when the entry is synced, or when `JournalGaps` has confirmed a gap that covers it.
/// 2. Each file defines a table before its first write to it, so it can be replayed alone, and after the table is gone.
/// 3. Only the last file can be open. The closed ones belong to at most one replay or compaction at a time.
/// 4. A file is deleted only after its replay, or when its replacements are durable under new numbers. So a crash may repeat a
///    write, which is harmless because it keeps its timestamp, but loses none. Increments are replayed as totals, and count once.
/// 5. A replay begins only with a lease and the latest schema, which says when each missed change happened.
///
/// The format is in docs/internals/formats/node.md.
final class WriteJournal: @unchecked Sendable {  // Owner: the member's control executor.
    /// What the free space lets the journal do with a new write. `fullAt` is its smallest size in bytes since it became full.
    private enum Mode {
        case recording
        /// Writes in a gap are left out, and increments are added up. The remaining writes are still recorded.
        case omitting(fullAt: Int)
        /// Coordinators refuse the writes that no gap can cover.
        case refusing(fullAt: Int)

        var fullAt: Int? {
            switch self {
            case .recording: nil
            case .omitting(let size), .refusing(let size): size
            }
        }
    }

    /// Who has the closed files. A failed replay keeps them during its `retryDelay`.
    private enum Activity { case idle, replaying, compacting }

    /// A record with this time holds a table's definition.
    static let definitionTime: Int64 = 0
    /// A file is closed beyond so many bytes. A replay reads one whole file into memory.
    private static let segmentSize: Int = 4 << 20
    /// After a failed replay, in nanoseconds.
    static let retryDelay: UInt64 = 5_000_000_000
    /// Beyond so many bytes of memory, `totals` is replaced by an empty one, whose totals add to the earlier ones.
    private static let totalsSizeMax: Int = 32 << 20
    /// A total covers a counter's increments of at least so many microseconds. With less, most totals would have only one.
    private static let shortestPeriod: Int64 = 60_000_000
    private static let prefix: String = "writes-"
    /// A start or a short pause leaves a journal for fewer seconds than these, which is not reported.
    private static let quietSeconds: Int = 10
    /// A journal that refuses writes does not grow, but rows expire. So it is compacted after a pause of these seconds.
    private static let fullPauseSeconds: Int = 20

    /// Nil while there is nothing to report. On any thread.
    let status: Mutex<WriteJournalStatus?> = Mutex(nil)
    let gaps: JournalGaps
    /// This node's old rows of truncated tables, from which the writes in gaps are copied.
    let replacedRows: ReplacedRows = ReplacedRows()

    private let environment: Environment
    private let folder: String
    private let account: DiskAccount
    /// The numbers of the files. The open one is the last.
    @MemberOwned private var files: [UInt64]
    @MemberOwned private var lastNumber: UInt64
    @MemberOwned private var writer: RecordLogWriter?
    /// The definitions in the open file, by storage id.
    @MemberOwned private var definitions: [UUID: TableSchema] = [:]
    @MemberOwned private var queue: [(entry: JournalEntry, done: @Sendable (Bool) -> Void)] = []
    /// The bytes of the closed files.
    @MemberOwned private var closedSize: Int = 0
    @MemberOwned private var secondsWithoutLease: Int = 0
    @MemberOwned private var isFailing: Bool = false
    @MemberOwned private var activity: Activity = .idle
    /// `closedSize` after the last compaction.
    @MemberOwned private var compactedSize: Int = 0
    @MemberOwned private var idleSeconds: Int = 0
    @MemberOwned private var mode: Mode = .recording
    /// Adds up the increments from the time when the journal is full until the next lease, so that they can be compacted.
    @MemberOwned private var totals: LateIncrements?
    /// The epoch of the metadata at which the peers were last told that nothing is left to replay.
    @MemberOwned private var replayedEpoch: UInt64?

    init(_ node: Node, folder: String) throws(FileError) {
        environment = node.environment
        account = node.files.diskAccount
        self.folder = folder
        gaps = JournalGaps(node, folder: folder)
        let names = try node.environment.fileSystem.list(folder).filter { $0.hasPrefix(Self.prefix) }
        for name in names where name.hasSuffix(".tmp") { try? node.environment.fileSystem.remove("\(folder)/\(name)") }
        let numbers = names.compactMap { UInt64($0.dropFirst(Self.prefix.count)) }.sorted()
        files = numbers
        lastNumber = numbers.last ?? 0
        for number in numbers { closedSize += size(of: number) }
    }

    var isEmpty: Bool { files.isEmpty && queue.isEmpty && replacedRows.isEmpty }

    /// Whether a missed change could leave anything to replay. Unlike `isEmpty`, it is known right after a start.
    var hasWrites: Bool { !files.isEmpty || !queue.isEmpty || !gaps.all.isEmpty && !replacedRows.isEmpty }

    private var isFull: Bool { mode.fullAt != nil }

    private var isRefusing: Bool { if case .refusing = mode { true } else { false } }

    private var size: Int { closedSize + (writer?.size ?? 0) }

    private var closedFiles: [UInt64] { files.dropLast(writer == nil ? 0 : 1) }

    /// The free bytes above `disk_reserve`. A disk that cannot be measured counts as having room.
    private var room: Int { account.measureSpare() }

    private func nextMode(room: Int) -> Mode {
        // At the size of the remaining room, the journal has taken half of the space. The other half is for the node's rows.
        // One segment is always allowed, so that a full disk can take deletions.
        if size <= max(room, Self.segmentSize) { return .recording }
        // Some writes cannot be omitted, and may take half of the rest. Three segments leave compaction closed files to work on.
        let fullAt = min(mode.fullAt ?? size, size)
        let hasReserve = size - fullAt <= max(room, 3 * Self.segmentSize)
        return hasReserve ? .omitting(fullAt: fullAt) : .refusing(fullAt: fullAt)
    }

    private func path(_ number: UInt64) -> String { "\(folder)/\(Self.prefix)\(number)" }

    private func size(of number: UInt64) -> Int {
        guard case .file(let size)? = try? environment.fileSystem.kind(path(number)) else { return 0 }
        return size
    }

    /// Call it once a second.
    func tick(_ member: any JournalContext) {
        secondsWithoutLease = member.coordinator.lacksLease ? secondsWithoutLease + 1 : 0
        idleSeconds = activity == .idle ? idleSeconds + 1 : 0
        updateStatus(member)
        gaps.tick(member)
    }

    private func updateStatus(_ member: any JournalContext) {
        let old = status.withLock { $0 }
        guard !files.isEmpty else {
            if old != nil { LogLevel.info.write("The journal of writes is no longer needed, and was deleted", to: member.notice) }
            mode = .recording
            return status.withLock { $0 = nil }
        }
        compactIfDue(member)
        mode = nextMode(room: room)
        guard old != nil || isFull || secondsWithoutLease >= Self.quietSeconds else { return }
        let refusal =
            "the journal of writes that this node keeps while it is cut off from the cluster's voters is full: its \(size >> 20) MiB"
            + " exceed the free space above disk_reserve; use another node, reconnect this one, or free disk space"
            + "; see 'The write journal' in docs/troubleshooting.md"
        if old == nil { member.notice("Writes are kept in a journal in \(folder) until this node reaches the cluster's voters") }
        if isRefusing, old?.refusal == nil { member.notice("Increments and backdated writes are refused, because \(refusal)") }
        status.withLock { $0 = WriteJournalStatus(size: size, isFull: isFull, refusal: isRefusing ? refusal : nil) }
    }

    /// `done` is told whether the entry is durable or in a confirmed gap. Entries that come together share a sync.
    func append(_ entry: JournalEntry, _ member: any JournalContext, done: @escaping @Sendable (Bool) -> Void) {
        var entry = entry
        if entry.isCounter, totals != nil || isFull {
            // Increments are never omitted. But a total may span a TRUNCATE, and the gap lets the nodes warn of that.
            _ = gaps.cover(entry, member)
            // Totals begin in a new file.
            if totals == nil { close() }
            if totals?.size ?? .max > Self.totalsSizeMax {
                totals = LateIncrements(host: member.id.uuid, era: environment.random.next(), shortestPeriod: Self.shortestPeriod)
            }
            guard let counted = try? totals?.counted(entry.mutation, arrival: entry.arrival) else { return done(false) }
            entry.mutation = counted
        } else if isFull, gaps.cover(entry, member) {
            return done(true)
        } else if isRefusing, room < account.deletionReserve {
            // Some peer has failed to store the gap for a long time.
            return done(false)
        }
        queue.append((entry, done))
        if queue.count == 1 { member.control.execute { [self] in writeQueue(member) } }
    }

    private func writeQueue(_ member: any JournalContext) {
        let batch = queue
        queue = []
        do throws(FileError) {
            if !member.isStopped { try write(batch.map(\.entry)) }
            isFailing = member.isStopped
        } catch {
            if !isFailing { member.notice("The journal of writes fails, so writes need a peer that reaches the voters: \(error)") }
            isFailing = true
            close()
        }
        if writer == nil, !member.isStopped { updateStatus(member) }
        for (_, done) in batch { done(!isFailing) }
    }

    private func write(_ entries: [JournalEntry]) throws(FileError) {
        let log = try openFile()
        for entry in entries {
            for table in entry.tables where definitions.updateValue(table, forKey: table.storageID) !== table {
                try log.append { record in
                    record.appendBigEndian(Self.definitionTime)
                    table.encode(to: &record)
                }
            }
            try log.append(time: entry.arrival, entry.mutation)
        }
        try log.sync()
        if log.size > Self.segmentSize { close() }
    }

    private func openFile() throws(FileError) -> RecordLogWriter {
        if let writer { return writer }
        let number = lastNumber + 1
        invariant(definitions.isEmpty, "invariant 2: a new file must define its tables again")
        invariant(!files.contains(number), "invariant 4: a file's number is in use")
        // An earlier attempt may have failed.
        try? environment.fileSystem.remove(path(number) + ".tmp")
        let log = try RecordLogWriter.create(path(number), .hints, number: number, environment) { _ in }
        lastNumber = number
        files.append(number)
        writer = log
        return log
    }

    func close() {
        guard let log = writer.take() else { return }
        log.close()
        closedSize += files.last.map(size(of:)) ?? 0
        definitions = [:]
    }

    /// Hands on the late writes and deletes the files, if the node has a lease.
    func replay(_ member: any JournalContext) {
        guard !member.coordinator.lacksLease, member.adoption.epoch == member.metadata.epoch else { return }
        gaps.review(member)
        // Increments must not follow totals in a file, since their replay would overlook the deletions among those.
        if totals.take() != nil { close() }
        guard !isEmpty else {
            if exchange(&replayedEpoch, with: member.adoption.epoch) != member.adoption.epoch { member.announceReplay() }
            return
        }
        let late = LateWrites(coordinator: member.coordinator, schema: member.node.schema)
        replacedRows.copy(by: late, member)
        guard activity == .idle else { return }
        if closedFiles.isEmpty { close() }
        guard let number = closedFiles.first else { return }
        activity = .replaying
        late.replay(path(number), number: number) { [self] failure in
            member.control.execute { [self] in
                guard !member.isStopped else { return }
                if let failure {
                    member.notice("Cannot replay the writes in \(path(number)); will retry: \(failure)")
                    member.control.schedule(after: Self.retryDelay) { [self] in activity = .idle }
                    return
                }
                // A file that stays is replayed after the next start, with the same timestamps.
                replace([number], with: [])
                compactedSize = 0
                updateStatus(member)
                activity = .idle
                member.replayWaits.update(member)
                replay(member)
            }
        }
    }
}

extension WriteJournal {
    /// A new file, and the digit of the hash by which its rows were split off; nil if it needs no further step.
    private typealias Written = (number: UInt64, digit: Int?)

    /// Compacts when the journal has doubled, and sooner if space is short.
    private func compactIfDue(_ member: any JournalContext) {
        guard activity == .idle, closedSize > Self.segmentSize, member.coordinator.lacksLease, case let room = room, room > 0 else {
            return
        }
        let hasGrown = closedSize - compactedSize > max(Self.segmentSize, min(compactedSize, room / 4))
        guard hasGrown || isRefusing && idleSeconds >= Self.fullPauseSeconds else { return }
        activity = .compacting
        idleSeconds = 0
        compactedSize = closedSize
        compact([JournalCompaction.Group(files: closedFiles)], member)
    }

    /// Rewrites the next batch of the last group. A crash may leave writes twice, which changes no replay.
    private func compact(_ groups: [JournalCompaction.Group], _ member: any JournalContext) {
        assert(activity == .compacting, "invariant 3: a compaction has lost the closed files")
        guard let group = groups.last, member.coordinator.lacksLease else {
            activity = .idle
            return updateStatus(member)
        }
        var total = 0
        let batch = Array(
            group.files.prefix { number in
                total += size(of: number)
                return number == group.files.first || total <= JournalCompaction.batchSize
            }
        )
        let isWhole = batch == group.files && group.parts.isEmpty
        // Appends go on meanwhile, so the numbers of all possible outputs are reserved now.
        let firstNumber = lastNumber + 1
        lastNumber += UInt64(batch.count + JournalCompaction.fanOut)
        environment.reading.execute { [self] in
            let now = environment.expiryClock.finalSeconds
            var step = JournalCompaction(group: group, isWhole: isWhole, now: now)
            let result = Result { try rewrite(batch, by: &step, numberedFrom: firstNumber) }
            member.control.execute { [self, step] in
                guard !member.isStopped else { return }
                var rest = step.group
                rest.files.removeFirst(batch.count)
                switch result {
                case .failure(let error): member.notice("Cannot compact the journal of writes: \(error)")
                case .success(let written):
                    replace(batch, with: written.map(\.number))
                    for case (let number, let digit?) in written { rest.parts[digit, default: []].append(number) }
                }
                compact(groups.dropLast() + (rest.files.isEmpty ? rest.subgroups : [rest]), member)
            }
        }
    }

    private func replace(_ old: [UInt64], with new: [UInt64]) {
        assert(activity != .idle, "invariant 3: only a replay or a compaction removes files")
        invariant(writer == nil || !old.contains { $0 == files.last }, "invariant 3: the open file must stay")
        invariant(!new.contains(where: files.contains), "invariant 4: a file's number is in use")
        let change = new.map(size(of:)).reduce(0, +) - old.map(size(of:)).reduce(0, +)
        closedSize += change
        compactedSize = max(compactedSize + change, 0)
        files = new + files.filter { !old.contains($0) }
        for number in old { try? environment.fileSystem.remove(path(number)) }
    }

    /// Writes the new files durably, or none. On any thread.
    private func rewrite(_ batch: [UInt64], by step: inout JournalCompaction, numberedFrom first: UInt64) throws -> [Written] {
        let inputs = try batch.map { number in
            let (records, damage) = KeptHint.read(environment.fileSystem, path(number), number)
            if let damage { throw damage }
            return records
        }
        return try zip(first..., step.outputs(of: inputs)).map { number, output in
            do throws(FileError) {
                try RecordLogWriter.create(path(number), .hints, number: number, environment) { (log) throws(FileError) in
                    for (time, body) in output.records { try log.append(time: time, body) }
                }.close()
            } catch {
                for name in (first...number).map(path) + [path(number) + ".tmp"] { try? environment.fileSystem.remove(name) }
                throw error
            }
            return (number, output.digit)
        }
    }
}

extension RecordLogWriter {
    fileprivate func append(time: Int64, _ body: [UInt8]) throws(FileError) {
        try append { record in
            record.appendBigEndian(time)
            record.append(body)
        }
    }
}

extension ClusterMember {
    /// On any thread.
    package var journalStatus: WriteJournalStatus? { journal.status.withLock { $0 } }
}
