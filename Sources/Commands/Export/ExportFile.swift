// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
import Glibc
internal import Parquet
internal import ToolSupport

/// Where an export goes.
///
/// A regular file is written under a temporary name and renamed by `finish`, so its name never holds a partial export.
/// An object in S3 also appears only then. Standard output, pipes and devices are written directly.
package final class ExportFile {
    private enum Destination {
        case file(any AppendableFile, finalPath: String)
        case stream(Int32)
        case object(ObjectUpload)
    }

    private let files: POSIXFileSystem = POSIXFileSystem()
    private let name: String
    private let compressor: Compressor?
    private let escapesControls: Bool
    /// Parquet compresses its pages itself; nil for other formats.
    private let parquetCodec: String?
    private var parquet: ParquetWriter?
    /// Nil once finished.
    private var destination: Destination?
    private(set) var byteCount: Int = 0

    /// Whether a failed export leaves partial output behind.
    let isStream: Bool

    /// - Parameter path: nil for standard output.
    package init(path: String?, compression: Compression = .none, parquetCodec: String? = nil) throws(ExportError) {
        self.parquetCodec = parquetCodec
        name = path ?? "standard output"
        compressor = Compressor(compression)
        let opened = try path.map { path throws(ExportError) in try Self.open(path) } ?? .stream(STDOUT_FILENO)
        destination = opened
        if case .stream(let descriptor) = opened {
            (isStream, escapesControls) = (true, isatty(descriptor) == 1)
        } else {
            (isStream, escapesControls) = (false, false)
        }
        if escapesControls, compressor != nil || parquetCodec != nil {
            throw .usage("compressed data is not written to a terminal; name a file")
        }
    }

    deinit {
        switch destination {
        case .file(let file, _):
            file.close()
            try? files.remove(file.path)
        case .stream(let descriptor): if descriptor != STDOUT_FILENO { close(descriptor) }
        case .object, nil: break
        }
    }

    private static func open(_ path: String) throws(ExportError) -> Destination {
        if let upload = try ObjectUpload(path) { return .object(upload) }
        var status = stat()
        let exists = stat(path, &status) == 0
        // /dev/stdout may lead to a file that the caller's shell has opened.
        if exists, status.st_mode & S_IFMT != S_IFREG || path.hasPrefix("/dev/std") || path.hasPrefix("/dev/fd/") {
            let descriptor = Glibc.open(path, O_WRONLY | O_APPEND | O_CLOEXEC)
            guard descriptor >= 0 else { throw .usage("cannot write \(path): \(String(cString: strerror(errno)))") }
            return .stream(descriptor)
        }
        guard !exists || access(path, W_OK) == 0 else { throw .usage("cannot write \(path): permission denied") }
        // A symbolic link stays one.
        let resolved = realpath(path, nil)
        defer { free(resolved) }
        let finalPath = resolved.map { String(cString: $0) } ?? path
        do throws(FileError) {
            let file = try POSIXFileSystem(isPrivate: false).create("\(finalPath).\(getpid()).partial")
            if exists { chmod(file.path, status.st_mode & 0o777) }
            return .file(file, finalPath: finalPath)
        } catch {
            throw .usage("\(FileError(operation: .create, path: path, reason: error.reason))")
        }
    }

    func write(_ chunk: ExportChunk) throws(ExportError) {
        guard let parquetCodec else { return try write(chunk.bytes) }
        try usingParquet {
            if let columns = chunk.parquetColumns {
                parquet = try ParquetWriter(columns: columns, codec: parquetCodec, interruption: .bySignal)
            }
            try put(try parquet?.write(chunk.bytes) ?? [])
        }
    }

    private func usingParquet(_ body: () throws -> Void) throws(ExportError) {
        do {
            try body()
        } catch ParquetError.interrupted {
            throw .interrupted
        } catch {
            let text = "cannot write \(name): \(error)"
            throw error as? ExportError ?? (parquet == nil ? .usage(text) : .failure(text))
        }
    }

    package func write(_ bytes: [UInt8]) throws(ExportError) {
        if let compressor { return try put(bytes.withView { compressor.compress($0, isLast: false) }) }
        guard escapesControls else { return try put(bytes) }
        try put(Array(TerminalText.escaped(String(decoding: bytes, as: UTF8.self), keepingLayout: true).utf8))
    }

    /// Makes the file durable under its name.
    package func finish() throws(ExportError) {
        if let compressor { try put(compressor.compress(.empty, isLast: true)) }
        try usingParquet { if let parquet { try put(try parquet.finish()) } }
        if case .object(let upload) = destination {
            do { try upload.finish() } catch { throw .failure("\(error)") }
        }
        guard case .file(let file, let finalPath) = destination else { return }
        do throws(FileError) {
            try file.sync()
            try files.rename(file.path, to: finalPath)
            file.close()
            destination = nil
        } catch {
            throw .failure("\(error)")
        }
        // Not every file system can sync a folder, and the file is complete either way.
        try? files.syncDirectory(FilePath.parent(of: finalPath) ?? ".")
    }

    private func put(_ bytes: [UInt8]) throws(ExportError) {
        byteCount += bytes.count
        switch destination {
        case .file(let file, _):
            do throws(FileError) {
                try bytes.withView { view throws(FileError) in try file.append(view) }
            } catch {
                throw .failure("\(FileError(operation: .append, path: name, reason: error.reason))")
            }
        case .stream(let descriptor):
            if let reason = StandardOutput.write(bytes, to: descriptor) { throw .failure("cannot write \(name): \(reason)") }
        case .object(let upload):
            do { try upload.append(bytes) } catch { throw .failure("\(error)") }
        case nil: invariantFailure("a write after the export was finished")
        }
    }
}
