// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CUIO
private import Synchronization

#if canImport(Glibc)
import Glibc
#endif

/// The files of the system.
package final class POSIXFileSystem: FileSystem {
    private let readers: DescriptorCache
    private let fileMode: mode_t
    private let folderMode: mode_t

    /// - Parameters:
    ///   - closing: where files are closed that have been removed. The last one to close such a file gives its
    ///     blocks back to the disk, and may wait for it; nil where that does no harm.
    ///   - readableFilesMax: how many descriptors the files that are open for reading may hold.
    ///   - isPrivate: whether only their owner may read the files and folders that it creates.
    package init(
        closing: (any Executor)? = nil,
        readableFilesMax: Int = ProcessLimits.descriptorCount / 4,
        isPrivate: Bool = true
    ) {
        (fileMode, folderMode) = isPrivate ? (0o600, 0o700) : (0o644, 0o755)
        readers = DescriptorCache(capacity: readableFilesMax, closing: closing)
    }

    package func createDirectory(_ path: String) throws(FileError) {
        guard mkdir(path, folderMode) != 0 else { return }
        var code = errno
        if code == ENOENT, let parent = FilePath.parent(of: path) {
            try createDirectory(parent)
            guard mkdir(path, folderMode) != 0 else { return }
            code = errno
        }
        // Somebody else may have made it meanwhile, and "/" answers EEXIST or EISDIR.
        if try kind(path) == .directory { return }
        throw FileError(.createDirectory, path, errno: code)
    }

    package func create(_ path: String) throws(FileError) -> any AppendableFile {
        // The name must lead to a new file: readers of a replaced one keep the old bytes.
        try readers.preserve(path)
        if unlink(path) != 0, errno != ENOENT { throw FileError(.create, path, errno: errno) }
        let flags = O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC
        let descriptor = retrying { Glibc.open(path, flags, fileMode) }
        guard descriptor >= 0 else { throw FileError(.create, path, errno: errno) }
        return POSIXAppendableFile(path: path, descriptor: descriptor)
    }

    package func open(_ path: String) throws(FileError) -> any ReadableFile {
        let descriptor = retrying { Glibc.open(path, O_RDONLY | O_CLOEXEC) }
        guard descriptor >= 0 else { throw FileError(.open, path, errno: errno) }
        var status = stat()
        guard fstat(descriptor, &status) == 0 else {
            let code = errno
            Glibc.close(descriptor)
            throw FileError(.open, path, errno: code)
        }
        guard status.st_mode & S_IFMT != S_IFDIR else {
            Glibc.close(descriptor)
            throw FileError(.open, path, errno: EISDIR)
        }
        tholos_keep_access_time(descriptor)
        return POSIXReadableFile(path: path, entry: readers.insert(descriptor, status: status, path: path), cache: readers)
    }

    package func rename(_ from: String, to: String) throws(FileError) { try readers.rename(from, to: to) }

    package func link(_ from: String, to: String) throws(FileError) {
        guard Glibc.link(from, to) == 0 else { throw FileError(.link, from, errno: errno) }
    }

    package func remove(_ path: String) throws(FileError) {
        try readers.preserve(path)
        guard unlink(path) == 0 else { throw FileError(.remove, path, errno: errno) }
    }

    package func removeDirectory(_ path: String) throws(FileError) {
        guard rmdir(path) == 0 else { throw FileError(.removeDirectory, path, errno: errno) }
    }

    package func list(_ path: String) throws(FileError) -> [String] {
        guard let directory = opendir(path) else { throw FileError(.list, path, errno: errno) }
        defer { closedir(directory) }
        var names: [String] = []
        while true {
            errno = 0
            guard let entry = readdir(directory) else {
                guard errno == 0 else { throw FileError(.list, path, errno: errno) }
                break
            }
            let name = withUnsafePointer(to: &entry.pointee.d_name) { pointer in
                pointer.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
            }
            // The last is the file system's own, at the top of a disk, and nobody else may look into it.
            if ![".", "..", "lost+found"].contains(name) { names.append(name) }
        }
        return names.sorted()
    }

    package func kind(_ path: String) throws(FileError) -> FileKind? {
        var status = stat()
        guard stat(path, &status) == 0 else {
            if errno == ENOENT || errno == ENOTDIR { return nil }
            throw FileError(.examine, path, errno: errno)
        }
        return status.st_mode & S_IFMT == S_IFDIR ? .directory : .file(size: Int(status.st_size))
    }

    package func syncDirectory(_ path: String) throws(FileError) {
        let descriptor = retrying { Glibc.open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC) }
        guard descriptor >= 0 else { throw FileError(.syncDirectory, path, errno: errno) }
        defer { Glibc.close(descriptor) }
        guard retrying({ fsync(descriptor) }) == 0 else { throw FileError(.syncDirectory, path, errno: errno) }
    }

    package func lock(_ path: String) throws(FileError) -> any FileLock {
        let descriptor = retrying { Glibc.open(path, O_RDWR | O_CREAT | O_CLOEXEC, fileMode) }
        guard descriptor >= 0 else { throw FileError(.lock, path, errno: errno) }
        guard retrying({ flock(descriptor, LOCK_EX | LOCK_NB) }) == 0 else {
            let code = errno
            Glibc.close(descriptor)
            if code == EWOULDBLOCK {
                throw FileError(operation: .lock, path: path, reason: .locked)
            }
            throw FileError(.lock, path, errno: code)
        }
        return POSIXFileLock(descriptor: descriptor)
    }

    package func makePrivate(_ path: String) throws(FileError) -> Bool {
        var status = stat()
        guard stat(path, &status) == 0 else { throw FileError(.examine, path, errno: errno) }
        guard status.st_mode & 0o077 != 0 else { return false }
        guard chmod(path, status.st_mode & 0o7700) == 0 else { throw FileError(.restrict, path, errno: errno) }
        return true
    }

    package func freeSpace(_ path: String) throws(FileError) -> Int {
        var status = statvfs()
        guard statvfs(path, &status) == 0 else { throw FileError(.examine, path, errno: errno) }
        // A file system without a fixed size, such as ramfs, reports no blocks at all.
        if status.f_blocks == 0 { return .max }
        return Int(clamping: UInt64(status.f_bavail).multipliedReportingOverflow(
            by: UInt64(status.f_frsize)
        ).partialValue)
    }
}

/// Calls `body` again as long as a signal interrupts it. A sync that was interrupted has lost nothing, unlike one that failed:
/// file systems in user space and those of other machines may end it when the node is told to stop.
private func retrying(_ body: () -> Int32) -> Int32 {
    while true {
        let result = body()
        if result >= 0 || errno != EINTR { return result }
    }
}

/// A file of the system that is read. `pread` needs no lock.
private final class POSIXReadableFile: ReadableFile {
    let path: String
    let size: Int
    private let entry: DescriptorCache.Entry
    private let cache: DescriptorCache
    /// Whether the file system has answered that it can't tell what is cached.
    private let lacksCachedReads = Atomic(false)

    init(path: String, entry: DescriptorCache.Entry, cache: DescriptorCache) {
        self.path = path
        self.entry = entry
        self.cache = cache
        size = entry.size
    }

    deinit { cache.close(entry) }

    func read(at offset: Int, into buffer: UnsafeMutableRawBufferPointer) throws(FileError) -> Int {
        let source: DescriptorCache.Source =
            if let descriptor = entry.acquire() { .descriptor(descriptor) } else { try cache.reopen(entry) }
        switch source {
        case .descriptor(let descriptor):
            defer { entry.release() }
            return try read(descriptor, at: offset, into: buffer)
        case .mapping(let mapping):
            let count: Int = min(buffer.count, size - offset)
            guard count > 0 else { return 0 }
            // The pages would otherwise count as resident memory.
            defer { madvise(mapping, size, MADV_DONTNEED) }
            guard offset >= 0, tholos_copy_mapped(buffer.baseAddress, mapping + offset, count) == count else {
                throw FileError(.read, path, errno: EIO)
            }
            return count
        }
    }

    private func read(_ descriptor: Int32, at offset: Int, into buffer: UnsafeMutableRawBufferPointer) throws(FileError) -> Int {
        guard let base = buffer.baseAddress else { return 0 }
        var done = 0
        while done < buffer.count {
            let count = pread(descriptor, base + done, buffer.count - done, offset + done)
            if count == 0 { break }
            if count < 0 {
                if errno == EINTR { continue }
                throw FileError(.read, path, errno: errno)
            }
            done += count
        }
        return done
    }

    func prefetch(at offset: Int, count: Int) {
        // A count of 0 would mean the rest of the file.
        guard count > 0, let descriptor = entry.acquire() else { return }
        defer { entry.release() }
        _ = posix_fadvise(descriptor, offset, count, POSIX_FADV_WILLNEED)
    }

    func readIfCached(
        at offset: Int,
        into buffer: UnsafeMutableRawBufferPointer
    ) throws(FileError) -> Int? {
        guard let base = buffer.baseAddress else { return 0 }
        if lacksCachedReads.load(ordering: .relaxed) { return nil }
        // Reopening may wait for the disk.
        guard let descriptor = entry.acquire() else { return nil }
        defer { entry.release() }
        while true {
            let count = tholos_pread_cached(descriptor, base, buffer.count, offset)
            // Less than was asked for: the end of the file, or of what is cached.
            if count >= 0 { return count == buffer.count || offset + count >= size ? count : nil }
            switch errno {
            case EINTR: continue
            case EAGAIN: return nil
            case EOPNOTSUPP, ENOSYS, EINVAL:
                lacksCachedReads.store(true, ordering: .relaxed)
                return nil
            default: throw FileError(.read, path, errno: errno)
            }
        }
    }
}

/// A file of the system that is written. One owner at a time hands it on; `lock` guards `close`
/// against a last `sync`.
private final class POSIXAppendableFile: AppendableFile, @unchecked Sendable {  // State: `lock`.
    let path: String
    private let lock = Lock()
    private var descriptor: Int32
    private var appended = 0
    /// How far space is set aside, or filled with zeros by `direct`.
    private var reserved = 0
    /// The way past the system's cache; nil if it isn't taken.
    private var direct: DirectOutput?

    /// How much is written at once to set space aside: short syncs don't hold up those of others.
    private static let reservedStep = 1 << 20

    init(path: String, descriptor: Int32) {
        self.path = path
        self.descriptor = descriptor
    }

    deinit { if descriptor >= 0 { Glibc.close(descriptor) } }

    var size: Int { lock.withLock { appended } }

    func append(_ bytes: ByteView) throws(FileError) {
        lock.lock()
        defer { lock.unlock() }
        guard descriptor >= 0 else { throw FileError(.append, path, errno: EBADF) }
        if direct != nil { reserved = max(reserved, DirectOutput.blocksEnd(appended + bytes.count)) }
        if let direct, try isWritten(direct.append(bytes, at: appended)) {
            appended += bytes.count
            return
        }
        var done = 0
        while done < bytes.count {
            let count = pwrite(descriptor, bytes.base + done, bytes.count - done, appended)
            if count < 0 {
                if errno == EINTR { continue }
                throw FileError(.append, path, errno: errno)
            }
            done += count
            appended += count
        }
    }

    /// Whether a write past the cache was done, from its result. A disk may ask for other blocks: then all goes by the cache
    /// from there on, and what was written already once more.
    private func isWritten(_ code: Int32) throws(FileError) -> Bool {
        if code == 0 { return true }
        guard code == EINVAL else { throw FileError(.append, path, errno: code) }
        direct = nil
        return false
    }

    func reserve(_ size: Int, isSyncedAtOnce: Bool) throws(FileError) {
        lock.lock()
        defer { lock.unlock() }
        guard descriptor >= 0 else { throw FileError(.append, path, errno: EBADF) }
        if isSyncedAtOnce, appended == 0 { direct = DirectOutput(path: path) }
        guard size > 0 else { return }
        let step = POSIXAppendableFile.reservedStep
        let zeros = UnsafeMutableRawPointer.allocate(byteCount: step, alignment: DirectOutput.blockSize)
        defer { zeros.deallocate() }
        zeros.initializeMemory(as: UInt8.self, repeating: 0, count: step)
        reserved = max(reserved, appended)
        // Written, not allocated: an extent that was never written changes metadata when it is.
        while reserved < size {
            let count = min(step, size - reserved)
            if let direct, try isWritten(direct.write(zeros, count: count, at: reserved)) {
                reserved += count
            } else {
                let written = pwrite(descriptor, zeros, count, reserved)
                if written < 0, errno != EINTR { throw FileError(.append, path, errno: errno) }
                reserved += max(written, 0)
            }
            guard retrying({ fdatasync(descriptor) }) == 0 else { throw FileError(.sync, path, errno: errno) }
        }
    }

    func allocate(upTo size: Int) -> Bool {
        lock.lock()
        defer { lock.unlock() }
        return descriptor >= 0 && size > appended && tholos_allocate(descriptor, appended, size - appended) == 0
    }

    func trim() throws(FileError) {
        lock.lock()
        defer { lock.unlock() }
        guard reserved > appended else { return }
        guard retrying({ ftruncate(descriptor, appended) }) == 0 else { throw FileError(.append, path, errno: errno) }
        reserved = 0
        direct = nil
    }

    func sync() throws(FileError) {
        lock.lock()
        defer { lock.unlock() }
        guard descriptor >= 0 else { throw FileError(.sync, path, errno: EBADF) }
        guard retrying({ fdatasync(descriptor) }) == 0 else { throw FileError(.sync, path, errno: errno) }
    }

    func close() {
        lock.withLock {
            if descriptor >= 0 { Glibc.close(descriptor) }
            descriptor = -1
            direct = nil
        }
    }
}

/// An `flock` that ends with its descriptor.
private final class POSIXFileLock: FileLock, @unchecked Sendable {  // State: `lock`.
    private let lock = Lock()
    private var descriptor: Int32

    init(descriptor: Int32) { self.descriptor = descriptor }

    deinit { close() }

    func close() {
        lock.withLock {
            if descriptor >= 0 { Glibc.close(descriptor) }
            descriptor = -1
        }
    }
}
