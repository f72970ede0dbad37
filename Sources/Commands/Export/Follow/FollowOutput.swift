// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
import Glibc
internal import ToolSupport

/// Where `tholos export --follow` writes: a named file that grows in place, or standard output, a pipe or a device.
final class FollowOutput {
    /// A place in a named file, with what tells that file from another.
    struct Mark: Equatable {
        let name: String
        let size: Int
        /// Of the last bytes before the place.
        let checksum: String
    }

    /// `PIPE_BUF`: a write of up to so many bytes enters a pipe whole or not at all.
    private static let atomicSize: Int = 4096
    private static let checkedSize: Int = 4096

    let name: String
    /// Set for a regular file that the command line names.
    let filePath: String?
    private(set) var byteCount: Int = 0
    /// Negative until a new file is created.
    private var descriptor: Int32 = STDOUT_FILENO
    private var type: mode_t = S_IFREG
    /// After one failed sync, a later one proves nothing.
    private var syncFailure: String?

    /// Creates and changes nothing.
    ///
    /// - Parameter path: nil for standard output.
    init(path: String?) throws(ExportError) {
        name = path ?? "standard output"
        var status: stat = stat()
        let exists: Bool = path.map { stat($0, &status) == 0 } ?? (fstat(STDOUT_FILENO, &status) == 0)
        if exists { type = status.st_mode & S_IFMT }
        // /dev/stdout may lead to a file that the caller's shell has opened.
        filePath = type == S_IFREG && !name.hasPrefix("/dev/std") && !name.hasPrefix("/dev/fd/") ? path : nil
        guard let path else { return }
        descriptor = open(path, (filePath == nil ? O_WRONLY : O_RDWR) | O_APPEND | O_CLOEXEC)
        guard descriptor >= 0 || errno == ENOENT && filePath != nil else { throw .usage(problem) }
    }

    deinit { if descriptor > STDERR_FILENO { close(descriptor) } }

    private var problem: String { "cannot write \(name): \(String(cString: strerror(errno)))" }

    var isPipe: Bool { type == S_IFIFO }
    var isTerminal: Bool { isatty(descriptor) == 1 }

    /// The bytes of the named file; 0 for other outputs.
    var fileSize: Int { filePath == nil || descriptor < 0 ? 0 : Int(lseek(descriptor, 0, SEEK_END)) }

    /// Nil unless it is a named file of at least that size.
    func mark(at size: Int) -> Mark? {
        guard let filePath, size <= fileSize else { return nil }
        let count: Int = min(size, Self.checkedSize)
        var tail: [UInt8] = Array(repeating: 0, count: count)
        guard count == 0 || pread(descriptor, &tail, count, size - count) == count else { return nil }
        return Mark(name: FilePath.name(of: filePath), size: size, checksum: String(tail.withView { Checksum.xxh3($0) }, radix: 16))
    }

    /// Creates the named file if need be, and removes what it has behind `size` bytes.
    func truncate(to size: Int) throws(ExportError) {
        guard let filePath else { return }
        if descriptor < 0 {
            descriptor = open(filePath, O_RDWR | O_CREAT | O_APPEND | O_CLOEXEC, 0o644)
            guard descriptor >= 0 else { throw .usage(problem) }
            try? POSIXFileSystem().syncDirectory(FilePath.parent(of: filePath) ?? ".")
        }
        guard size >= fileSize || ftruncate(descriptor, size) == 0 else { throw .failure(problem) }
    }

    /// Writes whole lines, and waits for a slow reader.
    func write(_ lines: [UInt8]) throws(ExportError) {
        let bytes: [UInt8] =
            isTerminal ? Array(TerminalText.escaped(String(decoding: lines, as: UTF8.self), keepingLayout: true).utf8) : lines
        var start: Int = 0
        // After a signal the reader gets a second, since the next run would repeat the lines of an unfinished batch.
        var pollsLeft: Int = 10
        repeat {
            while try !poll(for: POLLOUT, milliseconds: bytes.isEmpty ? 0 : 100), !bytes.isEmpty {
                if Interruption.bySignal.isRequested { pollsLeft -= 1 }
                if pollsLeft == 0 { throw .interrupted }
            }
            var end: Int = bytes.count
            // If this process is killed, the reader must not get half a line.
            if isPipe, case let limit = start + Self.atomicSize, limit < end {
                end = (bytes[start..<limit].lastIndex(of: 0x0A) ?? bytes[limit...].firstIndex(of: 0x0A) ?? end - 1) + 1
            }
            if let reason = StandardOutput.write(Array(bytes[start..<end]), to: descriptor) {
                throw .failure("cannot write \(name): \(reason)")
            }
            byteCount += end - start
            start = end
        } while start < bytes.count
    }

    /// Makes the lines durable, if they are in a file.
    func sync() throws(ExportError) {
        if type == S_IFREG, syncFailure == nil, fdatasync(descriptor) != 0 { syncFailure = problem }
        if let syncFailure { throw .failure(syncFailure) }
    }

    /// Whether the first `count` bytes have left the pipe, after a wait.
    ///
    /// - Throws: if its reader is gone.
    func isRead(upTo count: Int, afterMilliseconds wait: Int32 = 0) throws(ExportError) -> Bool {
        _ = try poll(for: 0, milliseconds: wait)
        var unread: Int32 = 0
        return ioctl(descriptor, UInt(FIONREAD), &unread) != 0 || Int(unread) <= byteCount - count
    }

    private func poll(for events: Int32, milliseconds: Int32) throws(ExportError) -> Bool {
        var entry: pollfd = pollfd(fd: descriptor, events: Int16(events), revents: 0)
        guard Glibc.poll(&entry, 1, milliseconds) > 0 else { return false }
        guard Int32(entry.revents) & (POLLERR | POLLHUP) == 0 else { throw .closedPipe }
        return true
    }
}
