// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Environment
package import Model
internal import Synchronization

/// Where a node's SSTables are, and how one becomes live or is removed.
///
/// Shared by all shards and their background jobs; the manifest inside has a lock of its own.
///
///     DATA/data/KEYSPACE/TABLE-STORAGEID/NUMBER.sst
package final class TableFiles: Sendable {
    package let environment: Environment
    /// The node's data folder.
    package let root: String
    package let manifest: Manifest
    /// `StoreOptions.postingMemory`.
    private let postingMemory: Int
    /// `StoreOptions.termExtractors`.
    let termExtractors: TermExtractorFactory?
    /// `SSTableWriterOptions.stripeBits`.
    private let stripeBits: Int?
    package let filters: ResidentFilters
    package let compactionReserve: CompactionReserve
    package let diskAccount: DiskAccount
    /// How far secondary indexes are built.
    package let indexBuilds = IndexBuilds()
    package let vectorMemory: VectorMemory = VectorMemory()
    /// What runs in the background.
    package let tasks = BackgroundTasks()
    /// What is known to be damaged.
    package let quarantine: Quarantine
    package let setAsideFiles: SetAsideFiles = SetAsideFiles()
    /// Held while snapshots are made or removed.
    let snapshotLock: Lock = Lock()
    /// What to remove when nobody holds the files any more.
    let held = Mutex(HeldFiles())
    /// The folders of tables that must stay because SSTables are written to them, and whether each is durable yet.
    private let madeFolders = Mutex<[String: Bool]>([:])
    /// The paths of SSTables whose edit of the manifest failed: the next start may find them live.
    private let doubtful = Mutex<[String]>([])
    package let keptTombstones: KeptTombstones = KeptTombstones()
    /// Called on a flush's thread with the earliest deletion time that `takeArrivals` has yet to return. An error fails the flush.
    package let beforeFlush: Collected<@Sendable (Int64) -> FileError?> = Collected { _ in nil }
    /// By the number of the SSTable.
    let companionFiles: Mutex<[UInt64: CompanionFiles]> = Mutex([:])
    let isInCluster: Atomic<Bool> = Atomic(false)

    package init(
        environment: Environment,
        root: String,
        manifest: Manifest,
        postingMemory: Int = StoreOptions().postingMemory,
        termExtractors: TermExtractorFactory? = nil,
        stripeBits: Int? = nil,
        filters: ResidentFilters = ResidentFilters(),
        deletionReserve: Int = 0,
        compactionReserve: CompactionReserve = CompactionReserve()
    ) {
        self.environment = environment
        self.root = root
        self.manifest = manifest
        self.postingMemory = postingMemory
        self.termExtractors = termExtractors
        self.stripeBits = stripeBits
        self.filters = filters
        self.compactionReserve = compactionReserve
        diskAccount = DiskAccount(deletionReserve: deletionReserve, compaction: compactionReserve, environment.fileSystem, root: root)
        quarantine = Quarantine(clock: environment.clock)
    }

    /// The folder of a table's SSTables.
    package func folder(_ schema: TableSchema) -> String { TableFiles.folder(schema, in: root) }

    /// The same in the data folder `root`.
    package static func folder(_ schema: TableSchema, in root: String) -> String {
        "\(root)/data/\(FolderName.safe(schema.keyspace))/\(schema.folderName)-\(schema.storageID.digits)"
    }

    /// The path of an SSTable.
    package func path(_ number: UInt64, _ schema: TableSchema) -> String { TableFiles.path(number, in: folder(schema)) }

    package static func path(_ number: UInt64, in folder: String) -> String {
        "\(folder)/\(TextDigits.padded(String(number), 10)).sst"
    }

    /// The number of an SSTable's file name; nil for other names.
    package static func number(ofFile name: String) -> UInt64? {
        guard name.hasSuffix(".sst") else { return nil }
        return UInt64(name.dropLast(4))
    }

    /// An SSTable that is being written.
    struct Output {
        let number: UInt64
        let path: String
        let writer: SSTableWriter
    }

    /// Starts an SSTable of a table.
    ///
    /// - Parameters:
    ///   - level: that of the file; nil for the lowest.
    ///   - compression: nil for a file that is made of no others.
    ///   - replacedShare: `TableStore.replacedShare`, for a restart.
    ///   - sample: set to measure what part of the file replaces something.
    ///   - syncsFolder: false if the caller makes the folder durable.
    func makeWriter(
        _ schema: TableSchema,
        origin: SSTableOrigin,
        level: Int?,
        compression: FileCompression? = nil,
        replacedShare: Double? = nil,
        sample: ReplacementSample.Source? = nil,
        syncsFolder: Bool = true,
        among writerCount: Int = 1
    ) throws(StorageError) -> Output {
        let (number, path) = try makeRoom(schema, syncsFolder: syncsFolder)
        var options = writerOptions(schema, origin: origin, level: level, compression ?? self.compression(of: schema, level: level))
        options.postingMemory /= writerCount
        options.replacedPercentage = replacedShare.map { Int($0 * 100) }
        options.sample = sample
        let writer = try SSTableWriter(
            fileSystem: environment.fileSystem,
            path: path,
            options: options
        )
        return Output(number: number, path: path, writer: writer)
    }

    /// How a new SSTable of a table is written.
    func writerOptions(
        _ schema: TableSchema,
        origin: SSTableOrigin,
        level: Int?,
        _ compression: FileCompression
    ) -> SSTableWriterOptions {
        var encoded = ByteWriter()
        schema.encode(to: &encoded)
        var options = SSTableWriterOptions(schema.options, level: level)
        // An index scan asks the filters of all newer files for each posting, and every false positive costs it a read of the row.
        if schema.collection != nil, !schema.indexes.isEmpty { options.filterFalsePositiveChance /= 10 }
        switch compression {
        case .plain: break
        case .brief: options.compressionRatioMin = max(options.compressionRatioMin, SSTableFormat.briefRatioMin)
        case .dictionary(let dictionary): (options.dictionary, options.codec) = (dictionary, .zstd)
        case .columns(let columns): options.columns = columns
        }
        options.identity = environment.random.next()
        options.schema = encoded.array
        options.table = schema
        options.postingMemory = postingMemory
        options.termExtractors = termExtractors
        options.writesAddresses = true
        options.stripeBits = stripeBits
        options.recordsIDs = schema.collection != nil
        options.planted = environment.planted
        options.origin = origin
        options.createdAt = environment.clock.microsecondsSinceEpoch()
        return options
    }

    /// The number and the path of a new SSTable, with the folder.
    func makeRoom(_ schema: TableSchema, syncsFolder: Bool = true) throws(StorageError) -> (number: UInt64, path: String) {
        // Without a manifest nothing becomes live: each retry would leave a file behind.
        try settle()
        let number = manifest.takeFileNumber()
        let folder = folder(schema)
        let isDurable = madeFolders.withLock { made in
            if made[folder] == nil { made[folder] = false }
            return made[folder] == true
        }
        // Once, and without the lock: it takes the disk as long as data does.
        if !isDurable {
            do throws(FileError) {
                // The commit log is let go of when the file is live: so its folders must be durable too.
                try syncsFolder ? environment.fileSystem.createDirectoryDurably(folder) : environment.fileSystem.createDirectory(folder)
            } catch {
                throw .file(error)
            }
            if syncsFolder { madeFolders.withLock { $0[folder]? = true } }
        }
        return (number, TableFiles.path(number, in: folder))
    }

    /// Removes a table's folder if nothing is in it and no SSTable is to come there. That of a table that is written to stays,
    /// though it may have no SSTable at the moment.
    func removeUnused(folder: String) {
        madeFolders.withLock { made in
            if made[folder] == nil { try? environment.fileSystem.removeDirectory(folder) }
        }
    }

    /// Goes on after the manifest has failed, if it does. It has begun anew then, without the edits that failed, so that
    /// nobody will ever ask for their files.
    private func settle() throws(StorageError) {
        // Those that fail from here on may not be settled by it.
        let paths = doubtful.withLock { $0 }
        try manifest.recover()
        guard !paths.isEmpty else { return }
        for path in paths {
            if let number = path.split(separator: "/").last.flatMap({ TableFiles.number(ofFile: String($0)) }) {
                removeCompanions(of: number, at: path)
            }
            remove(.file(path))
        }
        doubtful.withLock { $0.removeAll { paths.contains($0) } }
    }

    /// Appends edits to the manifest that make SSTables live, among others.
    func append(_ edits: [ManifestEdit], for paths: [String], on volume: (any Volume)? = nil) throws(StorageError) -> Set<UInt64> {
        do throws(StorageError) {
            let dead = try manifest.append(edits)
            clearPending(paths, on: volume)
            return dead
        } catch {
            doubtful.withLock { $0 += paths }
            throw error
        }
    }

    /// Tokens that are taken from an SSTable.
    struct Removal: Sendable {
        let sstable: LiveSSTable
        let ranges: [TokenRange]
    }

    /// A new era for tokens of which this node may lose what it has counted; none for a table without counters. It begins when
    /// the manifest has its edits.
    package func nextEra(of schema: TableSchema, in ranges: [TokenRange]) -> CounterEras {
        var eras = CounterEras()
        guard schema.isCounter, !ranges.isEmpty else { return eras }
        let number = manifest.takeFileNumber()
        for range in ranges { eras.begin(number, in: range) }
        return eras
    }

    /// Completes an SSTable and makes it live in `ranges`, in the same step taking from others what it
    /// replaces. Files for which nothing is left are removed; an empty output is abandoned.
    ///
    /// - Parameters:
    ///   - vintage: that of the output (`RepairMarks`); nil for its own number.
    ///   - others: happen in the same step, as they must if what is taken isn't in the output.
    func publish(
        _ output: Output?,
        schema: TableSchema,
        ranges: [TokenRange],
        removing removals: [Removal],
        vintage: UInt64? = nil,
        with others: [ManifestEdit] = []
    ) throws(StorageError) -> LiveSSTable? {
        var edits = others
        var result: LiveSSTable?
        if let output, output.writer.entryCount > 0 {
            _ = try finish(output)
            let reader = try open(output.number, at: output.path)
            for range in ranges {
                edits.append(.add(file: output.number, table: schema.storageID, range: range))
            }
            assert(vintage ?? 0 < output.number, "rule 1 of RepairMarks: an output is newer than its inputs")
            if let vintage { edits.append(.vintage(file: output.number, vintage)) }
            result = LiveSSTable(number: output.number, reader: reader)
        } else {
            output?.writer.abandon()
        }
        for removal in removals {
            for range in removal.ranges {
                edits.append(.remove(file: removal.sstable.number, range: range))
            }
        }
        guard !edits.isEmpty else { return nil }
        let dead = try append(edits, for: result.map { [$0.reader.path] } ?? [])
        for removal in removals where dead.contains(removal.sstable.number) {
            discard(removal.sstable)
        }
        return result
    }

    /// Opens a completed SSTable; removes it when that fails, since nobody else would.
    func open(_ number: UInt64, at path: String) throws(StorageError) -> SSTableReader {
        do throws(StorageError) {
            return try SSTableReader.open(
                fileSystem: environment.fileSystem,
                path: path,
                fileNumber: number,
                quarantine: quarantine,
                filters: filters
            )
        } catch {
            removeWithMarker(path)
            throw error
        }
    }

    /// Removes all that is left of a table that was dropped or truncated, durably: its entries in the manifest
    /// and its files. What fails is done at the next start.
    package func removeAll(of schema: TableSchema) {
        let fileSystem = environment.fileSystem
        let folder = folder(schema)
        madeFolders.withLock { $0[folder] = nil }
        // Also those that aren't there, which is damage.
        for file in manifest.liveFiles(of: schema.storageID) { quarantine.forget(file: file.number) }
        // The files go also if the manifest can't say so, since they may have been given up for their room: a start removes
        // entries of tables that aren't there, and asks for none of their files.
        _ = try? manifest.append([.dropTable(schema.storageID)])
        guard let names = try? fileSystem.list(folder) else { return }
        for name in names where name.hasSuffix(".sst") || TableFiles.indexFile(named: name) != nil {
            let path: String = "\(folder)/\(name)"
            if let number = TableFiles.number(ofFile: name) { discard(number, at: path) } else { remove(.file(path)) }
        }
        // Stays if it has snapshots.
        remove(.folder(folder))
    }

    /// Removes the file of an SSTable that is no longer live. Readers that have it open keep it; a
    /// failure leaves a file that the next start removes.
    func discard(_ sstable: LiveSSTable) { discard(sstable.number, at: sstable.reader.path) }

    /// The same for one that has never been live.
    func discard(_ number: UInt64, at path: String) {
        removeCompanions(of: number, at: path)
        remove(.file(path))
        quarantine.forget(file: number)
    }

    /// The SSTable and the index that a companion, a graph or a summary belongs to; nil for the name of another file.
    package static func indexFile(named name: String) -> (sstable: UInt64, index: UInt32)? {
        Companion.owner(ofFile: name) ?? graph(ofFile: name) ?? FileSummary.owner(ofFile: name)
    }
}

extension SSTableWriterOptions {
    /// What a table's options say of its files: `compression` and `bloom_filter_fp_chance`.
    package init(_ options: TableOptions, level: Int?) {
        self.init()
        self.level = level ?? 0
        filterFalsePositiveChance = options.bloomFilterFPChance
        let settings = CompressionSettings(options.compression, level: level)
        codec = settings.codec
        compressionLevel = settings.compressionLevel
        compressionRatioMin = settings.ratioMin
        blockCount = settings.blockCount
    }
}
