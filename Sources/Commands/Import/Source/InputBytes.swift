// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import ToolSupport

/// The bytes of a file, pipe or archive entry, which can be read from their start again and again.
struct InputBytes {
    /// Opens the bytes; a pipe can be opened once more after each opening with `again`, which keeps what is read.
    typealias Opener = (_ environment: Environment, _ again: Bool) throws(ImportError) -> any ByteSource

    /// What to call them in messages.
    var path: String
    /// What a later run compares to know that it is the same file; nil for a pipe.
    var identity: FileIdentity?
    private(set) var open: Opener
    /// The local file that they come from, and whether they are its bytes as they stand.
    private(set) var origin: (path: String, isVerbatim: Bool)?

    /// How many bytes are examined to recognize a file and its dialect.
    static let headSize: Int = 64 << 10

    /// A file, a pipe by its name, or standard input for "-".
    init(path: String, environment: Environment, interruption: Interruption) throws(ImportError) {
        self.path = path
        if let pipe = path == "-" ? PipeSource(interruption: interruption) : try PipeSource(path: path, interruption: interruption)
        {
            let buffer = RewindablePipe(pipe)
            open = { _, again in buffer.open(again: again) }
            return
        }
        open = { (environment, _) throws(ImportError) in
            do throws(FileError) { return FileByteSource(try environment.fileSystem.open(path)) } catch { throw .usage("\(error)") }
        }
        origin = (path, true)
        let (size, head) = (try open(environment, true).size ?? 0, try head(environment))
        identity = FileIdentity(path: path, size: size, checksum: head.withView { Checksum.xxh3($0) })
    }

    init(identity: FileIdentity, open: @escaping Opener) {
        path = identity.path
        self.identity = identity
        self.open = open
    }

    /// These bytes after a conversion, such as decompression.
    func converted(by convert: @escaping (any ByteSource) throws(ImportError) -> any ByteSource) -> InputBytes {
        var result = self
        result.origin?.isVerbatim = false
        result.open = { [open] (environment, again) throws(ImportError) in try convert(try open(environment, again)) }
        return result
    }

    /// Up to `size` bytes from `offset` on.
    func head(_ environment: Environment, at offset: Int = 0, size: Int = headSize) throws(ImportError) -> [UInt8] {
        let source = try open(environment, true)
        if offset > 0 { try source.skip(to: offset) }
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: size, alignment: 16)
        defer { buffer.deallocate() }
        var count = 0
        do throws(ImportError) {
            while count < buffer.count, case let got = try source.read(into: .init(rebasing: buffer[count...])), got > 0 {
                count += got
            }
        } catch {
            // Damage stops the import when it gets there; the records before it are written.
            guard count > 0, case .failure = error else { throw error }
        }
        return [UInt8](buffer[..<count])
    }
}

/// What tells one file from another: path, size, and the checksum of the first 64 KiB or of the ETag.
struct FileIdentity: Equatable, Sendable {
    let path: String
    let size: Int
    let checksum: UInt64
}

/// A pipe with the bytes that have been read ahead of it.
private final class RewindablePipe {
    private let source: any ByteSource
    private var head: [UInt8] = []
    private var recorder: RecordingByteSource?

    init(_ source: any ByteSource) { self.source = source }

    func open(again: Bool) -> any ByteSource {
        // A reader that stopped earlier than the one before it has recorded less.
        if let recorded = recorder?.recorded, recorded.count > head.count { head = recorded }
        let replay = ReplayByteSource(head, then: source)
        recorder = again ? RecordingByteSource(replay) : nil
        return recorder ?? replay
    }
}
