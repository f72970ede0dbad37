// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment

/// Appends to the undo file of one repair. A run that changes nothing leaves no file.
actor UndoWriter {
    private(set) var path: String?
    /// Why the file is in the spare folder.
    private(set) var warning: String?
    private let folder: String
    private let spareFolder: String?
    private let fileSystem: any FileSystem
    private let clock: any Clock
    private var file: (any AppendableFile)?
    /// Keeps an undo away while the repair runs.
    private var lock: (any FileLock)?
    private var tableOffset: Int = 0
    private var syncedSize: Int = 0
    /// After one, the file's tail is undefined, so nothing more may be saved or changed.
    private var failure: RepairStop?

    /// - Parameter spareFolder: takes the file if it cannot be created in `folder`.
    init(in folder: String, or spareFolder: String?, _ environment: Environment) {
        self.spareFolder = spareFolder
        (self.folder, fileSystem, clock) = (folder, environment.fileSystem, environment.clock)
    }

    /// Starts the rows of a table. Returns the file's path if this has created it.
    func begin(_ table: SavedTable) throws(RepairStop) -> String? {
        let isNew = path == nil
        if isNew { try attempt(create) }
        tableOffset = try append(.table(table))
        return isNew ? path : nil
    }

    /// Returns the record's offset once it is durable.
    func save(_ row: SavedRow) async throws(RepairStop) -> Int {
        let offset = try append(.row(row, tableOffset: tableOffset))
        // The other rows in flight may append meanwhile, and share the sync.
        await Task.yield()
        if syncedSize <= offset { try sync() }
        return offset
    }

    /// It need not be durable, since an undo can judge a row without it.
    func confirm(rowAt offset: Int) throws(RepairStop) { _ = try append(.confirmation(rowOffset: offset)) }

    func finish() throws(RepairStop) {
        defer { lock.take()?.close() }
        _ = try append(.end)
        try sync()
        file.take()?.close()
    }

    private func create() throws {
        do { try createFile(in: folder) } catch {
            guard file == nil, let spareFolder else { throw error }
            try createFile(in: spareFolder)
            warning = "warning: \(error); saving the changes in \(spareFolder), so move that file to a lasting folder after the run"
        }
    }

    private func createFile(in folder: String) throws {
        var time = clock.microsecondsSinceEpoch()
        while try fileSystem.kind(FilePath.join(folder, UndoFile.name(ofRunAt: time))) != nil { time += 1000 }
        let created = FilePath.join(folder, UndoFile.name(ofRunAt: time))
        file = try fileSystem.create(created)
        _ = try fileSystem.makePrivate(created)
        lock = try? fileSystem.lock(created)
        try (UndoRecord.title + UndoRecord.run(startTime: time).framed).withView { try file?.append($0) }
        try file?.sync()
        try fileSystem.syncDirectory(folder)
        path = created
    }

    private func append(_ record: UndoRecord) throws(RepairStop) -> Int {
        if let failure { throw failure }
        guard let file else { invariantFailure("a row is saved outside of a table") }
        let offset = file.size
        try attempt { try record.framed.withView { try file.append($0) } }
        return offset
    }

    private func sync() throws(RepairStop) {
        try attempt { try file?.sync() }
        syncedSize = file?.size ?? 0
    }

    private func attempt(_ step: () throws -> Void) throws(RepairStop) {
        if let failure { throw failure }
        do { try step() } catch {
            let stop = RepairStop(
                description: "stopped, since the repair cannot save what it changes: \(error); --undo-folder names another folder"
            )
            failure = stop
            throw stop
        }
    }
}
