// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

/// What has come of a damaged SSTable.
struct ScrubbedSSTable: Sendable {
    let old: DamagedSSTable
    /// What is in its place; nil if nothing was left.
    let reader: SSTableReader?
    /// Nil if it wasn't live any more: whoever took its place, as another shard does, tells what is lost.
    let report: SSTableSalvage?
    /// In which this node counts since rows are lost.
    let eras: CounterEras
}

/// Writes damaged SSTables of a table anew, one after the other, in steps.
///
/// One that fails stays as it is, and doesn't hold up those behind it.
final class ScrubJob: @unchecked Sendable {  // Owner: the background step that runs, then the shard.
    /// What a step came to.
    enum Progress: Sendable {
        /// So many bytes of a file were read.
        case read(Int)
        /// A new file is live in the place of an old one.
        case replaced(ScrubbedSSTable)
        /// There are no more.
        case finished
    }

    private let schema: TableSchema
    /// The tokens of the shard that does this.
    private let owned: [TokenRange]
    private var waiting: ArraySlice<DamagedSSTable>
    /// The most bytes that new files may still take.
    private var room: Int
    private var running: RunningScrub?
    /// The bytes of the files before it.
    private var finishedCount = 0
    /// Why the first of those that stay as they were does.
    private(set) var failure: StorageError?

    init(_ damaged: [DamagedSSTable], of schema: TableSchema, in owned: [TokenRange], room: Int) {
        waiting = damaged[...]
        self.schema = schema
        self.owned = owned
        self.room = room
    }

    /// How many bytes of the old files it has gone through.
    var doneCount: Int { finishedCount + (running?.salvage.readCount ?? 0) }

    /// Goes on by some MiB. If it `isStopped`, the files that aren't done stay as they are.
    func step(_ files: TableFiles, isStopped: Bool) -> Progress {
        if isStopped {
            running?.output.writer.abandon()
            running = nil
            failure = failure ?? .stopped
            return .finished
        }
        do throws(StorageError) {
            if let running {
                // Its table was dropped: what is left may take hours.
                guard files.isLive(running.old.number, in: running.old.ranges, of: schema) else {
                    running.output.writer.abandon()
                    self.running = nil
                    return ScrubJob.passOver(running.old)
                }
                if let count = running.salvage.step() { return .read(count) }
                self.running = nil
                finishedCount += running.salvage.report.byteCount
                let scrubbed = try files.finish(running, of: schema, in: owned)
                // The old one may go on taking its own, in a snapshot.
                room -= scrubbed.reader?.count ?? 0
                return .replaced(scrubbed)
            }
            guard let next = waiting.popFirst() else { return .finished }
            guard files.isLive(next.number, in: next.ranges, of: schema) else { return ScrubJob.passOver(next) }
            running = try files.scrub(next, of: schema, room: room)
        } catch {
            failure = failure ?? error
        }
        return .read(0)
    }

    /// For a file that isn't live any more: nothing takes its place.
    private static func passOver(_ old: DamagedSSTable) -> Progress {
        .replaced(ScrubbedSSTable(old: old, reader: nil, report: nil, eras: CounterEras()))
    }
}

/// A damaged SSTable that is being written anew.
private struct RunningScrub {
    let old: DamagedSSTable
    let output: TableFiles.Output
    let salvage: SalvageJob
}

extension TableFiles {
    /// Begins to write all that can be read of a damaged SSTable into a new one.
    ///
    /// - Parameter room: the most bytes that the new file may take.
    /// - Throws: when it can't be written.
    fileprivate func scrub(
        _ old: DamagedSSTable,
        of schema: TableSchema,
        room: Int
    ) throws(StorageError) -> RunningScrub {
        if case .file(let size)? = try? environment.fileSystem.kind(old.path), size > room {
            throw .file(FileError(operation: .create, path: root, reason: .diskFull))
        }
        let output = try makeWriter(schema, origin: .compaction, level: nil)
        let salvage = SalvageJob(fileSystem: environment.fileSystem, path: old.path, to: output.writer)
        return RunningScrub(old: old, output: output, salvage: salvage)
    }

    /// Makes the new SSTable live in the place of the old one.
    ///
    /// - Parameter owned: the tokens of the shard that does this.
    /// - Throws: when the disk didn't let the old one be opened, or doesn't let the new one be written. Then the old one stays
    ///   live.
    fileprivate func finish(
        _ scrub: RunningScrub,
        of schema: TableSchema,
        in owned: [TokenRange]
    ) throws(StorageError) -> ScrubbedSSTable {
        let (old, output) = (scrub.old, scrub.output)
        var report = scrub.salvage.report
        if let failure = report.failure, !report.isLostWhole {
            output.writer.abandon()
            throw failure
        }
        var reader: SSTableReader?
        if output.writer.entryCount > 0 {
            report.output = try finish(output)
            reader = try open(output.number, at: output.path)
        } else {
            output.writer.abandon()
        }
        let isLossy = report.isLostWhole || !report.lost.isEmpty
        let eras = isLossy ? nextEra(of: schema, in: old.ranges) : CounterEras()
        // Shards in which it has no keys, as it says itself, don't know of one that can't be opened.
        let tokens = old.tokens ?? SSTableReader.statistics(fileSystem: environment.fileSystem, path: old.path)?.tokens
        let replaced = DamagedSSTable(number: old.number, path: old.path, ranges: old.ranges, tokens: tokens)
        try replace(replaced, with: reader, of: schema, in: owned, beginning: eras)
        return ScrubbedSSTable(old: old, reader: reader, report: report, eras: eras)
    }
}
