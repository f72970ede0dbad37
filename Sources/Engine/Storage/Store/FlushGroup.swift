// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

/// Flushes the small memtables of many tables with four syncs of their volume and one of the manifest.
///
/// The steps and their order are those of a single flush, but all files take a step before the sync that ends it.
struct FlushGroup {
    typealias Outcome = Result<[LiveSSTable], StorageError>

    /// A group is one step of background work, so its files and bytes are bounded.
    private static let filesMax: Int = 512
    private static let bytesMax: Int = 16 << 20

    private let jobs: [FlushJob]
    private let files: TableFiles
    private let volume: any Volume
    private var outcomes: [Outcome?]
    /// The indexes of the jobs that take the next step.
    private var running: [Int]
    private var written: [Int: (number: UInt64, path: String)] = [:]

    private init(_ jobs: [FlushJob], _ files: TableFiles, _ volume: any Volume) {
        self.jobs = jobs
        self.files = files
        self.volume = volume
        outcomes = jobs.map { _ in nil }
        running = jobs.indices.filter { volume.contains(files.folder(jobs[$0].schema)) }
    }

    /// The groups among tables with rotated memtables. The other tables are flushed singly.
    static func plan(_ tables: [TableStore], _ files: TableFiles) -> [[TableStore]] {
        guard let fileSystem = files.environment.fileSystem as? any VolumeSyncing else { return [] }
        var groups: [[TableStore]] = [[]]
        var bytes = 0
        for table in tables where !table.isFlushRunning {
            guard let memtable = table.flushing.first, !memtable.isEmpty, memtable.byteCount <= ShardStore.stepSize,
                !WindowSplit.isNeeded(for: memtable, of: table.schema)
            else { continue }
            if groups.last?.count == filesMax || bytes >= bytesMax {
                groups.append([])
                bytes = 0
            }
            groups[groups.count - 1].append(table)
            bytes += memtable.byteCount
        }
        return groups.filter { $0.count >= fileSystem.volumeSyncFilesMin }
    }

    /// The outcomes in the order of the jobs; nil for a job that has not begun, and needs syncs of its own.
    static func run(_ jobs: [FlushJob], _ files: TableFiles) -> [Outcome?] {
        let folder = "\(files.root)/data"
        guard let fileSystem = files.environment.fileSystem as? any VolumeSyncing,
            (try? fileSystem.createDirectoryDurably(folder)) != nil, let volume = fileSystem.openVolume(of: folder)
        else { return jobs.map { _ in nil } }
        var group = FlushGroup(jobs, files, volume)
        group.write()
        group.publish()
        return group.outcomes
    }

    /// Makes the files durable, and then their names.
    private mutating func write() {
        let fileSystem = files.environment.fileSystem
        // `createDirectoryDurably` relies on a keyspace's folder being durable before it has a table's.
        forEachJob { (group, index) throws(StorageError) in
            let keyspace = FilePath.parent(of: group.files.folder(group.jobs[index].schema)) ?? "."
            do throws(FileError) { try fileSystem.createDirectory(keyspace) } catch { throw .file(error) }
        }
        sync()
        forEachJob { (group, index) throws(StorageError) in
            let output = try group.jobs[index].writeUnsynced(group.files)
            group.written[index] = (output.number, output.path)
            group.files.markPending(output.path)
        }
        sync()
        forEachJob { (group, index) throws(StorageError) in
            guard let path = group.written[index]?.path else { return }
            do throws(FileError) { try fileSystem.rename(path + SSTableWriter.temporarySuffix, to: path) } catch {
                throw .file(error)
            }
        }
        sync()
    }

    /// Makes the files live.
    private mutating func publish() {
        var edits: [ManifestEdit] = []
        forEachJob { (group, index) throws(StorageError) in
            guard let file = group.written[index] else { return }
            let job = group.jobs[index]
            let sstable = LiveSSTable(number: file.number, reader: try group.files.open(file.number, at: file.path))
            edits += job.ranges.map { .add(file: file.number, table: job.schema.storageID, range: $0) }
            group.outcomes[index] = .success([sstable])
        }
        guard !running.isEmpty else { return }
        do throws(StorageError) {
            _ = try files.append(edits, for: running.compactMap { written[$0]?.path }, on: volume)
        } catch {
            // The files stay, since the next start may find them live.
            for index in running { outcomes[index] = .failure(error) }
        }
    }

    private mutating func sync() {
        guard !running.isEmpty else { return }
        do throws(FileError) {
            try volume.sync()
        } catch {
            forEachJob { (_, _) throws(StorageError) in throw .file(error) }
        }
    }

    /// A job whose step fails leaves the group, and its files are removed.
    private mutating func forEachJob(_ step: (inout FlushGroup, Int) throws(StorageError) -> Void) {
        var remaining: [Int] = []
        for index in running {
            do throws(StorageError) {
                try step(&self, index)
                remaining.append(index)
            } catch {
                outcomes[index] = .failure(error)
                jobs[index].abandon()
                guard let path = written[index]?.path else { continue }
                try? files.environment.fileSystem.remove(path + SSTableWriter.temporarySuffix)
                files.removeWithMarker(path)
            }
        }
        running = remaining
    }
}
