// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment
import Glibc

/// Where `tholos export --follow` resumes (docs/internals/formats/tools.md).
struct Checkpoint {
    /// `database.collection`.
    let source: String
    /// The UUID of the collection or table, which tells it from a later one of that name, and from one in another cluster.
    let sourceID: Value
    /// The options that shape the lines.
    let options: String
    /// The change stream goes on after it. Until the copy is complete, it is from before the first attempt at the copy.
    var token: Value
    var isCopied: Bool = false
    /// The end of the lines up to the token; nil unless they go to a named file.
    var file: FollowOutput.Mark?
}

/// The file that keeps a `Checkpoint`, locked against other exports.
final class TokenFile {
    private static let version: Value = 1
    private static let sizeMax: Int = 1 << 20

    let path: String
    private let files: POSIXFileSystem = POSIXFileSystem(isPrivate: false)
    private let lock: any FileLock

    init(path given: String) throws(ExportError) {
        var status: stat = stat()
        let exists: Bool = stat(given, &status) == 0
        guard !exists || status.st_mode & S_IFMT == S_IFREG else { throw .usage("the token file \(given) is not a regular file") }
        path = given
        do { lock = try files.lock(Self.resolved(given) + ".lock") } catch {
            guard error.reason != .locked else { throw .usage("another export is using the token file \(given); stop it first") }
            throw .usage("\(FileError(operation: .create, path: given, reason: error.reason))")
        }
    }

    deinit {
        // An export that was refused leaves nothing behind.
        if access(path, F_OK) != 0 { try? files.remove(Self.resolved(path) + ".lock") }
        lock.close()
    }

    /// A path without symbolic links, of a file that need not exist.
    static func resolved(_ path: String) -> String {
        func real(_ path: String) -> String? {
            guard let found = realpath(path, nil) else { return nil }
            defer { free(found) }
            return String(cString: found)
        }
        return real(path) ?? real(FilePath.parent(of: path) ?? ".").map { "\($0)/\(FilePath.name(of: path))" } ?? path
    }

    /// Nil if the file is missing or empty.
    func load() throws(ExportError) -> Checkpoint? {
        var bytes: [UInt8] = []
        do throws(FileError) {
            guard case .file(let size)? = try files.kind(path), size > 0 else { return nil }
            let file: any ReadableFile = try files.open(path)
            let buffer: UnsafeMutableRawBufferPointer = .allocate(byteCount: min(size, Self.sizeMax), alignment: 1)
            defer { buffer.deallocate() }
            bytes = Array(buffer.prefix(try file.read(at: 0, into: buffer)))
        } catch {
            throw .usage("\(error)")
        }
        let stored: Document = (try? ExtendedJSON.parse(bytes))?.asDocument ?? Document()
        guard stored["version"] == Self.version, let source = stored["source"]?.asString, let id = stored["uuid"],
            let options = stored["options"]?.asString, let token = stored["token"], token.asDocument != nil,
            let isCopied = stored["copied"]?.asBool
        else { throw .usage("\(path) is damaged, or is not a token file of this version of tholos export; name another file") }
        var checkpoint: Checkpoint = Checkpoint(source: source, sourceID: id, options: options, token: token, isCopied: isCopied)
        if let file = stored["file"]?.asDocument, let name = file["name"]?.asString, let size = file["size"]?.asExactInt64,
            let checksum = file["checksum"]?.asString, size >= 0
        {
            checkpoint.file = FollowOutput.Mark(name: name, size: Int(size), checksum: checksum)
        }
        return checkpoint
    }

    /// Replaces the file atomically and durably.
    func save(_ checkpoint: Checkpoint) throws(ExportError) {
        let mark: Value? = checkpoint.file.map {
            ["name": .string($0.name), "size": .int64(Int64($0.size)), "checksum": .string($0.checksum)]
        }
        let stored: Value = [
            "version": Self.version, "source": .string(checkpoint.source), "uuid": checkpoint.sourceID,
            "options": .string(checkpoint.options), "token": checkpoint.token, "copied": .bool(checkpoint.isCopied),
            "file": mark ?? .null,
        ]
        let (bytes, target): ([UInt8], String) = (Array((ExtendedJSON.text(stored) + "\n").utf8), Self.resolved(path))
        do throws(FileError) {
            let file: any AppendableFile = try files.create(target + ".partial")
            defer { file.close() }
            try bytes.withView { view throws(FileError) in try file.append(view) }
            try file.sync()
            try files.rename(file.path, to: target)
        } catch {
            throw .failure("\(error)")
        }
        // Not every file system can sync a folder.
        try? files.syncDirectory(FilePath.parent(of: target) ?? ".")
    }
}
