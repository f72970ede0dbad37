// SPDX-License-Identifier: Apache-2.0

internal import Assembly
internal import Model
@_exported public import TholosClient
@_exported public import TholosDocuments

extension TholosSession {
    /// Opens a data folder in this process, and creates it if it is missing.
    ///
    /// The session does all that one of `connect` does, without a server. A write is on the disk when it returns. After `close()`,
    /// or after the process has ended, `tholos serve --data` can open the same folder.
    ///
    /// - Parameters:
    ///   - folder: the path of the folder. A relative one starts at the working directory of this call.
    ///   - keyspace: the keyspace of unqualified table names.
    ///   - memory: the bytes that the database may use, as the server's setting `memory`; at least 128 MiB.
    ///   - log: gets the warnings that a server would log, on any thread. Nothing is printed.
    /// - Returns: a session that is ready for requests.
    /// - Throws: if the folder is in use, is damaged or belongs to a cluster, or the keyspace does not exist.
    public static func open(
        folder: String,
        keyspace: String? = nil,
        memory: Int = 512 << 20,
        log: @escaping @Sendable (String) -> Void = { _ in }
    ) async throws(TholosError) -> TholosSession {
        guard (128 << 20...64 << 40).contains(memory) else {
            throw TholosError(.invalidArgument, "memory: expected 128 MiB to 64 TiB, got \(memory) bytes")
        }
        guard !folder.isEmpty, !folder.utf8.contains(0) else {
            throw TholosError(.invalidArgument, "folder: expected a path, got \(folder.debugDescription)")
        }
        await awaitReleased()
        let database: EmbeddedDatabase
        do {
            database = try await EmbeddedDatabase(folder: folder, memory: memory, notice: log)
        } catch {
            guard error.isInUse else { throw TholosError(.connection, error.description, reason: .other) }
            let text = "cannot open \(folder): another session or process has it open; close that first"
            throw TholosError(.connection, text, reason: .folderInUse)
        }
        let session = TholosSession(FolderBackend(database, log: log))
        do {
            if let keyspace { try await session.execute("USE \(CQLIdentifier.quoted(keyspace))") }
        } catch {
            await session.close()
            throw error
        }
        return session
    }
}
