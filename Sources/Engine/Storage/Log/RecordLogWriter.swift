// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Environment

/// Writes a file of a record log front to back in the caller's thread: for logs that change rarely.
/// One owner. After an error the file's tail is unknown and the writer must not be used again.
package final class RecordLogWriter {
    private let file: any AppendableFile
    private let salt: UInt64
    private var buffer = ByteWriter(capacity: 256)
    private var payload = ByteWriter(capacity: 256)
    private var durable = 0
    /// How long the file is, in bytes.
    package private(set) var size = 0
    /// Up to where the file's space is allocated; `max` if it needs none ahead.
    private var allocated: Int
    /// The logs of metadata record the drops and compactions that free a full disk. So each keeps space for thousands of records.
    private static let spareSize: Int = 512 << 10

    /// Creates the file and makes its header durable; its name is durable when the caller has synced
    /// the folder.
    package init(
        fileSystem: any FileSystem,
        path: String,
        header: RecordLogFormat.Header
    ) throws(FileError) {
        salt = header.salt
        allocated = [.metadata, .manifest, .cluster].contains(header.kind) ? 0 : .max
        file = try fileSystem.create(path)
        RecordLogFormat.append(header, to: &buffer)
        try file.append(buffer.view)
        size = buffer.count
        try sync()
    }

    /// Makes a file that begins with the records that `fill` appends. It gets its name when all of them are durable, and is
    /// durable under it on return; more may be appended then.
    package static func create(
        _ path: String,
        _ kind: RecordLogFormat.Kind,
        number: UInt64,
        _ environment: Environment,
        _ fill: (RecordLogWriter) throws(FileError) -> Void
    ) throws(FileError) -> RecordLogWriter {
        let files = environment.fileSystem
        let header = RecordLogFormat.Header(
            kind: kind,
            segment: number,
            salt: environment.random.next(),
            startsRun: true
        )
        let log = try RecordLogWriter(fileSystem: files, path: path + ".tmp", header: header)
        do throws(FileError) {
            try fill(log)
            try log.sync()
            // The seal proves that all before it was durable: damage there is never a torn tail.
            try log.seal()
            try files.rename(path + ".tmp", to: path)
            try files.syncDirectory(FilePath.parent(of: path) ?? ".")
        } catch {
            log.close()
            throw error
        }
        return log
    }

    /// Appends a record with the payload that `fill` writes, which is not empty.
    package func append(_ fill: (inout ByteWriter) -> Void) throws(FileError) {
        payload.removeAll()
        fill(&payload)
        invariant(payload.count > 0, "an empty record")
        try appendRecord()
    }

    /// Makes all records so far durable.
    package func sync() throws(FileError) {
        if allocated - size < Self.spareSize / 2, file.allocate(upTo: size + Self.spareSize) { allocated = size + Self.spareSize }
        try file.sync()
        durable = size
    }

    /// Appends, after all records were synced, the seal that says so, durably.
    package func seal() throws(FileError) {
        try appendSeal()
        try sync()
    }

    /// The same without waiting for the disk: the system writes it in a while, or the next sync does.
    func appendSeal() throws(FileError) {
        payload.removeAll()
        try appendRecord()
    }

    /// Closes the file without syncing it.
    package func close() { file.close() }

    private func appendRecord() throws(FileError) {
        buffer.removeAll()
        RecordLogFormat.appendRecord(
            payload.view,
            salt: salt,
            offset: size,
            durable: durable,
            to: &buffer
        )
        try file.append(buffer.view)
        size += buffer.count
    }
}
